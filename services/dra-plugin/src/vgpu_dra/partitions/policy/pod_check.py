"""Checks the containers of an eager claim at Prepare, using their pod's spec. Pure.

Without NRI, dra-plugin cannot inspect a container before it starts. The spec does not show symlinks, or what the image adds.
"""

from collections.abc import Iterable

from vgpu_dra.settings import NodeSettings
from vgpu_kube.pods import container_rules
from vgpu_kube.pods.claims import ConsumerPod


def check_pods(pods: Iterable[ConsumerPod], *, settings: NodeSettings) -> None:
    """Checks that no container that uses the claim has a mount or privilege with which it could exceed its limits.

    Raises:
        PreconditionFailed: one has. The message names the container, what was found and what to change.
    """
    for pod in pods:
        for container in pod.containers:
            for fault in container_rules.faults(f"container {container.name} of pod {pod.pod}", container, settings):
                raise fault
