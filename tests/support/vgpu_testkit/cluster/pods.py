"""Pods for tests on a real cluster: each has one container of the base image, which runs a shell script to its end."""

import uuid
from collections.abc import Sequence
from typing import Any

import yaml

from vgpu_simulator.cluster import cgroups
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.containerd import image

PODS = "/api/v1/namespaces/default/pods"


def script_pod(script: str, *, claim: str | None = None) -> Object:
    """A pod with a name of its own; with a claim, its container gets all that the claim was given."""
    container: dict[str, Any] = {"name": "main", "image": image.BASE_IMAGE, "command": ["/bin/sh", "-c", script]}
    spec: dict[str, Any] = {"restartPolicy": "Never", "terminationGracePeriodSeconds": 0, "containers": [container]}
    if claim is not None:
        container["resources"] = {"claims": [{"name": "gpu"}]}
        spec["resourceClaims"] = [{"name": "gpu", "resourceClaimName": claim}]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": f"p-{uuid.uuid4().hex[:8]}"}, "spec": spec}


def container_ids(pod: Object) -> list[str]:
    """The runtime's IDs of the pod's app containers that have been created."""
    statuses = pod["status"].get("containerStatuses", [])
    return [status["containerID"].partition("://")[2] for status in statuses if "containerID" in status]


def assert_no_restarts(cluster: Cluster, pods: Sequence[Object]) -> None:
    """Asserts that no container of these pods has restarted. A failure shows how each ended, and Events such as failed probes."""
    statuses = {
        f"{pod['metadata']['name']}/{status['name']}": status for pod in pods for status in pod["status"]["containerStatuses"]
    }

    def explain() -> str:
        ended = {container: status["lastState"] for container, status in statuses.items() if status["restartCount"]}
        return yaml.safe_dump(ended) + kubectl(cluster, "events", "--all-namespaces", "--types=Warning")

    assert {status["restartCount"] for status in statuses.values()} == {0}, explain()


def delete_pods(cluster: Cluster) -> None:
    """Deletes the pods of the default namespace. Each stays in the API server until kubelet has cleaned up after it."""
    for pod in cluster.api.get(PODS)["items"]:
        cluster.api.delete(f"{PODS}/{pod['metadata']['name']}", grace_s=1)
        # A container's first process ignores SIGTERM, and kubelet waits at least two seconds before it sends SIGKILL.
        for container_id in container_ids(pod):
            cgroups.kill_container(cluster.machine.settings.cgroup, container_id)


def run_pod(cluster: Cluster, pod: Object) -> str:
    """Runs a pod to its end; what it wrote.

    Raises:
        AssertionError: it did not succeed; with the namespace's events.
    """
    api = cluster.api
    name = api.create(PODS, pod)["metadata"]["name"]
    try:
        ended = api.wait_for(f"{PODS}/{name}", lambda found: found["status"].get("phase") in ("Succeeded", "Failed"))
        assert ended["status"]["phase"] == "Succeeded", f"{api.log('default', name)}\n{ended['status']}"
        return api.log("default", name)
    except TimeoutError as error:
        raise AssertionError(f"{error}\n{chr(10).join(api.events('default'))}\n{cluster.log_tail('kubelet')}") from None
    finally:
        api.delete(f"{PODS}/{name}", grace_s=0)
