"""Names the cases in which a device plugin could serve a pod that the pool keeps waiting. Pure."""

from collections.abc import Iterator
from contextlib import suppress

from vgpu_kube.documents import Document
from vgpu_kube.fields import claim_names
from vgpu_kube.pods import short_form
from vgpu_kube.scheduling.allocator import Undecided
from vgpu_kube.scheduling.resources import pod_requests
from vgpu_kubectl.explain.reasons import Cause, Reason
from vgpu_kubectl.explain.unscheduled.placement import Placement
from vgpu_kubectl.explain.unscheduled.tenant import remedies
from vgpu_kubectl.explain.unscheduled.tenant.view import NamespaceView, short_forms
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.documents import WHOLE_GPU_RESOURCE
from vgpu_kubectl.model.snapshot import Snapshot
from vgpu_kubectl.output.lists import listed
from vgpu_state import driver

_STEER = markup("give it a node affinity that excludes the pool: docs/operate/budgets.md#beside-a-device-plugin")


def explain_unbudgeted_nodes(pod: Document, snapshot: Snapshot) -> list[Reason]:
    """Names the nodes on which a pod that waits for its budget would need no claim, and so no budget."""
    if claim_names(pod) or WHOLE_GPU_RESOURCE not in pod_requests(pod):
        return []
    if "nodes" in snapshot.hidden:
        return [
            Reason(
                Cause.OBSTACLE_REMEDY, "a budget omits the GPUs of a device plugin", markup(t"if other nodes have one, {_STEER}")
            )
        ]
    placement, free = Placement(pod, (), snapshot), []
    with suppress(Undecided):
        free = [node.name for node in placement.eligible if node.allocatable.get(WHOLE_GPU_RESOURCE) and placement.fits(node)]
    if not free:
        return []
    fact = (
        f"a device plugin has room for it on {listed(free)}, which the budget omits, but the scheduler cannot see the budget "
        "and chooses the pool at each retry"
    )
    return [Reason(Cause.UNBUDGETED_NODES, fact, _STEER)]


def explain_leaving(pod: Document, snapshot: Snapshot, view: NamespaceView) -> Iterator[Reason]:
    """Yields the change that undoes the short form of each container, if the cluster seems to have given up shares."""
    if _may_have_left(pod, snapshot):
        for container in short_forms(pod):
            change = remedies.unshare(pod, container, view)
            yield Reason(Cause.LEAVING, change.after("if the cluster no longer has shares, use whole GPUs: "))


def _may_have_left(pod: Document, snapshot: Snapshot) -> bool:
    if "resourceslices" in snapshot.hidden:
        return not short_form.written_limits(pod)  # The only visible sign is that no webhook has converted the pod.
    if any(device.id.driver == driver.NAME for node in snapshot.nodes for device in node.devices):
        return False
    return snapshot.converts_short_form is False or snapshot.advertises(WHOLE_GPU_RESOURCE)
