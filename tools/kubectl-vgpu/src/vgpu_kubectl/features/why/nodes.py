"""Deprecated: use `vgpu_kube.scheduling.nodes`. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from vgpu_kube.scheduling.nodes import obstacle as obstacle
from vgpu_kubectl.model.cluster import Object


def note_obstacles(nodes: Iterable[Object], pod: Object, found: dict[str, str]) -> Iterator[Object]:
    """Passes the nodes on, and notes by name why the pod may not run on one."""
    for node in nodes:
        if reason := obstacle(pod, node):
            found[node["metadata"]["name"]] = reason
        yield node
