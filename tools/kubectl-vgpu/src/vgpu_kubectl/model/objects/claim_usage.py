"""Reads the usage that dra-plugin publishes in the status of ResourceClaims. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import NamedTuple

from vgpu_kubectl.transport.text import Object, parse_items
from vgpu_state import driver
from vgpu_state.jsonshape import ShapeError
from vgpu_state.objects.claim_usage import EXPIRY_S, ClaimReading, decode_data
from vgpu_state.usage import ContainerUse, NodeUse, PartUse


class Published(NamedTuple):
    """A reading, and the Unix time at which its node wrote it."""

    node: str
    namespace: str
    time_s: float
    reading: ClaimReading


def published_in(page: bytes) -> list[Published]:
    """The readings in a page of ResourceClaims. A page without any is not parsed."""
    return read_published(parse_items(page)) if b'"containers"' in page else []


def read_published(claims: Iterable[Object]) -> list[Published]:
    """The readings of the pods that these claims are reserved for. Invalid data and other versions are skipped."""
    return [one for claim in claims for one in _of_claim(claim)]


def node_uses(published: Iterable[Published], *, now_s: float) -> dict[str, NodeUse]:
    """By node, without GPUs and without expired readings. A node without other readings is left out."""
    by_node: defaultdict[str, list[Published]] = defaultdict(list)
    for one in published:
        if now_s - one.time_s <= EXPIRY_S:
            by_node[one.node].append(one)
    return {
        node: NodeUse(
            node=node,
            gpus=(),
            containers=_containers((one for one in found if not one.reading.has_exited), now_s),
            exited=_containers((one for one in found if one.reading.has_exited), now_s),
        )
        for node, found in by_node.items()
    }


def _of_claim(claim: Object) -> Iterator[Published]:
    status = claim.get("status") or {}
    for entry in status.get("devices") or ():
        if entry.get("driver") != driver.NAME:
            continue
        try:
            time_s, readings = decode_data(entry.get("data"))
        except ShapeError:
            continue
        for reading in readings:
            if any(_is_user(one, reading) for one in status.get("reservedFor") or ()):
                yield Published(entry["pool"], claim["metadata"]["namespace"], time_s, reading)


def _is_user(consumer: Object, reading: ClaimReading) -> bool:
    """A claim that is reserved for a PodGroup does not name its pods."""
    return consumer["resource"] != "pods" or (consumer["name"] == reading.pod and reading.pod_uid in ("", consumer["uid"]))


def _containers(published: Iterable[Published], now_s: float) -> tuple[ContainerUse, ...]:
    parts: defaultdict[tuple[str, str, str, str], list[PartUse]] = defaultdict(list)
    for _, namespace, time_s, one in published:
        age_s = max(int(now_s - time_s), 0)  # the node's clock may be ahead
        parts[namespace, one.pod, one.container, one.pod_uid].append(replace(one.part, age_s=age_s))
    return tuple(
        ContainerUse(namespace=namespace, pod=pod, pod_uid=uid, container=container, parts=tuple(found))
        for (namespace, pod, container, uid), found in sorted(parts.items())
    )
