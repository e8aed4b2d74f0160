"""Decides whether a claim is prepared with other devices than the scheduler has allocated to it since. Pure."""

from collections.abc import Sequence

from vgpu_kube.allocation import Allocation
from vgpu_kube.quantity import shown_bytes
from vgpu_state import ids
from vgpu_state.claims import ClaimRecord, PodRef, PreparedVgpu


def explain_stale(record: ClaimRecord, allocation: Allocation, pods: Sequence[PodRef]) -> str | None:
    """Returns the message for the claim's pods if they would get other devices or amounts than are allocated.

    Share IDs and the names of alternatives do not count: they change with every allocation, also of an equal share.
    """
    if not pods or {result.pool for result in allocation.results} != {result.pool for result in record.results}:
        return None  # its pods are on another node
    has_amounts = any(result.memory_bytes and result.cores_percent for result in allocation.results)
    allocated = [
        (ids.main_request(result.request), _describe(result.device, result.memory_bytes, result.cores_percent))
        for result in allocation.results
    ]
    prepared = [
        (ids.main_request(result.request), _describe(result.device, result.consumed.memory_bytes, result.consumed.cores_percent))
        if isinstance(result, PreparedVgpu) and result.occupies and has_amounts
        else (ids.main_request(result.request), result.device)
        for result in record.results
    ]
    if set(allocated) == set(prepared):
        return None
    new, old = (", ".join(dict.fromkeys(device for _, device in results)) for results in (allocated, prepared))
    return (
        f"claim {record.claim} is allocated {new}, but is still prepared with {old} for an earlier pod; delete pod "
        f"{', '.join(map(str, pods))}, or scale its controller to 0, and wait a minute before you create it again"
    )


def _describe(device: str, memory_bytes: int | None, cores_percent: int | None) -> str:
    return f"{device} ({cores_percent} cores, {shown_bytes(memory_bytes)})" if memory_bytes and cores_percent else device
