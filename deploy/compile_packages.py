"""Compiles the services and their libraries for the images: python -OO compile_packages.py FOLDER...

The byte code has no annotations of functions. Since Python 3.14 (PEP 649), each annotated function has a second one that computes
them, with its own code. That takes almost 1 KiB, and no service calls it. Classes keep their annotations, because dataclasses and
betterproto read them.
"""

import ast
import importlib.util
import marshal
import sys
from pathlib import Path

# Any other decorator may read the annotations, as `functools.singledispatch` does.
_PLAIN_DECORATORS = {"classmethod", "property", "staticmethod"}
# PEP 552: Python loads the byte code without checking the source or its file time, which COPY may change.
_UNCHECKED_HASH = (1).to_bytes(4, "little")


def main(folders: list[Path]) -> None:
    for folder in folders:
        if not folder.is_dir():
            sys.exit(f"{folder} is not a directory")
        for path in folder.rglob("*.py"):
            cached = Path(importlib.util.cache_from_source(path))
            cached.parent.mkdir(exist_ok=True)
            cached.write_bytes(_encode_byte_code(path.read_bytes(), name=str(path)))


def _encode_byte_code(source: bytes, *, name: str) -> bytes:
    # Most of the source is the Kubernetes client, which has no annotations. Its syntax trees would triple the time.
    program = _without_annotations(ast.parse(source, name)) if b"->" in source else source
    code = compile(program, name, "exec", dont_inherit=True)
    return importlib.util.MAGIC_NUMBER + _UNCHECKED_HASH + importlib.util.source_hash(source) + marshal.dumps(code)


def _without_annotations(module: ast.Module) -> ast.Module:
    for node in ast.walk(module):
        if (
            isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
            and {*map(ast.unparse, node.decorator_list)} <= _PLAIN_DECORATORS
        ):
            node.returns = None
            for parameter in ast.iter_child_nodes(node.args):
                if isinstance(parameter, ast.arg):
                    parameter.annotation = None
    return module


if __name__ == "__main__":
    main([Path(folder) for folder in sys.argv[1:]])
