"""Explains why a pod has no node. Pure."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import chain

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.fields import claim_names
from vgpu_kube.pods.legacy_names import LEGACY_SCHEDULERS
from vgpu_kube.requests.limits import explain_class
from vgpu_kube.requests.nvidia import translate_claim
from vgpu_kube.requests.topology import preferring_request
from vgpu_kube.scheduling.allocator import Undecided
from vgpu_kube.scheduling.defects import LEAK_REMEDY, PAGE, leaks_at
from vgpu_kube.scheduling.nodes import STARTING, obstacle, untolerated
from vgpu_kube.scheduling.schedulers import is_kube_scheduler
from vgpu_kubectl.explain.reasons import Cause, Reason, about
from vgpu_kubectl.explain.unscheduled import resources, shares, unknowns
from vgpu_kubectl.explain.unscheduled.devices import admin, dynamic_mig
from vgpu_kubectl.explain.unscheduled.devices.host_memory import explain_host_memory
from vgpu_kubectl.explain.unscheduled.devices.spread_shares import explain_spreading
from vgpu_kubectl.explain.unscheduled.devices.stopped_plugins import explain_stopped_plugins
from vgpu_kubectl.explain.unscheduled.holders import RemovalAdvice, explain_priority, plan_removal
from vgpu_kubectl.explain.unscheduled.oversized import explain_oversized
from vgpu_kubectl.explain.unscheduled.placement import Placement
from vgpu_kubectl.explain.unscheduled.pool.offers import explain_share
from vgpu_kubectl.explain.unscheduled.pool.other_stacks import explain_short_form
from vgpu_kubectl.explain.unscheduled.tenant import remedies, scheduler_message, smaller, taints
from vgpu_kubectl.explain.unscheduled.tenant.view import NamespaceView, for_remedies
from vgpu_kubectl.markup import Link, markup
from vgpu_kubectl.model.events import NO_ROOM, scheduling_condition, scheduling_message
from vgpu_kubectl.model.messages.explanation import Explanation, It, Part, from_message
from vgpu_kubectl.model.snapshot import Node, Snapshot, Ties
from vgpu_kubectl.model.usability import is_generated, name_claim
from vgpu_kubectl.output.lists import listed, listed_by_cause

_KUEUE = "kueue.x-k8s.io/"


@dataclass(frozen=True, slots=True, kw_only=True)
class Fit:
    """The prediction for an unscheduled pod, with its reasons in any order.

    `fits` is whether a node has room, or None if that is unknown. The pod would fit without the pods in `fits_without`.
    """

    reasons: Sequence[Reason] = ()
    fits: bool | None = None
    fits_without: tuple[str, ...] = ()

    def plus(self, *found: Iterable[Reason]) -> Fit:
        return replace(self, reasons=[*self.reasons, *chain(*found)])

    def behind(self, obstacles: Sequence[Reason]) -> Fit:
        """Adds obstacles, which no deletion of other pods removes."""
        return replace(self.plus(obstacles), fits_without=()) if obstacles else self


def evaluate_pending(
    pod: Document, claims: Sequence[Document], snapshot: Snapshot, view: NamespaceView | None, ties: Ties
) -> Fit:
    """Predicts whether the pod fits on a node, and explains why not.

    `claims` are the pod's existing claims, and the specs of templates whose claims do not exist yet. With a `view`, remedies
    include their commands.
    """
    if ties.node:  # The pod would seem to compete with itself.
        return Fit(reasons=[Reason(Cause.PLACED, f"the scheduler has just found room on {ties.node}")], fits=True)
    claims = [claim if fields.mapping(claim, "metadata").get("name") else _as_admitted(claim, snapshot) for claim in claims]
    placement = Placement(pod, claims, snapshot, ties)
    live = {
        claim["metadata"].get("name")
        for claim in claims
        if claim.get("metadata") and "deletionTimestamp" not in claim["metadata"]
    }
    has_claims = all(name and name in live for name in claim_names(pod).values())
    try:
        fit = _evaluate_requests(placement, claims, view)
        fit = fit or _evaluate_room(placement, for_remedies(view), can_advise=has_claims)
    except Undecided as reason:
        fit = Fit(reasons=[Reason(Cause.UNDECIDED, from_message(str(reason)).after("cannot predict the scheduler: "))])
    if (fit.fits is not False or fit.fits_without) and (leak := _explain_leak(placement, pod, claims)):
        fit = replace(fit.plus([Reason(Cause.CAVEAT, leak)]), fits=False if fit.fits_without else None)
    fit = fit.plus(about(Cause.FOREIGN_NAMES, explain_short_form(pod, resources.unserved(placement))))
    starting = _explain_starting(placement, pod) if fit.fits is False else ()
    return fit.plus(about(Cause.HELD_BACK, _explain_held_back(pod, claims)), about(Cause.CAVEAT, starting))


def explain_retry(pod: Document, fit: Fit) -> list[Reason]:
    """Explains a pod that fits although the scheduler found no room, as when it has counted another share twice."""
    if not fit.fits or NO_ROOM not in scheduling_message(pod):
        return []
    fact = It("fits now, although the scheduler found no room at its last attempt")
    retry = "the scheduler usually retries within 30 s, and at the latest after six minutes"
    return [Reason(Cause.RETRY, fact, retry, "a recreated pod is scheduled at once")]


def _as_admitted(template: Document, snapshot: Snapshot) -> Document:
    """Returns a template's claim as the webhook will admit it, with the names of NVIDIA's driver translated."""
    return {**template, "spec": translate_claim(template["spec"], snapshot.classes.selectors.get)}


def _explain_held_back(pod: Document, claims: Sequence[Document]) -> Iterator[Part]:
    """Yields the reasons why no scheduler processes the pod."""
    gates, scheduler = pod["spec"].get("schedulingGates") or (), unknowns.scheduler_of(pod)
    yield from _explain_gates(pod, [gate["name"] for gate in gates])
    if not is_kube_scheduler(scheduler) and not gates and scheduling_condition(pod) is None:
        yield Explanation(
            f"its schedulerName is {scheduler}, and no scheduler of that name has processed it",
            "check that one is running, or recreate the pod without schedulerName, which a mutating webhook may also have set",
            "components/old-names does that for pods with legacy resource names" if scheduler in LEGACY_SCHEDULERS else "",
        )
    for claim in claims:
        if "deletionTimestamp" in fields.mapping(claim, "metadata"):
            remedy = "recreate the pod" if is_generated(pod, claim) else "create it again when its other pods have terminated"
            yield Explanation(f"{name_claim(pod, claim)} is being deleted, so no further pod can use it", remedy)


def _explain_gates(pod: Document, gates: Sequence[str]) -> Iterator[Part]:
    if of_kueue := [gate for gate in gates if gate.startswith(_KUEUE)]:
        queue = fields.labels(pod).get(f"{_KUEUE}queue-name")
        yield (
            Explanation(
                It(f"waits for Kueue{f' in the queue {queue}' if queue else ''} (scheduling gate {', '.join(of_kueue)})"),
                markup(
                    t"`kubectl describe workloads -n {pod['metadata']['namespace']}` shows the reason: docs/operate/queues.md"
                ),
            )
        )
    for gate in gates:
        if gate not in of_kueue:
            yield It(f"has the scheduling gate {gate}, which its controller must remove first")


def _explain_starting(placement: Placement, pod: Document) -> Iterator[Part]:
    """Names the nodes that may accept the pod once they lose the startup taint. A new node has not published its GPUs yet."""
    if placement.needed:  # the pod is tied to the node of other pods
        return
    names = [node.name for node in placement.snapshot.nodes if obstacle(pod, node.document) == STARTING]
    if names:
        yield (
            Explanation(
                f"these nodes have the startup taint until they can serve GPU pods: {listed(names)}",
                "do not tolerate it",
                markup(t"if it lasts, run `kubectl vgpu doctor {names[0]}`"),
            )
        )


def _explain_leak(placement: Placement, pod: Document, claims: Sequence[Document]) -> Explanation | None:
    """Explains why the scheduler of 1.36.2 can reject a pod that fits: it overlooks a GPU that it has already tried."""
    if not placement.snapshot.leaks_counters or ((rejection := scheduling_message(pod)) and NO_ROOM not in rejection):
        return None
    if not any(device.counters for node in placement.eligible for device in node.devices):
        return None
    if any(preferring_request(claim["spec"]) for claim in claims if not fields.allocation(claim)):
        cause, remedy = "the topology preferences of its claim", "recreate the pod and its claim from their manifests"
    elif any(
        leaks_at(rule.attribute, is_distinct=rule.is_distinct) for request in placement.requests for rule in request.constraints
    ):
        cause, remedy = "the constraints of its claim", "use selectors instead"
    elif len(placement.requests) > 1:
        cause, remedy = "its several requests", "put the most specific request first"
    else:
        return None
    return Explanation(
        f"{cause} can make the scheduler of Kubernetes 1.36.2 overlook free GPUs",
        (markup(t"{LEAK_REMEDY}, or {remedy}: {Link(PAGE)}")),
    )


def _evaluate_requests(placement: Placement, claims: Sequence[Document], view: NamespaceView | None) -> Fit | None:
    """Returns the fit if it does not depend on free capacity."""
    pod, scheduler = placement.document, unknowns.scheduler_of(placement.document)
    if not claim_names(pod) and not placement.resources:
        return Fit()
    if not is_kube_scheduler(scheduler) and scheduling_condition(pod) and (names := resources.unserved(placement)):
        return Fit(
            reasons=[Reason(Cause.UNDECIDED, f"cannot evaluate how the scheduler {scheduler} allocates {', '.join(names)}")]
        )
    if reasons := about(Cause.INVALID_REQUEST, _explain_unknown_names(placement, for_remedies(view))):
        return Fit(reasons=reasons, fits=False)
    if reasons := list(unknowns.explain_hidden(placement)):
        return Fit(reasons=[*_explain_unseen(placement, claims, view), *reasons])
    if reasons := about(Cause.INVALID_REQUEST, resources.explain_unserved(placement)):
        return Fit(reasons=[*reasons, *about(Cause.SMALLER, explain_share(placement, for_remedies(view)))], fits=False)
    if texts := [text for request in placement.requests for text in unknowns.explain_unevaluated(request, placement)]:
        return Fit(reasons=about(Cause.UNDECIDED, texts))
    return None if placement.nodes or placement.requests else Fit()


def _explain_unknown_names(placement: Placement, view: NamespaceView | None) -> Iterator[Part]:
    """Explains the device classes that do not exist, and the resources that are misspelled or were not converted."""
    if (classes := placement.snapshot.classes).is_complete:
        for request in placement.requests:
            yield from map(from_message, explain_class(request.asked, classes.selectors))
    yield from resources.explain_misspelled(placement)
    yield from resources.explain_unconverted(placement, view)
    yield from resources.explain_legacy_names(placement, placement.document, view)


def _explain_unseen(placement: Placement, claims: Sequence[Document], view: NamespaceView | None) -> list[Reason]:
    """Returns the causes that are visible to a user who can read only the pod's namespace."""
    pod = placement.document
    if impossible := about(Cause.INVALID_REQUEST, unknowns.explain_impossible(placement)):
        return impossible
    reasons = about(Cause.SHORTAGE, scheduler_message.explain_rejection(pod, claims, view))
    return [*reasons, *(_explain_smaller(placement, for_remedies(view)) if scheduler_message.lacks_gpus(pod) else ())]


