"""Checks that a claim's GPUs are free, or have enough capacity left by the other claims on this node. Pure.

The scheduler performs the same check. This is the last guard, in case it was wrong. A GPU is used in one way at a time: in
shares, whole, or as MIG devices. A whole GPU, a MIG device or a memory slice belongs to one claim. The sum of a GPU's shares must
not exceed its capacity.

Memory is checked against the GPU's total, although the published capacity excludes the driver's reserve. An allocation outlives
the capacity under which it was made: earlier releases published the total, and the reserve changes with the driver's version.

Admin access is exempt: it does not occupy the GPU, and is not rejected because others use it.
"""

from collections.abc import Collection, Container, Iterable, Mapping
from dataclasses import dataclass

from vgpu_dra.claims.policy.prepare import NodeSnapshot
from vgpu_kube.mig import memory_slices
from vgpu_kube.quantity import shown_bytes
from vgpu_state.claims import ClaimRecord, ClaimRef, DeviceKind, PreparedMig, PreparedResult, PreparedVgpu
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import ClaimUid, DeviceName, GpuUuid

_MAX_NAMED = 5  # holders in a message; an Event has 1024 characters
_LINGERING = ", whose pod was deleted but is still running"
_USAGE_BY_KIND = {DeviceKind.VGPU: "as shares", DeviceKind.GPU: "as a whole", DeviceKind.MIG: "as MIG devices"}


class DeviceInUse(PreconditionFailed):
    """Raised when another claim uses the device. A later try may succeed, because kubelet may unprepare that claim soon."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _ClaimedDevice:
    """A device and the claim that has it. With `is_foreign`, the claim is in another namespace, so messages hide its name."""

    claim: ClaimRef
    result: PreparedResult
    is_foreign: bool = False
    is_lingering: bool = False

    def __str__(self) -> str:
        what = str(self.result.device)
        if isinstance(self.result, PreparedVgpu):
            what += f" ({self.result.consumed.cores_percent} cores, {shown_bytes(self.result.consumed.memory_bytes)})"
        holder = f"claim {self.claim} request {self.result.request}"
        if self.is_foreign:
            holder = f"a claim of another namespace ({self.claim.uid})"
        return f"{what} by {holder}{_LINGERING if self.is_lingering else ''}"


def check_free(
    record: ClaimRecord,
    *,
    others: Iterable[ClaimRecord],
    blocked: Mapping[GpuUuid, ClaimUid],
    node: NodeSnapshot,
    lingering: Container[ClaimUid],
) -> None:
    """Checks that the claim's devices conflict neither with other claims nor with each other.

    `blocked` are the GPUs of quarantined claims, with the uid of the claim. How these GPUs are used is not known. `lingering`
    are the claims that kubelet has released while a container still runs.

    Raises:
        DeviceInUse: a GPU is in use. The message names the GPU, and what other claims have of it.
        PreconditionFailed: a GPU is blocked.
    """
    wanted = {result.gpu_uuid for result in record.results}
    held = [
        _ClaimedDevice(
            claim=other.claim,
            result=result,
            is_foreign=other.claim.namespace != record.claim.namespace,
            is_lingering=other.claim.uid in lingering,
        )
        for other in others
        for result in other.results
        if result.gpu_uuid in wanted and result.occupies and not (other.is_stale and not node.inventory.has_same_device(result))
    ]
    held.sort(key=lambda holder: not holder.is_lingering)  # a message names only the first holders
    for result in (result for result in record.results if result.occupies):
        requested = _ClaimedDevice(claim=record.claim, result=result)
        _check_blocked(requested, blocked)
        on_same_gpu = [holder for holder in held if holder.result.gpu_uuid == result.gpu_uuid]
        _check_exclusive(requested, on_same_gpu)
        if isinstance(result, PreparedVgpu):
            _check_capacity(requested, on_same_gpu, node=node)
        held.append(requested)


def devices_in_use(records: Iterable[ClaimRecord]) -> frozenset[DeviceName]:
    """Returns the published names of the devices that these claims occupy."""
    return frozenset(result.device for record in records for result in record.results if result.occupies)


def _check_blocked(wanted: _ClaimedDevice, blocked: Mapping[GpuUuid, ClaimUid]) -> None:
    if (uid := blocked.get(wanted.result.gpu_uuid)) is not None:
        raise PreconditionFailed(
            f"claim {wanted.claim} request {wanted.result.request}: GPU {wanted.result.gpu_uuid} counts as fully used by claim "
            f"{uid}, which is quarantined; delete the pods of that claim to release the GPU"
        )


def _check_exclusive(wanted: _ClaimedDevice, held: Collection[_ClaimedDevice]) -> None:
    for other in held:
        if _excludes(wanted.result, other.result):
            raise DeviceInUse(
                f"claim {wanted.claim} request {wanted.result.request}: {wanted.result.device} cannot be prepared: GPU "
                f"{wanted.result.gpu_uuid} is in use {_USAGE_BY_KIND[other.result.kind]}: {other}; it is released when the "
                "pods of that claim terminate"
            )


def _excludes(first: PreparedResult, second: PreparedResult) -> bool:
    match first, second:
        case [PreparedVgpu(), PreparedVgpu()]:
            return False
        case [PreparedMig(is_dynamic=True), PreparedMig()] | [PreparedMig(), PreparedMig(is_dynamic=True)]:
            return not set(memory_slices(first.device)).isdisjoint(memory_slices(second.device))
        case [PreparedMig(mig_uuid=wanted), PreparedMig(mig_uuid=held)]:
            return wanted == held
        case _:
            return True


def _check_capacity(wanted: _ClaimedDevice, held: Collection[_ClaimedDevice], *, node: NodeSnapshot) -> None:
    gpu = node.inventory.gpu_of(wanted.result, who=f"claim {wanted.claim}")
    consumed = [holder.result.consumed for holder in (*held, wanted) if isinstance(holder.result, PreparedVgpu)]
    for name, total, capacity, shown in (
        ("cores", sum(share.cores_percent for share in consumed), node.ratios.cores_percent, str),
        (
            "memory",
            sum(share.memory_bytes for share in consumed),
            node.ratios.on(gpu.uuid).memory_bytes(gpu.memory_bytes),
            shown_bytes,
        ),
    ):
        if total > capacity:
            raise DeviceInUse(
                f"claim {wanted.claim} request {wanted.result.request}: {wanted.result.device} has a capacity of "
                f"{shown(capacity)} {name}, but {shown(total)} would be used; the pod starts when enough is free; "
                f"already in use: {_describe(held)}"
            )


def _describe(held: Collection[_ClaimedDevice]) -> str:
    named = ", ".join(str(holder) for holder in list(held)[:_MAX_NAMED])
    return named if len(held) <= _MAX_NAMED else f"{named} and {len(held) - _MAX_NAMED} more"
