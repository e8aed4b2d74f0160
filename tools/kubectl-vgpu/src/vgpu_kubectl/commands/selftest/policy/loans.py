"""Decides on which GPUs the self-test's share takes no borrowed memory. Pure.

The scheduler counts borrowed memory as free, and a process that needs it stops the borrower.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from vgpu_kube import fields
from vgpu_kube.documents import Document, JsonObject
from vgpu_kube.max_memory import read_max_memory
from vgpu_kube.quantity import parse_quantity
from vgpu_kubectl.advice.room import borrowed_bytes, read_room, with_usage
from vgpu_kubectl.commands.selftest.policy.check import Check, failed, mib
from vgpu_kubectl.commands.selftest.policy.pod_check import FULL
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.cluster import Gpu, read_cluster
from vgpu_kubectl.model.documents import GpuLocation, PublishedGpu, gpu_number, read_slices
from vgpu_state import driver
from vgpu_state.errors import MalformedInput
from vgpu_state.usage import NodeUsage

_MAX_UUIDS = 200  # A selector may have 10 KiB.
_WAIT = "to test enforcement, wait until they free it; a share can be as small as --memory 1Gi (Helm: selfTest.memory=1Gi)"
_NEEDS_LISTS = "to test beside a borrower, ask for permission to list resourceslices and resourceclaims"


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuPlan:
    """The GPUs that the share may use. Without an `obstacle` it may use all, and otherwise only those in `uuids`.

    `obstacle` is the failure to report if the share gets none of them.
    """

    uuids: tuple[str, ...] = ()
    obstacle: Check | None = None


def max_loans(claims: Iterable[Document]) -> Counter[GpuLocation]:
    """Returns the most memory that these claims can borrow on each GPU that has a borrower."""
    loans: Counter[GpuLocation] = Counter()
    for claim in claims:
        with suppress(MalformedInput):  # The node rejects such a claim.
            if not (max_bytes := read_max_memory(JsonObject(doc=claim["metadata"]))):
                continue
            for result in fields.allocation_results(claim):
                if result["driver"] == driver.NAME and (number := gpu_number(result["device"])) is not None:
                    share_bytes = parse_quantity(str(fields.consumed_capacity(result).get("memory", 0)), field="memory")
                    loans[result["pool"], number] += max(max_bytes - share_bytes, 0)
    return +loans


def plan_gpus(
    slices: Sequence[Document],
    claims: Iterable[Document],
    most_lent: Mapping[GpuLocation, int],
    uses: Mapping[str, NodeUsage | str],
    *,
    limit_bytes: int,
) -> GpuPlan:
    """Returns the GPUs on which the share fits beside the loans.

    `uses` has the usage of each node with a borrower, or the reason why it is unknown. There, `most_lent` counts as borrowed.
    """
    published = read_slices(slices)
    known = {node: _if_complete(use) for node, use in uses.items()}
    gpus = [gpu for gpu in read_cluster(slices, claims).gpus if _could_hold(gpu, limit_bytes)]
    lent = {
        place: gpu
        for gpu in gpus
        if (place := (gpu.node, gpu.number)) in most_lent
        and gpu.node in known
        and _lacks_room(gpu, published[place], known[gpu.node], most_lent[place], limit_bytes)
    }
    if not lent:
        return GpuPlan()
    uuids = [gpu.uuid for gpu in gpus if (gpu.node, gpu.number) not in lent and gpu.available_bytes >= limit_bytes]
    # A full GPU is avoided too, because a share may be released while the pod waits.
    obstacle = failed("pod", f"the GPUs are in use and have no room for a {mib(limit_bytes)} share", FULL)
    if node := next((gpu.node for gpu in lent.values() if gpu.available_bytes >= limit_bytes), None):
        obstacle = _obstacle(node, limit_bytes, doubt=use if isinstance(use := known[node], str) else "")
    return GpuPlan(uuids=tuple(uuids[:_MAX_UUIDS]), obstacle=obstacle)


def plan_without_lists(uses: Mapping[str, NodeUsage | str], *, limit_bytes: int) -> GpuPlan:
    """Returns the plan of a user who cannot see what is reserved: all GPUs if these nodes have no loan, and otherwise none."""
    for node, reported in uses.items():
        use = _if_complete(reported)
        if isinstance(use, str) or any(borrowed_bytes(part) for container in use.containers for part in container.parts):
            return GpuPlan(obstacle=_obstacle(node, limit_bytes, doubt=use if isinstance(use, str) else _NEEDS_LISTS))
    return GpuPlan()


def _if_complete(use: NodeUsage | str) -> NodeUsage | str:
    """Returns the usage if it shows each loan, and otherwise the reason."""
    if isinstance(use, str):
        return use
    parts = (part for container in use.containers for part in container.parts)
    if use.unknown or any(part.memory_max_bytes and part.memory_used_bytes is None for part in parts):
        return markup(t"the monitor of {use.node} does not know the usage of each borrower; see `kubectl vgpu doctor`")
    return use


def _could_hold(gpu: Gpu, limit_bytes: int) -> bool:
    return not (gpu.taints or gpu.is_mig or gpu.is_whole_only) and gpu.memory_bytes >= limit_bytes


def _lacks_room(gpu: Gpu, published: PublishedGpu, use: NodeUsage | str, most_lent_bytes: int, limit_bytes: int) -> bool:
    """Returns whether the GPU has a loan, and too little memory beside it."""
    room = read_room(gpu, published, is_exact=True)
    if room is None or isinstance(use, str):
        return gpu.free_bytes - most_lent_bytes < limit_bytes
    room = with_usage(room, use)
    return room.lent_bytes > 0 and room.unlent.memory_bytes < limit_bytes


def _obstacle(node: str, limit_bytes: int, *, doubt: str) -> Check:
    """Returns the failure. `doubt` says why the room beside the loans is unknown, and what to do about it."""
    message = f"borrowers on {node} {'may use' if doubt else 'use'} the GPU memory that a {mib(limit_bytes)} share needs"
    return failed("pod", message, doubt or _WAIT)