def _explain_smaller(placement: Placement, view: NamespaceView | None) -> list[Reason]:
    """Explains how the pod can request less during a shortage of GPUs. Running replicas may need all that they have."""
    pod = placement.document
    advice = smaller.explain_for_room(placement, view)
    amounts = () if view and view.running_replicas(pod) else resources.explain_amounts(pod)
    limits = *resources.explain_missing_memory(pod), *resources.explain_gpu_choice(pod), *amounts
    return about(Cause.SMALLER, [advice, *limits, *explain_share(placement, view)])


def _evaluate_room(placement: Placement, view: NamespaceView | None, *, can_advise: bool) -> Fit:
    unchecked = unknowns.unchecked_rules(placement, placement.document)
    placement.check_constraints()
    if any(map(placement.fits, placement.eligible)):
        unknown = Reason(Cause.UNDECIDED, f"found no shortage of GPUs, but cannot evaluate {' or '.join(unchecked)}")
        return Fit(reasons=[unknown]) if unchecked else Fit(fits=can_advise or None)
    if placement.excluded and not placement.eligible:
        named = listed_by_cause({node.name: why for node, why in placement.excluded.items()})
        remedy = _tolerate(placement, _with_room(placement), view) or _tolerate(placement, list(placement.excluded), view)
        return Fit(
            reasons=[Reason(Cause.SHORTAGE, It(markup(t"cannot be scheduled to any GPU node ({named})")), remedy)], fits=False
        )
    removal = plan_removal(placement, view) if can_advise else None
    return _evaluate_shortage(placement, removal, unchecked).plus(
        explain_oversized(placement, removal, view),
        about(Cause.NVIDIA_DRIVER, shares.explain_drivers(placement)),
        explain_stopped_plugins(placement),
        explain_host_memory(placement),
        explain_spreading(placement),
        about(Cause.OTHER_GPUS, admin.explain_busy(placement)),
        dynamic_mig.explain_room(placement),
        shares.explain_unavailable(placement),
        about(Cause.OTHER_GPUS, [*shares.explain_disks(placement), *_explain_excluded(placement, view)]),
        _explain_smaller(placement, view) if _is_short_of_gpus(placement) else (),
    )


