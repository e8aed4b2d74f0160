"""Describes Python modules as lines of text, and finds what today's code lacks of such lines. It knows no commits.

A line is `module entry...` or `module:Class entry...`. An entry is `name`, `name(parameters)` or `async:name(parameters)`. A
parameter with a default ends in `=`. As a program, it prints the differences from the lists that it is given.
"""

from __future__ import annotations

import ast
import dis
import importlib
import inspect
import sys
from collections.abc import Iterable, Iterator
from enum import Enum
from inspect import Parameter, Signature
from pathlib import Path
from typing import Any

FOLDER = Path(__file__).parents[3] / "compatibility/python"

_NOT_CALLED_BY_USERS = ("__init__", "__post_init__")


def describe(source: Path) -> Iterator[str]:
    """The lines of each public module below `source`, which must come first on the import path."""
    for file in sorted(source.rglob("*.py")):
        name = ".".join(file.relative_to(source).with_suffix("").parts).removesuffix(".__init__")
        if not any(part.startswith("_") for part in name.split(".")):
            yield from _describe_module(name, file)


def differences(lines: Iterable[str]) -> Iterator[str]:
    """One message for each name that is gone, and for each callable that rejects a listed call form."""
    for line in lines:
        place, *entries = line.split()
        module_name, _, class_name = place.partition(":")
        try:
            module = importlib.import_module(module_name)
        except ImportError as error:
            yield f"{place} cannot be imported: {error}"
            continue
        owner = getattr(module, class_name, None) if class_name else module
        if owner is not None:  # The module's line reports a missing class.
            names = _members(owner) if isinstance(owner, type) else set()
            yield from (f"{place}.{fault}" for entry in entries if (fault := _fault(owner, entry, names)))


def _describe_module(name: str, file: Path) -> Iterator[str]:
    module = importlib.import_module(name)
    if module.__file__ != str(file):
        raise ImportError(f"{name} was imported from {module.__file__}; put {file} first on PYTHONPATH")
    defined = dict(_definitions(ast.parse(file.read_text()).body))
    defined |= {one: None for one in getattr(module, "__all__", ()) if one not in defined}
    public = sorted(one for one in defined if not one.startswith("_") and hasattr(module, one))
    yield " ".join([name, *(one if defined[one] is None else _entry(module, one) for one in public)])
    for one in (one for one in public if isinstance(defined[one], ast.ClassDef)):
        owner = getattr(module, one)
        if members := sorted(_members(owner)):
            yield " ".join([f"{name}:{one}", *(_entry(owner, member) for member in members)])


def _definitions(statements: Iterable[ast.stmt]) -> Iterator[tuple[str, ast.stmt | None]]:
    """Each name with its `def` or `class` statement. An import counts only in the form `x as x`."""
    for node in statements:
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
                yield node.name, node
            case ast.Assign() | ast.AnnAssign():
                stored = (one for one in ast.walk(node) if isinstance(one, ast.Name) and isinstance(one.ctx, ast.Store))
                yield from ((one.id, None) for one in stored)
            case ast.ImportFrom():
                yield from ((one.name, None) for one in node.names if one.asname == one.name)
            case ast.If() | ast.Try():
                yield from _definitions([*node.body, *node.orelse])


def _members(owner: type) -> set[str]:
    """Methods, fields and the attributes that `__init__` sets, including those of base classes in the same package."""
    names: set[str] = set()
    for one in (one for one in owner.__mro__ if one.__module__.partition(".")[0] == owner.__module__.partition(".")[0]):
        code = getattr(vars(one).get("__init__"), "__code__", None)
        stored = [step.argval for step in dis.get_instructions(code) if step.opname == "STORE_ATTR"] if code else []
        names |= {name for name in (*vars(one), *inspect.get_annotations(one), *stored) if not name.startswith("_")}
        names |= {name for name, value in vars(one).items() if _is_special_method(name, value, one)}
    return names


def _is_special_method(name: str, value: object, owner: type) -> bool:
    """Those that `dataclass` and `Enum` generate do not count."""
    if not name.startswith("__") or name in _NOT_CALLED_BY_USERS or not inspect.isfunction(value):
        return False
    return value.__code__.co_filename == sys.modules[owner.__module__].__file__


def _entry(owner: object, name: str) -> str:
    signature = _signature(owner, name)
    if signature is None:
        return name
    # The text of a signature shows defaults by `repr`.
    plain = [
        one.replace(annotation=one.empty, default=one.empty if one.default is one.empty else ...)
        for one in _public_parameters(signature)
    ]
    parameters = str(Signature(plain)).replace("Ellipsis", "").replace(" ", "")
    return f"{'async:' if inspect.iscoroutinefunction(getattr(owner, name)) else ''}{name}{parameters}"


def _public_parameters(signature: Signature) -> list[Parameter]:
    """Without the optional ones that start with an underscore, such as the private fields of a dataclass."""
    return [one for one in signature.parameters.values() if not one.name.startswith("_") or one.default is one.empty]


def _signature(owner: object, name: str) -> Signature | None:
    """Without `self`. None for values, and for classes without a constructor of their own."""
    value: Any = getattr(owner, name, None)
    if not callable(value) or (isinstance(value, type) and (issubclass(value, Enum) or getattr(value, "_is_protocol", False))):
        return None
    try:
        signature = inspect.signature(value)
    except ValueError:
        return None
    has_self = isinstance(owner, type) and inspect.isfunction(inspect.getattr_static(owner, name))
    return signature.replace(parameters=list(signature.parameters.values())[has_self:])


def _fault(owner: object, entry: str, members: set[str]) -> str | None:
    name, is_callable, parameters = entry.removeprefix("async:").partition("(")
    if not hasattr(owner, name) and name not in members:
        return f"{name} is gone"
    if not is_callable:
        return f"{name} is now a method" if members and inspect.isfunction(getattr(owner, name, None)) else None
    signature = _signature(owner, name)
    if signature is None or inspect.iscoroutinefunction(getattr(owner, name)) != entry.startswith("async:"):
        return f"{name} can no longer be called as `{entry}`"
    try:
        _check_calls(inspect.signature(eval(f"lambda {parameters[:-1].replace('=', '=None')}: None")), signature)
    except TypeError as error:
        return f"{name} can no longer be called as `{entry}`: {error}"
    return None


def _check_calls(released: Signature, today: Signature) -> None:
    """Binds all arguments and only the required ones, each by position and by keyword. Raises TypeError."""
    every = _public_parameters(released)
    required = [one for one in every if one.default is one.empty and one.kind not in (one.VAR_POSITIONAL, one.VAR_KEYWORD)]
    by_position = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD, Parameter.VAR_POSITIONAL)
    for given in (every, required):
        for kinds in (by_position, (Parameter.POSITIONAL_ONLY,)):
            values = [one.name for one in given if one.kind in kinds]
            named = {one.name: one.name for one in given if one.kind not in (*kinds, Parameter.VAR_POSITIONAL)}
            bound = today.bind(*values, **named).arguments
            for name in (one.name for one in given if one.kind is Parameter.POSITIONAL_OR_KEYWORD):
                if bound.get(name, name) != name:
                    raise TypeError(f"'{name}' has another position")


if __name__ == "__main__":
    for path in sys.argv[1:]:
        for message in differences(line for line in Path(path).read_text().splitlines() if not line.startswith("#")):
            print(message)
