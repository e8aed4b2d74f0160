"""Finds the cordon that keeps the webhook down, as after the drain of a cluster's only node."""

from contextlib import suppress

from vgpu_kubectl.installation.reading import read_installation
from vgpu_kubectl.model.installed.workloads import services_of
from vgpu_kubectl.model.messages.explanation import Step
from vgpu_kubectl.model.objects.conditions import find_condition
from vgpu_kubectl.output.lists import listed
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed

_CORDONED = "node(s) were unschedulable"  # Source: kube-scheduler's plugin NodeUnschedulable.


def explain_cordon(api: Api) -> tuple[str, Step] | None:
    """Returns the cause and the remedy if every webhook pod waits for a cordoned node, and the user can see that."""
    with suppress(ApiFailed):
        replicas = [pod for pod in read_installation(api).pods if "webhook" in services_of(pod)]
        if not replicas or not all(_CORDONED in find_condition(pod, "PodScheduled").get("message", "") for pod in replicas):
            return None
        if names := [node["metadata"]["name"] for node in api.list_all("nodes") if node.get("spec", {}).get("unschedulable")]:
            return (
                f"the webhook has no node to run on, because of the cordon on {listed(names)}",
                Step(f"when the maintenance of {names[0]} is finished, uncordon it", (f"kubectl uncordon {names[0]}",)),
            )
    return None
