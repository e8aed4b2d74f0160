"""Extracts what users pass to the services: flags, variables and feature gates."""

import ast
import importlib
from collections.abc import Iterator
from typing import Any

from vgpu_device.settings import flags as nvidia
from vgpu_dra.feature_gates import FeatureGates
from vgpu_state import container_abi
from vgpu_testkit.surface import source


def flags() -> Iterator[str]:
    """The services' flags with their variables and defaults."""
    for module, node in source.nodes("options.parse("):
        if isinstance(node, ast.Call) and ast.unparse(node.func) == "options.parse":
            program, options = (_value(module, argument) for argument in node.args[:2])
            yield from (f'{program} --{option.name} {option.env} default="{option.default}"' for option in options)
    for flag in nvidia.FLAGS:
        for name in flag.names:
            yield from (f'vgpu-device-plugin --{name} {variable} default="{flag.default}"' for variable in flag.variables)


def variables() -> Iterator[str]:
    """Environment variables without a flag, and those that identify a container with a share."""
    for module, node in source.nodes("environ.get("):
        match node:
            case ast.Call(func=function, args=[ast.Constant() | ast.Name() as name, *_]):
                if ast.unparse(function).endswith("environ.get"):
                    yield f"read {_value(module, name)}"
    yield from (f"container {value}" for name, value in vars(container_abi).items() if name.startswith("ENV_"))


def feature_gates() -> Iterator[str]:
    """Feature gates with their defaults."""
    yield from (f"{gate}={str(is_on).lower()}" for gate, is_on in FeatureGates().states().items())


def _value(module: str, expression: ast.expr) -> Any:
    return eval(ast.unparse(expression), vars(importlib.import_module(module)))