def _evaluate_shortage(placement: Placement, removal: RemovalAdvice | None, unchecked: Sequence[str]) -> Fit:
    """Returns what the pod lacks, and the pods that have it. `unchecked` are the rules that may keep it waiting even then."""
    first, *others = _explain_shortage(placement)
    reasons = [Reason(Cause.SHORTAGE, first), *about(Cause.FURTHER_SHORTAGE, others)]
    if removal is None:
        return Fit(reasons=reasons, fits=False)
    caveat = f" (not checked: {', '.join(unchecked)})" if unchecked else ""
    way = f"it {'may' if unchecked else 'would'} fit on {removal.place} without {', '.join(removal.holders)}{caveat}"
    last = reasons.pop()
    reasons += [Reason(last.cause, last, way), removal.reason, *explain_priority(placement, placement.document)]
    if not unchecked and placement.requests and "devicetaintrules" in placement.snapshot.hidden:
        reasons.append(Reason(Cause.CAVEAT, "this assumes that no DeviceTaintRule applies", "you lack permission to list them"))
    return Fit(reasons=reasons, fits=False, fits_without=() if unchecked else removal.holders)


def _is_short_of_gpus(placement: Placement) -> bool:
    """Returns whether GPUs are short. That is false if the pod lacks something else, or if all matching GPUs are tainted."""
    tolerated = (not untolerated(device.taints, request.tolerations) for _, request, device in placement.matches())
    is_usable = not placement.claims or any(tolerated)
    return is_usable and not any(map(placement.has_gpus, placement.eligible))


