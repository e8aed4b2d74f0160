"""Extracts from the kustomize tree what users' overlays and alert routes refer to."""

from __future__ import annotations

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
    yield from (
        f"{folder} {document['kind']}" for folder, document in documents() if document["kind"] in ("Component", "Kustomization")
    )


def objects() -> Iterator[str]:
    """Targets of users' patches: objects, containers, ports, volumes and images."""
    for _, document in documents():
        for generator in document.get("configMapGenerator", ()):
            yield f"ConfigMap/{generator['name']}"
        for patch in document.get("patches", ()):
            if patch.get("target", {}).get("version", "").startswith("alias"):
                yield f"image {yaml.safe_load(patch['patch'])[0]['value'].partition(':')[0]}"
        if "/alias" in document["apiVersion"]:  # see components/library-set/image-aliases.yaml
            yield f"image {document['metadata']['name'].partition(':')[0]}"
        elif "name" in document.get("metadata", ()):
            name = f"{document['kind']}/{document['metadata']['name']}"
            yield name
            yield from (f"{name} webhook {webhook['name']}" for webhook in document.get("webhooks", ()))
            yield from _pod_parts(name, document.get("spec", {}).get("template", {}).get("spec", {}))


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


def _pod_parts(owner: str, pod: dict[str, Any]) -> Iterator[str]:
    yield from (f"{owner} volume {volume['name']}" for volume in pod.get("volumes", ()))
    for container in (*pod.get("initContainers", ()), *pod.get("containers", ())):
        name = f"{owner} container {container['name']}"
        yield name
        ports = [port for port in container.get("ports", ()) if "$patch" not in port]
        yield from (f"{name} port {port['name']}={port['containerPort']}" for port in ports)
        if "image" in container:
            yield f"image {container['image'].partition(':')[0]}"
