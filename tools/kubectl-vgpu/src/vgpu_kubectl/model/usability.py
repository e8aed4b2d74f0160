"""Whether a pod's containers can use the GPUs of an allocated claim. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from vgpu_kube.extension import target_of_claim
from vgpu_kubectl.model.cluster import Object
from vgpu_kubectl.model.documents import gpu_number
from vgpu_kubectl.model.objects.plugin_resources import implicit_claim
from vgpu_kubectl.model.pod_parts import allocation_results, claim_names
from vgpu_state import driver

Place = tuple[str, int | None]
"""A node, and the number of a GPU."""

REFERENCE = "name the claim in resources.claims of a container, or remove it from the pod"
REPLACE_GPU = "delete the pod so that its replacement gets another GPU: docs/operate/gpu-health.md"
_LOST = f"{driver.NAME}/gpu-lost"


def explain_unusable(pod: Object, claims: Iterable[Object], lost: set[Place]) -> Iterator[str]:
    """A message for each of the pod's claims that holds a GPU which its containers cannot use."""
    users = containers_by_claim(pod)
    for claim in claims:
        name, places = claim["metadata"].get("name", ""), places_of(claim)
        if places and not users.get(name) and not target_of_claim(claim):
            yield f"its ResourceClaim {name} holds a GPU, but no container references it; {REFERENCE}"
        for node, number in sorted(places & lost):
            yield f"GPU {number} of its ResourceClaim {name} is lost on {node}; {REPLACE_GPU}"


def containers_by_claim(pod: Object) -> dict[str, list[str]]:
    """The containers that reference each of the pod's claims, by the claim's name."""
    containers = [*(pod["spec"].get("initContainers") or ()), *(pod["spec"].get("containers") or ())]
    entries = [(one["name"], entry["name"]) for one in containers for entry in (one.get("resources") or {}).get("claims") or ()]
    names = claim_names(pod)
    found = {claim: [one for one, entry in entries if names.get(entry) == claim] for claim in names.values() if claim}
    if implicit := implicit_claim(pod):
        found[implicit["resourceClaimName"]] = [one["containerName"] for one in implicit.get("requestMappings") or ()]
    return found


def running_containers(pod: Object) -> list[str]:
    status = pod.get("status") or {}
    statuses = (*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ()))
    return [one["name"] for one in statuses if "running" in (one.get("state") or {})]


def is_finished(pod: Object) -> bool:
    return (pod.get("status") or {}).get("phase") in ("Succeeded", "Failed")


def places_of(claim: Object) -> set[Place]:
    """The GPUs that are allocated to the claim."""
    results = (one for one in allocation_results(claim) if one["device"] not in driver.NOT_GPUS)
    return {(one["pool"], gpu_number(one["device"])) for one in results}


def lost_gpus(slices: Iterable[Object]) -> set[Place]:
    return {
        (one["spec"].get("nodeName", ""), gpu_number(device["name"]))
        for one in slices
        for device in one["spec"].get("devices") or ()
        if any(taint["key"] == _LOST for taint in device.get("taints") or ())
    }
