"""Checks whether a pod's containers can use the GPUs of an allocated claim. Pure."""

from collections.abc import Iterable, Iterator

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.pods.short_form import generated_templates
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.documents import format_taint, gpu_number
from vgpu_kubectl.model.messages.explanation import Explanation
from vgpu_kubectl.model.objects.containers import Symptom, advise_on_broken_gpu, advise_on_driver
from vgpu_kubectl.model.pod_parts import allocation_results
from vgpu_state import driver
from vgpu_state.objects import driver_faults

GpuLocation = tuple[str, int | None]
"""A node, and the number of a GPU."""

REFERENCE = "name the claim in resources.claims of a container, or remove it from the pod"
REPLACE_GPU = Explanation(
    "if a pod's program fails or hangs, delete the pod, which stops all its containers",
    markup("its replacement starts when a healthy GPU has room: docs/operate/gpu-health.md"),
)
_LOST = f"{driver.NAME}/gpu-lost"
_HEALTH_TAINTS = (_LOST, f"{driver.NAME}/xid", f"{driver.NAME}/ecc", f"{driver.NAME}/recovery-action")


def is_generated(pod: Document, claim: Document) -> bool:
    """Returns whether Kubernetes has created the claim for the pod, from a template or for an extended resource."""
    entries = fields.sequence(pod, "spec", "resourceClaims")
    return claim["metadata"].get("name") not in {entry.get("resourceClaimName") for entry in entries}


def name_claim(pod: Document, claim: Document) -> str:
    """Names a claim of the pod as its author knows it. The name of a generated ResourceClaim is in no manifest."""
    name = claim["metadata"].get("name", "")
    if not is_generated(pod, claim):
        return f"its ResourceClaim {name}"
    generated = generated_templates(pod["spec"])
    entry = next((entry for entry, named in fields.claim_names(pod).items() if named == name and entry not in generated), None)
    return f"its claim {entry}" if entry else "its generated claim"


def explain_unusable(pod: Document, claims: Iterable[Document], lost: set[GpuLocation]) -> Iterator[Explanation]:
    """Yields a message for each of the pod's claims that holds a GPU which its containers cannot use."""
    users = containers_by_claim(pod)
    for claim in claims:
        name, places = claim["metadata"].get("name", ""), allocated_gpus(claim)
        if places and not users.get(name) and not target_of_claim(claim):
            yield Explanation(f"{name_claim(pod, claim)} holds a GPU, but no container references it", REFERENCE)
        for node, number in sorted(places & lost):
            yield Explanation(f"{_name_gpu(pod, claim, number)} is lost on {node}", REPLACE_GPU)


def explain_health_taints(pod: Document, claims: Iterable[Document], slices: Iterable[Document]) -> Iterator[Symptom]:
    """Yields a message for each of the pod's devices with a health taint, for a pod whose status lacks their health."""
    taints = {
        (resource_slice["spec"].get("nodeName", ""), device["name"]): blocking
        for resource_slice in slices
        for device in resource_slice["spec"].get("devices") or ()
        if (blocking := list(filter(is_health_taint, device.get("taints") or ())))
    }
    for claim in claims:
        for node, device in sorted(taints.keys() & {(result["pool"], result["device"]) for result in allocation_results(claim)}):
            subject = _name_gpu(pod, claim, gpu_number(device))
            if fault := next(filter(None, map(driver_fault_of, taints[node, device])), None):
                yield Symptom(advise_on_driver(pod, fault).after(f"{subject} is unavailable on {node}: "), fault.message)
            else:
                is_lost = any(taint["key"] == _LOST for taint in taints[node, device])
                state = "lost" if is_lost else f"unhealthy ({', '.join(map(format_taint, taints[node, device]))})"
                yield Symptom(Explanation(f"{subject} is {state} on {node}", advise_on_broken_gpu(pod)))


def driver_fault_of(taint: Document) -> driver_faults.DriverFault | None:
    """Returns the fault of the node's NVIDIA driver that the taint reports."""
    return driver_faults.find_by_value(taint.get("value")) if taint["key"] == _LOST else None


def containers_by_claim(pod: Document) -> dict[str, list[str]]:
    """Returns the containers that reference each of the pod's claims, by the claim's name."""
    users: dict[str, list[str]] = {claim: [] for claim in fields.all_claim_names(pod)}
    if not users:
        return users
    for container in fields.containers(pod):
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
    """Returns the lost GPUs, without those that only a fault of the driver's files makes unavailable."""
    return {
        (resource_slice["spec"].get("nodeName", ""), gpu_number(device["name"]))
        for resource_slice in slices
        for device in resource_slice["spec"].get("devices") or ()
        if any(taint["key"] == _LOST and not driver_fault_of(taint) for taint in device.get("taints") or ())
    }


def is_health_taint(taint: Document) -> bool:
    """Returns whether the taint keeps new claims off an unhealthy device."""
    return taint["key"] in _HEALTH_TAINTS and taint.get("effect") != "None"


def _name_gpu(pod: Document, claim: Document, number: int | None) -> str:
    return f"its GPU {number}" if is_generated(pod, claim) else f"GPU {number} of {name_claim(pod, claim)}"
