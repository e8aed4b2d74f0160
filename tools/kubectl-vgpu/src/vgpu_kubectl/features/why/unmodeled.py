"""Names the selectors and scheduling rules of a pod that `Placement` does not model. Pure."""

from __future__ import annotations

from vgpu_kube import fields
from vgpu_kube.cel.matching import MissingKey, Unknown
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.claims import Request
from vgpu_kube.scheduling.nodes import selects_labels
from vgpu_kube.scheduling.schedulers import DEFAULT_SCHEDULER, is_kube_scheduler
from vgpu_kubectl.features.why.placement import Placement
from vgpu_kubectl.features.why.shares import explain_selectors, shown_place
from vgpu_kubectl.features.why.snapshot import Snapshot, required_terms

_VOLUMES = "its persistent volumes"


def explain_unevaluated(request: Request, placement: Placement) -> list[str]:
    """Returns messages if it is unknown which devices the request can get."""
    who = request.asked.who
    if request.unsupported:
        return [f"cannot evaluate {who}: this version does not support {', '.join(request.unsupported)}"]
    unbound = [node for node in placement.snapshot.nodes if not node.name]
    for device in (device for node in (*placement.eligible, *unbound) for device in node.devices):
        match request.evaluate(device):
            case Unknown(reason):
                return [f"cannot evaluate the selectors of {who}: {reason}"]
            case MissingKey(key):
                return explain_selectors(request.asked, [device for node in placement.nodes for device in node.devices]) or [
                    f"a selector of {who} or of its class reads `{key}`, which a device lacks ({shown_place(device)}); the "
                    "scheduler aborts when it reaches that device, so correct the name or guard it with has()"
                ]
            case True if not device.node:
                return [f"cannot evaluate {who}: it matches devices of {device.id.driver} that are not local to a node"]
    return []


def unmodeled_rules(pod: Document, snapshot: Snapshot) -> list[str]:
    """Returns the scheduling rules that apply to the pod, and that `Placement` does not model."""
    rules = [rule for rule in unchecked_in_spec(pod) if rule != _VOLUMES or snapshot.find_volumes(pod) is None]
    repelling = (
        term.get("labelSelector") for node in snapshot.nodes for neighbor in node.pods for term in neighbor.anti_affinity
    )
    if any(selector is not None and selects_labels(selector, fields.labels(pod)) for selector in repelling):
        rules.append("the anti-affinity of other pods")
    return rules


def unchecked_in_spec(pod: Document) -> list[str]:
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
