"""Reads only the current usage from the status of ResourceClaims, for the totals of a large cluster. Pure.

`claim_usage` reads the whole history, which takes several times as long as parsing the claim.
"""

from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from typing import TYPE_CHECKING

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.model.documents import AllocatedDevice, GpuLocation, claims_in, read_claims
from vgpu_kubectl.transport.text import iterate_items
from vgpu_state import driver
from vgpu_state.objects.claim_usage import EXPIRY_S, VERSION

if TYPE_CHECKING:  # Each process that parses pages imports this module.
    from vgpu_kubectl.model.cluster import GpuHolder

# Plain tuples pass the fastest between processes.
_Reading = tuple[str, str, float, int | None, int | None]  # pod, container, Unix time, used bytes and used percent
CurrentUsage = dict[tuple[str, str, str], list[_Reading]]
"""The readings of running containers, by namespace, claim and device."""


def claims_with_usage_in(page: bytes) -> tuple[dict[GpuLocation, list[AllocatedDevice]], CurrentUsage]:
    """Returns the allocations in a page of ResourceClaims, and their usage. Invalid data and other versions are skipped."""
    usage: CurrentUsage = {}

    def claims() -> Iterator[Document]:
        for claim in iterate_items(page):
            for entry in fields.sequence(claim, "status", "devices"):
                with suppress(LookupError, TypeError, ValueError, AttributeError):
                    if entry["driver"] == driver.NAME and entry["data"]["version"] == VERSION:
                        usage[claim["metadata"]["namespace"], claim["metadata"]["name"], entry["device"]] = _read(entry["data"])
            yield claim

    return read_claims(claims()), usage


def claims_only_in(page: bytes) -> tuple[dict[GpuLocation, list[AllocatedDevice]], CurrentUsage]:
    """Works like `claims_with_usage_in` for a command that has no totals, and reads no usage."""
    return claims_in(page), {}


def find_usage(usage: CurrentUsage, holder: GpuHolder, *, now_s: float) -> tuple[int | None, int | None]:
    """Returns the bytes and the percent that the holder uses. They are unknown unless each of its pods has a recent reading."""
    current = {
        reading[:2]: reading
        for claim in holder.claim.split(",")
        for reading in usage.get((holder.namespace, claim, holder.device), ())
        if reading[0] in holder.pods and now_s - reading[2] <= EXPIRY_S
    }
    if not current or len({pod for pod, _ in current}) < len(holder.pods):
        return None, None
    *_, memory, compute = zip(*current.values(), strict=True)
    return None if None in memory else sum(memory), None if None in compute else sum(compute)


def _read(data: Document) -> list[_Reading]:
    time_s = datetime.fromisoformat(data["time"]).timestamp()
    return [
        (str(use["pod"]), str(use["container"]), time_s, _amount(use, "memory_used_bytes"), _amount(use, "compute_used_percent"))
        for use in data["containers"]
        if not use.get("has_exited")
    ]


def _amount(use: Document, name: str) -> int | None:
    return amount if isinstance(amount := use.get(name), int) else None
