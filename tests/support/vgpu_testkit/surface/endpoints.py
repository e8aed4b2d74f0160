"""Extracts the metrics that the services serve."""

import ast
from collections.abc import Iterator
from typing import Any

from vgpu_monitor.metrics import make_registry
from vgpu_state import usage
from vgpu_testkit.surface import source


def metrics() -> Iterator[str]:
    """Metrics with their types and labels."""
    for name, kind, labels in _families():
        exported = f"{name}_total" if kind == "counter" else name
        yield f"{exported} {kind}"
        yield from (f"{exported} label {label}" for label in labels)


def _families() -> Iterator[tuple[str, str, list[str]]]:
    """The monitor's metrics come from its registry. The others come from the source: some are only registered at startup."""
    families: Any = make_registry(
        lambda: usage.NodeUsage(node="", gpus=(), containers=()), lambda: {"health": True}, stuck=dict
    ).collect()
    yield from ((family.name, family.type, family._labelnames) for family in families)
    for _, node in source.nodes("prometheus_client", ".gauge("):
        match node:
            case ast.Call(func=ast.Name(id=kind) | ast.Attribute(attr=kind), args=[ast.Constant(value=str(name)), *rest]):
                if kind.lower() in ("counter", "gauge", "histogram", "summary"):
                    labels = [
                        label
                        for argument in rest
                        if isinstance(argument, ast.List | ast.Tuple)
                        for label in ast.literal_eval(argument)
                    ]
                    yield name, kind.lower(), labels
