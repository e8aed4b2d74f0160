"""Explains a stalled rollout: the new pod waits for its predecessors' resources, and they wait for the new pod. Pure.

The old pods are the service, so a strategy that stops them first is offered only if each holds what its successor needs. It is
a command only if nothing is hidden, and no other pod is seen to wait that could take the released GPU. Otherwise it is in words,
with those pods: they may be waiting for the room that this rollout frees.
"""

import json
import math
import shlex
from collections.abc import Sequence
from contextlib import suppress

from vgpu_kube.documents import Document
from vgpu_kube.pods.short_form import MEMORY
from vgpu_kube.requests.asked import RequestedDevices
from vgpu_kube.scheduling.allocator import Undecided
from vgpu_kubectl.advice import risks, strategies
from vgpu_kubectl.advice.changes import LastingChange
from vgpu_kubectl.explain.unscheduled.placement import Placement
from vgpu_kubectl.explain.unscheduled.tenant.view import NamespaceView, requested_by, share_containers, short_forms
from vgpu_kubectl.explain.unscheduled.unknowns import unchecked_rules
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import format_quantity, quantity
from vgpu_kubectl.model.messages.explanation import Explanation
from vgpu_kubectl.model.objects.workloads import SURGING_FIELDS, owner_of, surging_kind
from vgpu_kubectl.model.snapshot import full_name, workload_of
from vgpu_kubectl.output.lists import listed

_OTHERWISE = "make room, or undo the update"
_RECREATE = "use the strategy Recreate, which stops all old pods at once"
_ONE_AT_A_TIME = {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}


def explain_rollout(  # noqa: PLR0913
    pod: Document,
    old: Sequence[str],
    view: NamespaceView | None,
    *,
    lacks: str,
    is_one_pod_enough: bool,
    claims: Sequence[Document],
) -> Explanation:
    """Explains a stalled rollout and its remedy.

    `old` are the predecessors without which the pod would start. `lacks` is a noun, such as "room". `claims` are the pod's.
    """
    workload = workload_of(pod)
    stall = f"the rolling update of {workload} has no {lacks} for the new pod beside its predecessor {listed(sorted(old))}"
    if view is None or not view.has_remedies:
        return Explanation(stall, markup("`kubectl vgpu why` checks whether another strategy completes it"))
    if _keeps_old_pods(view):
        remedy = _objection(pod, claims, view) or _stop_old_pods(pod, claims, view, is_one_pod_enough=is_one_pod_enough)
    elif _has_stopped_enough(pod, view):
        edit = f"{_RECREATE}, because the present one stops no further pod until a new one is ready"
        remedy = _objection(pod, claims, view) or _explain_change(pod, claims, view, edit, "")
    else:
        remedy = Explanation("its strategy already lets it stop old pods first", f"if that does not complete it, {_OTHERWISE}")
    return Explanation(stall, remedy)


def explain_by_requests(pod: Document, claims: Sequence[Document], view: NamespaceView, *, lacks: str) -> Explanation:
    """Explains a stalled rollout if the free amount is unknown.

    It is empty unless a predecessor has a node, and the workload's strategy stops no further one.
    """
    old = list(map(full_name, _running_predecessors(pod, view)))
    if not old or not (_keeps_old_pods(view) or _has_stopped_enough(pod, view)):
        return Explanation()
    return explain_rollout(pod, old, view, lacks=lacks, is_one_pod_enough=True, claims=claims)


def _running_predecessors(pod: Document, view: NamespaceView) -> list[Document]:
    return [old for old in view.predecessors(pod) if old["spec"].get("nodeName") and "deletionTimestamp" not in old["metadata"]]


def _keeps_old_pods(view: NamespaceView) -> bool:
    """Returns whether the strategy keeps old pods. An unknown one is taken to, because the new pod exists beside an old one."""
    controller = view.controller
    return not (controller and controller.document) or strategies.keeps_old_pods(controller.kind, controller.document["spec"])


def _has_stopped_enough(pod: Document, view: NamespaceView) -> bool:
    """Returns whether a Deployment has stopped old pods, and still no new one fits, as when another pod has taken their room."""
    is_stopping = any("deletionTimestamp" in old["metadata"] for old in view.predecessors(pod))
    lacks_replicas = len(view.running_replicas(pod)) < view.count_replicas(pod)
    return _kind_of(pod) == "Deployment" and lacks_replicas and not is_stopping


