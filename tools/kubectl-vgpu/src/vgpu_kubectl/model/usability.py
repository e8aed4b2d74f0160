"""Checks whether a pod's containers can use the GPUs of an allocated claim. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kubectl.model.documents import gpu_number
from vgpu_kubectl.model.pod_parts import allocation_results
from vgpu_state import driver

GpuLocation = tuple[str, int | None]
"""A node, and the number of a GPU."""

REFERENCE = "name the claim in resources.claims of a container, or remove it from the pod"
REPLACE_GPU = "delete the pod so that its replacement gets another GPU: docs/operate/gpu-health.md"
_LOST = f"{driver.NAME}/gpu-lost"


def explain_unusable(pod: Document, claims: Iterable[Document], lost: set[GpuLocation]) -> Iterator[str]:
    """Yields a message for each of the pod's claims that holds a GPU which its containers cannot use."""
    users = containers_by_claim(pod)
    for claim in claims:
        name, places = claim["metadata"].get("name", ""), allocated_gpus(claim)
        if places and not users.get(name) and not target_of_claim(claim):
            yield f"its ResourceClaim {name} holds a GPU, but no container references it; {REFERENCE}"
        for node, number in sorted(places & lost):
            yield f"GPU {number} of its ResourceClaim {name} is lost on {node}; {REPLACE_GPU}"


def containers_by_claim(pod: Document) -> dict[str, list[str]]:
    """Returns the containers that reference each of the pod's claims, by the claim's name."""
    users: dict[str, list[str]] = {claim: [] for claim in fields.all_claim_names(pod)}
    for container in fields.containers(pod) if users else ():
        for claim, _ in fields.claim_references(pod, container):
            if claim:
                users[claim].append(container["name"])
    return users


def running_containers(pod: Document) -> list[str]:
    statuses = fields.container_statuses(pod)
    return [container["name"] for container in statuses if "running" in (container.get("state") or {})]


def allocated_gpus(claim: Document) -> set[GpuLocation]:
    """Returns the GPUs that are allocated to the claim."""
    results = (result for result in allocation_results(claim) if result["device"] not in driver.NOT_GPUS)
    return {(result["pool"], gpu_number(result["device"])) for result in results}


def lost_gpus(slices: Iterable[Document]) -> set[GpuLocation]:
    return {
        (resource_slice["spec"].get("nodeName", ""), gpu_number(device["name"]))
        for resource_slice in slices
        for device in resource_slice["spec"].get("devices") or ()
        if any(taint["key"] == _LOST for taint in device.get("taints") or ())
    }
