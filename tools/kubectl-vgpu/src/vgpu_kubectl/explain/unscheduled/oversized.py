"""Determines whether a pod would fit if the shares in its way had the size that they use."""

from collections.abc import Iterator, Sequence

from vgpu_kube.requests.asked import Kind
from vgpu_kubectl.advice.peaks import OversizedShare
from vgpu_kubectl.explain.reasons import Cause, Reason
from vgpu_kubectl.explain.unscheduled.holders import RemovalAdvice
from vgpu_kubectl.explain.unscheduled.placement import NO_HOLDERS, Placement, free_shares
from vgpu_kubectl.explain.unscheduled.tenant.view import NamespaceView
from vgpu_kubectl.model.amounts import format_gib, format_quantity
from vgpu_kubectl.model.cluster import WHOLE_PERCENT
from vgpu_kubectl.model.documents import gpu_number
from vgpu_kubectl.model.messages.explanation import Step
from vgpu_kubectl.model.sizes import Size
from vgpu_kubectl.model.snapshot import shown_place
from vgpu_kubectl.output.lists import listed


def explain_oversized(placement: Placement, removal: RemovalAdvice | None, view: NamespaceView | None) -> Iterator[Reason]:
    """Yields a reason if the pod lacks only memory that shares leave unused. It queries only the node of the `removal`."""
    if view is None or removal is None or removal.reason.cause is not Cause.HOLDERS or len(placement.requests) != 1:
        return
    (request,), node = placement.requests, removal.node
    if (request.asked.kind, request.asked.count) != (Kind.SHARE, 1) or not request.asked.memory_bytes or placement.lacking(node):
        return
    wanted = Size(request.asked.memory_bytes, request.asked.cores_percent or WHOLE_PERCENT)
    oversized = view.find_oversized(node.name)
    for device in request.select(node.devices):
        shares = [share for share in oversized if share.gpu == gpu_number(device.id.device)]
        spare = Size(sum(share.spare_bytes for share in shares), 0)
        if shares and any(wanted.fits_in(free + spare) for free in free_shares(node, [device], NO_HOLDERS, request.tolerations)):
            yield _explain(shown_place(device), shares, spare.memory_bytes)
            return


def _explain(place: str, shares: Sequence[OversizedShare], spare_bytes: int) -> Reason:
    largest_first = sorted(shares, key=lambda share: -share.spare_bytes)
    uses = [
        f"{share.pod} has used {format_gib(share.peak_bytes)} of {format_quantity(share.limit_bytes)}" for share in largest_first
    ]
    namespace, *others = {share.pod.partition("/")[0] for share in shares}
    return Reason(
        Cause.OVERSIZED,
        f"shares on {place} are too large: {listed(uses)}",
        Step(
            f"shrinking them frees {format_quantity(spare_bytes)}, which is enough for it",
            (f"kubectl vgpu recommend {'-A' if others else f'-n {namespace}'}",),
        ),
    )
