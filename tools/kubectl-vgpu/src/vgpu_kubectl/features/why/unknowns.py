"""Explains what keeps `why` from predicting the scheduler: permissions, selectors, and rules that it does not model. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from vgpu_kube.documents import Document
from vgpu_kube.requests.limits import explain_capacities, explain_cores
from vgpu_kube.scheduling.schedulers import DEFAULT_SCHEDULER as DEFAULT_SCHEDULER
from vgpu_kubectl.features.why.placement import Placement
from vgpu_kubectl.features.why.resources import unserved
from vgpu_kubectl.features.why.unmodeled import explain_unevaluated as explain_unevaluated
from vgpu_kubectl.features.why.unmodeled import scheduler_of as scheduler_of
from vgpu_kubectl.features.why.unmodeled import unchecked_in_spec as unchecked_in_spec
from vgpu_kubectl.features.why.unmodeled import unmodeled_rules

_CAPACITY_UNKNOWN = "free capacity is unknown, because you lack permission to list"


def explain_hidden(placement: Placement) -> Iterator[str]:
    """Yields messages if the user cannot see the relevant GPUs or classes."""
    snapshot = placement.snapshot
    for asked in (
        request.asked for request in placement.requests if request.asked.device_class not in snapshot.classes.selectors
    ):
        yield (
            f"{asked.who} names the device class {asked.device_class}, which you lack permission to read; the usual "
            f"ones are {', '.join(sorted(snapshot.classes.selectors))}"
        )
    needs = {
        "ResourceSlices": placement.requests or not placement.resources,
        "Nodes": placement.resources,
        "DeviceClasses": unserved(placement),
    }
    if hidden := [kind for kind, is_needed in needs.items() if is_needed and kind.lower() in snapshot.hidden]:
        yield f"{_CAPACITY_UNKNOWN} {', '.join(hidden)}"


def without_permission_remark(reasons: Sequence[str]) -> list[str]:
    """Omits the remark that free capacity is unknown, unless it is the only reason. It would distract from a known cause."""
    return [reason for reason in reasons if not reason.startswith(_CAPACITY_UNKNOWN)] or list(reasons)


def explain_impossible(placement: Placement) -> Iterator[str]:
    """Yields the errors that make a request unsatisfiable on any cluster."""
    for request in placement.requests:
        yield from (*explain_capacities(request.asked), *explain_cores(request.asked))


def unchecked_rules(placement: Placement, pod: Document) -> list[str]:
    """Returns the rules that are not modeled and the objects that are hidden. They may keep the pod off a node that has room."""
    rules = unmodeled_rules(pod, placement.snapshot)
    if hidden := sorted(placement.snapshot.hidden & {"nodes", "pods", *(("resourceclaims",) if placement.requests else ())}):
        rules.append(f"the {', '.join(hidden)} that you lack permission to list")
    return rules