def _explain_shortage(placement: Placement) -> list[Part]:
    roomy = [node for node in placement.eligible if placement.has_gpus(node)]
    others = {node.name: [name for name in placement.lacking(node) if "/" not in name] for node in roomy or placement.eligible}
    named = listed_by_cause({node: ", ".join(names) for node, names in others.items() if names})
    if roomy:
        return [markup(t"the nodes whose GPUs have room have too little of other resources ({named})")]
    reasons = [*resources.explain_resources(placement), *shares.explain_placement(placement)]
    reasons = reasons or [f"no single node has room for {', '.join(placement.resources)} and the pod's other requests"]
    return [*reasons, markup(t"some nodes also have too little of other resources ({named})")] if named else reasons


def _explain_excluded(placement: Placement, view: NamespaceView | None) -> Iterator[Part]:
    """Names the excluded nodes that have room. They are irrelevant to a companion pod, which is tied to its target's node."""
    if not placement.is_companion and (nodes := _with_room(placement)):
        named = listed_by_cause({node.name: placement.excluded[node] for node in nodes})
        yield Explanation(
            markup(t"other nodes have room, but it cannot be scheduled there ({named})"), _tolerate(placement, nodes, view)
        )


def _with_room(placement: Placement) -> list[Node]:
    """Returns the excluded nodes on which the pod would fit."""
    with suppress(Undecided):
        return [node for node in placement.excluded if placement.fits(node)]
    return []


def _tolerate(placement: Placement, nodes: Sequence[Node], view: NamespaceView | None) -> Part:
    """Returns the remedy for a message about excluded nodes, if tolerations would let the pod use one of them."""
    usable = (node.document for node in nodes if node not in placement.closed)
    missing = taints.plan_tolerations(placement.document, usable)
    return remedies.tolerate(placement.document, missing, view) if missing else ""
