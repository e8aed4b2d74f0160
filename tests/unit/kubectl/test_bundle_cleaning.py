"""What a support bundle keeps of a user's pod."""

from vgpu_kubectl.commands.bundle.cleaning import clean_pod
from vgpu_testkit.kubectl.documents import (
    Object,
)


def pod(**private: str) -> Object:
    """A pod with everything that a diagnosis needs, and the private fields at every level."""
    containers = [{"name": "main", "image": "train:1", **private}]
    state = {"terminated": {"reason": "Error", "exitCode": 1, **private}}
    about = {"name": "main", "ready": False, "restartCount": 2, "image": "train:1", "containerID": "containerd://1"}
    statuses = [{**about, "allocatedResourcesStatus": [], "state": state, "lastState": state, **private}]
    status = {"phase": "Running", "conditions": [], "resourceClaimStatuses": [], "startTime": "2026-01-01T00:00:00Z"}
    return {
        "metadata": {"name": "train", **private},
        "spec": {"nodeName": "node-a", "initContainers": containers, "containers": containers, **private},
        "status": {**status, "initContainerStatuses": statuses, "containerStatuses": statuses, **private},
    }


def test_container_states_are_kept_without_free_text() -> None:
    assert clean_pod(pod(message="password", env="password", annotations="password")) == pod()
