"""Adds the released names in `table.RENAMES` to each module when it is imported, so that no module needs aliases.

An old name is the same object as the new one, so it passes `isinstance` and accepts the same arguments.
"""

from __future__ import annotations

import importlib
import sys
from functools import cache
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

from vgpu_state import moved_modules
from vgpu_state.renamed.table import RENAMES


def install() -> None:
    """Keeps released names and module paths working in all later imports. Importing `vgpu_state` calls this. Idempotent."""
    if _FINDER not in sys.meta_path:
        sys.meta_path.insert(0, _FINDER)
    moved_modules.install()


class _RenamedModule(ModuleType):
    """A module with old names. Assigning to one also assigns to the new name, which the module's code reads."""

    def __setattr__(self, name: str, value: object) -> None:
        super().__setattr__(name, value)
        if (new := _entries(self.__name__).get(name)) and ":" not in new:
            super().__setattr__(new, value)

    def __getattr__(self, name: str) -> object:
        """Resolves a name of another module. Importing that module any earlier could close a cycle."""
        path, _, new = _entries(self.__name__).get(name, "").rpartition(":")
        if not path:
            raise AttributeError(f"module {self.__name__!r} has no attribute {name!r}", name=name, obj=self)
        return getattr(importlib.import_module(path), new)


@cache
def _entries(module_name: str) -> dict[str, str]:
    return dict(entry.split("=") for entry in RENAMES.get(module_name, "").split())


def _add_old_names(module: ModuleType) -> None:
    for old, new in _entries(module.__name__).items():
        class_name, _, method = old.rpartition(".")
        if class_name and ":" in new:
            setattr(getattr(module, class_name), method, _MovedMethod(method, new))
        elif class_name:
            _add_old_method(getattr(module, class_name), old=method, new=new)
        elif ":" not in new:
            setattr(module, old, getattr(module, new))
    module.__class__ = _RenamedModule


class _MovedMethod:
    """A method or property that is now in another module. Its first use imports that, and puts the real one in its place."""

    def __init__(self, name: str, source: str) -> None:
        self._name = name
        self._source = source

    def __get__(self, instance: object, owner: type[Any]) -> object:
        path, _, name = self._source.partition(":")
        member = getattr(importlib.import_module(path), name)
        setattr(owner, self._name, member)
        return member.__get__(instance, owner)


def _add_old_method(owner: type[Any], *, old: str, new: str) -> None:
    """Adds the method under its old name. A subclass that overrides the old name also overrides the new one."""
    setattr(owner, old, vars(owner)[new])
    previous = vars(owner).get("__init_subclass__")

    def init_subclass(subclass: type[Any], /, **keywords: object) -> None:
        parent = previous.__get__(None, subclass) if previous else super(owner, subclass).__init_subclass__
        parent(**keywords)
        members = vars(subclass)
        if (old in members) != (new in members):
            source, target = (old, new) if old in members else (new, old)
            setattr(subclass, target, members[source])

    setattr(owner, "__init_subclass__", classmethod(init_subclass))  # noqa: B010 - mypy rejects assigning to a method


class _RenameFinder:
    def find_spec(self, name: str, path: Any = None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name not in RENAMES:
            return None
        for finder in sys.meta_path:
            if finder is not self and (spec := finder.find_spec(name, path, target)):
                loader: Any = _RenameLoader(spec.loader)  # importlib.abc would slow the start of every program
                spec.loader = loader
                return spec
        return None


class _RenameLoader:
    """Python's own loader of a module, which also adds the old names."""

    def __init__(self, loader: Any) -> None:
        self._loader = loader

    def __getattr__(self, name: str) -> object:
        return getattr(self._loader, name)

    def exec_module(self, module: ModuleType) -> None:
        self._loader.exec_module(module)
        _add_old_names(module)


_FINDER = _RenameFinder()
