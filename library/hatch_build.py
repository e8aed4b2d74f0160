"""Builds the enforcement library into a wheel, for each architecture. pyproject.toml names this file as a hook of hatchling."""

import subprocess
import tempfile
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

_LIBRARY = Path(__file__).parent
_ARCHITECTURES = ("amd64", "arm64")


class LibraryHook(BuildHookInterface[Any]):
    """Adds the same files that the image has. An editable installation uses those of `make native` instead."""

    _built: tempfile.TemporaryDirectory[str] | None = None

    def dependencies(self) -> list[str]:
        """Returns the pinned compiler."""
        return (_LIBRARY / "requirements.lock").read_text().split()[:1]

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if version == "editable":
            return
        compiler = find_spec("ziglang")
        if compiler is None or compiler.origin is None:
            raise RuntimeError(f"cannot build the enforcement library: install {self.dependencies()[0]}, or use build isolation")
        self._built = tempfile.TemporaryDirectory()
        for architecture in _ARCHITECTURES:
            folder = Path(self._built.name, architecture)
            subprocess.run(
                ["sh", _LIBRARY / "build.sh", folder, architecture, Path(compiler.origin).with_name("zig")], check=True
            )
        build_data["force_include"][self._built.name] = "vgpu_dra/library/builtin"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        if self._built is not None:
            self._built.cleanup()
