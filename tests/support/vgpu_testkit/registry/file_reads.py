"""Notes which paths this process opens, lists or stats, in any thread. The calls themselves are not changed."""

import os
from collections.abc import Callable
from pathlib import PurePosixPath

import pytest


def watch(monkeypatch: pytest.MonkeyPatch, below: PurePosixPath) -> list[tuple[str, str]]:
    """A list that grows by the function's name and the path relative to `below`, for each call from now on."""
    seen: list[tuple[str, str]] = []

    def noting(name: str, real: Callable[..., object]) -> Callable[..., object]:
        def call(path: object, *arguments: object, **keywords: object) -> object:
            if isinstance(path, str | os.PathLike) and PurePosixPath(path).is_relative_to(below):
                seen.append((name, str(PurePosixPath(path).relative_to(below))))
            return real(path, *arguments, **keywords)

        return call

    for name in ("open", "scandir", "lstat"):
        monkeypatch.setattr(os, name, noting(name, getattr(os, name)))
    return seen
