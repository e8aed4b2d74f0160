"""Determines whether a smaller share helps a pod that waits. It names none that its running replicas have outgrown. Pure."""

from collections.abc import Sequence
from itertools import chain

from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.pods import short_form
from vgpu_kube.pods.workloads import read_workload
from vgpu_kube.requests.asked import Kind
from vgpu_kube.share_size import MIN_MEMORY_BYTES
from vgpu_kubectl.advice.changes import plan_change
from vgpu_kubectl.advice.peaks import Peak, floor_of, is_measured, least_size
from vgpu_kubectl.advice.room import divide_among
from vgpu_kubectl.explain.unscheduled.placement import Placement, free_shares
from vgpu_kubectl.explain.unscheduled.tenant.view import NamespaceView, share_containers
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import format_replicas
from vgpu_kubectl.model.cluster import WHOLE_PERCENT
from vgpu_kubectl.model.messages.explanation import Explanation, Part
from vgpu_kubectl.model.sizes import RequestedTotals, Size, changed_totals
from vgpu_kubectl.model.snapshot import full_name
from vgpu_state.units import GIB, MIB


def explain_within(
    pod: Document, container: str, view: NamespaceView, most: RequestedTotals, *, otherwise: str = ""
) -> Explanation:
    """Returns the edit to a share of `most`, or else why that is not enough, followed by `otherwise`."""
    peaks = view.peaks_of(pod, container)
    least = least_size(peaks)
    if not least.fits_in(most.applied_to(least)):
        return Explanation(f"{_usage(peaks, most)}, so a smaller share is not enough", otherwise)
    if not is_measured(floor_of(peaks), most):
        change = "a smaller share" if most.memory_bytes else markup(t"fewer `{short_form.CORES}`, which are a compute limit,")
        return Explanation(
            markup(t"the usage of its running replicas is not fully measured, so {change} could harm them"), otherwise
        )
    extended = {target.pod.uid for target in map(target_of_claim, view.claims()) if target}
    if not most.memory_bytes and any(replica["metadata"].get("uid") in extended for replica in view.running_replicas(pod)):
        return Explanation("a running replica was resized, and an edit of its compute alone would take that memory from it")
    # Whole GiB read better, unless they lose more than a tenth. A floor is in whole GiB, so they do not go below it.
    if memory_bytes := most.memory_bytes:
        memory_bytes -= memory_bytes % (GIB if memory_bytes % GIB <= memory_bytes // 10 else MIB)
    edit = plan_change(pod, view.controller, container, memory_bytes=memory_bytes, cores_percent=most.cores_percent)
    advice = view.explain_change(pod, edit)
    if not peaks:
        return advice.after("if a smaller share is enough, ")
    return Explanation(f"{_usage(peaks, most)}, so a smaller share is enough", advice)


def explain_for_room(placement: Placement, view: NamespaceView | None) -> Part:
    """Returns the advice for a pod whose only request is a share that no GPU has room for, or "" if there is none."""
    pod = placement.document
    if view is None or len(placement.requests) != 1 or placement.is_companion or len(containers := share_containers(pod)) != 1:
        return ""
    (request,), running, replicas = placement.requests, view.running_replicas(pod), view.count_replicas(pod)
    wanted = Size(request.asked.memory_bytes or 0, request.asked.cores_percent or WHOLE_PERCENT)
    if (request.asked.kind, request.asked.count) != (Kind.SHARE, 1) or wanted.memory_bytes < MIN_MEMORY_BYTES:
        return ""
    if "resourceslices" in placement.snapshot.hidden:
        floor_bytes = floor_of(view.peaks_of(pod, containers[0])).memory_bytes or wanted.memory_bytes
        size = Size(min(floor_bytes, wanted.memory_bytes - MIB), wanted.cores_percent) if running else None
    else:
        gone = frozenset(map(full_name, running))
        free = (free_shares(node, request.select(node.devices), gone, request.tolerations) for node in placement.eligible)
        size = divide_among(list(chain(*free)), replicas, wanted)
    if size is None or size == wanted:
        return ""
    workload = read_workload(pod)  # A gang may not work with fewer pods.
    fewer = "" if workload and workload.can_be_gang else f", or run {format_replicas(len(running))}"
    otherwise = f"add a GPU{fewer}" if len(running) < replicas else ""
    return explain_within(pod, containers[0], view, changed_totals(wanted, size), otherwise=otherwise)


def _usage(peaks: Sequence[Peak], most: RequestedTotals) -> str:
    memory_bytes = max(peak.memory_bytes for peak in peaks) if most.memory_bytes else None
    cores_percent = max(peak.compute_percent or 0 for peak in peaks) if most.cores_percent else None
    amounts = RequestedTotals(memory_bytes, cores_percent).describe()
    return (
        f"its running replicas have used up to {amounts} each" if peaks[1:] else f"its running replica has used up to {amounts}"
    )
