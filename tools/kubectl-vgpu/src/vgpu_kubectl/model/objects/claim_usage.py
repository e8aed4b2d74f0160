"""Reads the usage that dra-plugin publishes in the status of ResourceClaims. Pure."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import NamedTuple

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.transport.text import parse_items
from vgpu_state import driver
from vgpu_state.jsonshape import ShapeError
from vgpu_state.objects.claim_usage import EXPIRY_S, ClaimReading, decode_data
from vgpu_state.usage import ContainerUsage, DeviceUsage, NodeUsage


class PublishedReading(NamedTuple):
    """A reading, and the Unix time at which its node wrote it."""

    node: str
    namespace: str
    time_s: float
    reading: ClaimReading


def published_in(page: bytes) -> list[PublishedReading]:
    """Returns the readings in a page of ResourceClaims. A page without any is not parsed."""
    return read_published(parse_items(page)) if b'"containers"' in page else []


def read_published(claims: Iterable[Document]) -> list[PublishedReading]:
    """Returns the readings of the pods that these claims are reserved for. Invalid data and other versions are skipped."""
    return [published for claim in claims for published in _of_claim(claim)]


def published_by(claim: Document) -> list[PublishedReading]:
    """Returns the readings in one claim."""
    return read_published([claim])


def node_uses(published: Iterable[PublishedReading], *, now_s: float) -> dict[str, NodeUsage]:
    """Returns the usage by node, without GPUs and expired readings. A node without a current reading is omitted."""
    by_node: defaultdict[str, list[PublishedReading]] = defaultdict(list)
    for entry in published:
        if now_s - entry.time_s <= EXPIRY_S:
            by_node[entry.node].append(entry)
    return {
        node: NodeUsage(
            node=node,
            gpus=(),
            containers=_containers((entry for entry in entries if not entry.reading.has_exited), now_s),
            exited=_containers((entry for entry in entries if entry.reading.has_exited), now_s),
        )
        for node, entries in by_node.items()
    }


def _of_claim(claim: Document) -> Iterator[PublishedReading]:
    for entry in fields.sequence(claim, "status", "devices"):
        if entry.get("driver") != driver.NAME:
            continue
        try:
            time_s, readings = decode_data(entry.get("data"))
        except ShapeError:
            continue
        for reading in readings:
            if any(_is_user(consumer, reading) for consumer in fields.reserved_for(claim)):
                yield PublishedReading(entry["pool"], claim["metadata"]["namespace"], time_s, reading)


def _is_user(consumer: Document, reading: ClaimReading) -> bool:
    """Returns whether the reading belongs to the consumer. Any does for a PodGroup, because the claim does not name its pods."""
    return consumer["resource"] != "pods" or (consumer["name"] == reading.pod and reading.pod_uid in ("", consumer["uid"]))


def _containers(published: Iterable[PublishedReading], now_s: float) -> tuple[ContainerUsage, ...]:
    parts: defaultdict[tuple[str, str, str, str], list[DeviceUsage]] = defaultdict(list)
    for _, namespace, time_s, reading in published:
        age_s = max(int(now_s - time_s), 0)  # the node's clock may be ahead
        parts[namespace, reading.pod, reading.container, reading.pod_uid].append(replace(reading.part, age_s=age_s))
    return tuple(
        ContainerUsage(namespace=namespace, pod=pod, pod_uid=uid, container=container, parts=tuple(uses))
        for (namespace, pod, container, uid), uses in sorted(parts.items())
    )