def _objection(pod: Document, claims: Sequence[Document], view: NamespaceView) -> Explanation:
    """Returns why the old pods must keep running, or nothing."""
    if not all(view.makes_room(old, pod, claims) for old in _running_predecessors(pod, view)):
        return Explanation(
            "an old pod does not hold all that the new one needs, so stopping it first could leave neither running",
            f"resize the old pods to the new size, {_OTHERWISE}",
        )
    for name in share_containers(pod):
        peak_bytes = max((peak.memory_bytes for peak in view.peaks_of(pod, name)), default=0)
        written_bytes = quantity(str(short_forms(pod).get(name, {}).get(MEMORY, 0)))
        if peak_bytes > (written_bytes or _largest_bytes(requested_by(pod, claims))):
            fact = f"an old pod has used {format_quantity(peak_bytes)}, which the new share does not hold"
            return Explanation(fact, "raise it, or undo the update")
    return Explanation()


def _stop_old_pods(pod: Document, claims: Sequence[Document], view: NamespaceView, *, is_one_pod_enough: bool) -> Explanation:
    """Returns the change of strategy. A Deployment stops no old pod while another replica is unavailable."""
    kind = _kind_of(pod)
    field, controller = SURGING_FIELDS[kind], view.controller
    edit, command = f"set maxSurge: 0 and maxUnavailable: 1 in spec.{field}.rollingUpdate", ""
    is_known = controller is not None and controller.document is not None
    has_all = not is_known or len(view.running_replicas(pod)) >= view.count_replicas(pod)
    if kind == "Deployment" and not (is_one_pod_enough and has_all):
        edit = f"{_RECREATE}, because with maxSurge: 0 one stopped pod may not free enough"
    elif (fits := _fits_in_place(pod, claims, view) if is_one_pod_enough else None) is False:
        return Explanation(
            "the new pod does not fit in the place of each old one, so stopping one first could leave neither running",
            f"lower its other requests, {_OTHERWISE}",
        )
    elif fits and is_known and _is_large_enough(pod, claims, view) and not view.competitors(pod):
        patch = json.dumps({"spec": {field: _ONE_AT_A_TIME}}, separators=(",", ":"))
        command = shlex.join(("kubectl", "patch", str(controller), "-n", pod["metadata"]["namespace"], "-p", patch))
    return _explain_change(pod, claims, view, edit, command)


def _explain_change(pod: Document, claims: Sequence[Document], view: NamespaceView, edit: str, command: str) -> Explanation:
    """Explains a change of the strategy, with the tool or operator through which to make it, and its risk."""
    if (controller := view.controller) and controller.document is None:
        edit += f", through {controller}"
    shares_bytes = tuple(filter(None, (asked.memory_bytes for asked in requested_by(pod, claims))))
    change = LastingChange(
        controller=str(controller), edit=edit, command=command, risks=(risks.OUTAGE,), shares_bytes=shares_bytes
    )
    return view.explain_change(pod, change.for_object(controller.document if controller else None))


def _fits_in_place(pod: Document, claims: Sequence[Document], view: NamespaceView) -> bool | None:
    """Returns whether the new pod fits in the place of each old one, or None if the user does not see all that decides it.

    A pod without a UID was rejected, so its next obstacle is unknown.
    """
    if view.snapshot is None or "resourceslices" in view.snapshot.hidden or not pod["metadata"].get("uid"):
        return None
    placement = Placement(pod, claims, view.snapshot)
    with suppress(Undecided):
        return None if unchecked_rules(placement, pod) else placement.replaces_any_predecessor()
    return None


def _is_large_enough(pod: Document, claims: Sequence[Document], view: NamespaceView) -> bool:
    """Returns whether the new share is known to hold what the old pods use. A smaller one needs their complete peaks."""
    wanted_bytes = _largest_bytes(requested_by(pod, claims))
    is_smaller = any(wanted_bytes < _largest_bytes(view.held_by(old)) for old in _running_predecessors(pod, view))
    return not is_smaller or all(peak.is_complete for name in share_containers(pod) for peak in view.peaks_of(pod, name))


def _kind_of(pod: Document) -> str:
    return surging_kind(owner_of(pod))


def _largest_bytes(requests: Sequence[RequestedDevices]) -> float:
    return max((asked.memory_bytes or math.inf for asked in requests), default=math.inf)
