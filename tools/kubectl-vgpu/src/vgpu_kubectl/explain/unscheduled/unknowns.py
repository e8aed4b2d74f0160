"""Explains what keeps `why` from predicting the scheduler: permissions, selectors, and rules that it does not model. Pure."""

from collections.abc import Iterator

from vgpu_kube import fields
from vgpu_kube.cel.matching import MissingKey, Unknown
from vgpu_kube.documents import Document
from vgpu_kube.requests.limits import explain_capacities, explain_cores
from vgpu_kube.scheduling.claims import Request
from vgpu_kube.scheduling.nodes import selects_labels
from vgpu_kube.scheduling.schedulers import DEFAULT_SCHEDULER, is_kube_scheduler
from vgpu_kubectl.explain.reasons import Cause, Reason
from vgpu_kubectl.explain.unscheduled.placement import Placement
from vgpu_kubectl.explain.unscheduled.resources import unserved
from vgpu_kubectl.explain.unscheduled.shares import explain_selectors
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.messages.explanation import Explanation, Part, from_message
from vgpu_kubectl.model.snapshot import Snapshot, required_terms, shown_place

_VOLUMES = "its persistent volumes"


def explain_hidden(placement: Placement) -> Iterator[Reason]:
    """Yields messages if the user cannot see the relevant GPUs or classes."""
    snapshot = placement.snapshot
    for asked in (
        request.asked for request in placement.requests if request.asked.device_class not in snapshot.classes.selectors
    ):
        yield Reason(
            Cause.CAVEAT,
            f"{asked.who} names the device class {asked.device_class}, which you lack permission to read",
            f"the usual ones are {', '.join(sorted(snapshot.classes.selectors))}",
        )
    needs = {
        "ResourceSlices": placement.requests or not placement.resources,
        "Nodes": placement.resources,
        "DeviceClasses": unserved(placement),
    }
    if hidden := [kind for kind, is_needed in needs.items() if is_needed and kind.lower() in snapshot.hidden]:
        yield Reason(Cause.HIDDEN_CAPACITY, f"the room is unknown, because you lack permission to list {', '.join(hidden)}")


def explain_impossible(placement: Placement) -> Iterator[Explanation]:
    """Yields the errors that make a request unsatisfiable on any cluster."""
    for request in placement.requests:
        yield from map(from_message, (*explain_capacities(request.asked), *explain_cores(request.asked)))


def unchecked_rules(placement: Placement, pod: Document) -> list[str]:
    """Returns the rules that are not modeled and the objects that are hidden. They may keep the pod off a node that has room."""
    rules = unmodeled_rules(pod, placement.snapshot)
    if hidden := sorted(placement.snapshot.hidden & {"nodes", "pods", *(("resourceclaims",) if placement.requests else ())}):
        rules.append(f"the {', '.join(hidden)} that you lack permission to list")
    return rules


def explain_unevaluated(request: Request, placement: Placement) -> list[Part]:
    """Returns messages if it is unknown which devices the request can get."""
    who = request.asked.who
    if request.unsupported:
        return [f"cannot evaluate {who}: this version does not support {', '.join(request.unsupported)}"]
    unbound = [node for node in placement.snapshot.nodes if not node.name]
    for device in (device for node in (*placement.eligible, *unbound) for device in node.devices):
        match request.evaluate(device):
            case Unknown(reason):
                return [from_message(reason).after(f"cannot evaluate the selectors of {who}: ")]
            case MissingKey(key):
                return explain_selectors(request.asked, [device for node in placement.nodes for device in node.devices]) or [
                    Explanation(
                        markup(
                            t"a selector of {who} or of its class reads `{key}`, which a device lacks ({shown_place(device)})"
                        ),
                        "the scheduler aborts when it reaches that device, so correct the name or guard it with has()",
                    )
                ]
            case True if not device.node:
                return [f"cannot evaluate {who}: it matches devices of {device.id.driver} that are not local to a node"]
    return []


def unmodeled_rules(pod: Document, snapshot: Snapshot) -> list[str]:
    """Returns the scheduling rules that apply to the pod, and that `Placement` does not model."""
    rules = [rule for rule in _unchecked_in_spec(pod) if rule != _VOLUMES or snapshot.find_volumes(pod) is None]
    repelling = (
        term.get("labelSelector") for node in snapshot.nodes for neighbor in node.pods for term in neighbor.anti_affinity
    )
    if any(selector is not None and selects_labels(selector, fields.labels(pod)) for selector in repelling):
        rules.append("the anti-affinity of other pods")
    return rules


def _unchecked_in_spec(pod: Document) -> list[str]:
    spec = pod["spec"]
    containers = fields.containers(pod)
    spread = (constraint.get("whenUnsatisfiable") for constraint in spec.get("topologySpreadConstraints") or ())
    rules = {
        "its pod affinity or anti-affinity": required_terms(spec, "podAffinity") or required_terms(spec, "podAntiAffinity"),
        "its topology spread constraints": "DoNotSchedule" in spread,
        "its host ports": any(port.get("hostPort") for container in containers for port in container.get("ports") or ()),
        _VOLUMES: any("persistentVolumeClaim" in volume or "ephemeral" in volume for volume in spec.get("volumes") or ()),
        "its pod group": spec.get("schedulingGroup") or spec.get("workloadRef"),
        f"the rules of the scheduler {scheduler_of(pod)}": not is_kube_scheduler(scheduler_of(pod)),
    }
    return [name for name, applies in rules.items() if applies]


def scheduler_of(pod: Document) -> str:
    return pod["spec"].get("schedulerName") or DEFAULT_SCHEDULER
