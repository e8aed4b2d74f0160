"""Extracts from the kustomize tree what users' overlays and alert routes refer to."""

from collections.abc import Iterator
from functools import cache
from typing import Any

import yaml

from vgpu_testkit.surface import source


@cache
def documents() -> list[tuple[str, dict[str, Any]]]:
    """Each object, merge patch and kustomization, with its directory."""
    root = source.ROOT / "deploy/kustomize"
    found = [(file, document) for file in root.rglob("*.yaml") for document in yaml.load_all(file.read_text(), yaml.CSafeLoader)]
    return [
        (str(file.parent.relative_to(root)), document)
        for file, document in found
        if isinstance(document, dict) and "kind" in document
    ]


def components() -> Iterator[str]:
    """Bases, components and overlays."""
    yield from (folder for folder, document in documents() if document["kind"] in ("Component", "Kustomization"))


def alerts() -> Iterator[str]:
    """Alerts with their labels, and recording rules."""
    groups = [
        group for _, document in documents() if document["kind"] == "PrometheusRule" for group in document["spec"]["groups"]
    ]
    for rule in (rule for group in groups for rule in group["rules"]):
        if "record" in rule:
            yield f"record {rule['record']}"
        else:
            yield from (f"alert {rule['alert']} {label}={value}" for label, value in rule["labels"].items())
