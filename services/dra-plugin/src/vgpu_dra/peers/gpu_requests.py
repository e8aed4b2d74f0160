"""Reads from a Pod whether a container requests a device plugin's GPU, and whether its pod would survive a kill. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.quantity import parse_exactly
from vgpu_state.claims import PodRef

# A static pod's copy in the API server has a UID of its own. This annotation has the one that the runtime knows.
_MIRROR_OF = "kubernetes.io/config.mirror"


@dataclass(frozen=True, slots=True, kw_only=True)
class DeclaredContainer:
    """A container as its pod declares it. It `is_replaceable` if kubelet restarts it after a kill, and nothing fails for that."""

    gpu_resources: frozenset[str]
    is_replaceable: bool


def is_gpu_resource(name: str) -> bool:
    """Returns whether a device plugin may pass GPUs for this resource. Operators can rename NVIDIA's."""
    return "nvidia" in name or "gpu" in name


def find_container(document: Document, pod: PodRef, name: str) -> DeclaredContainer | None:
    """Returns the container of that name. None if the document has none, or is another pod that has taken the pod's name."""
    if pod.uid not in (fields.mapping(document, "metadata").get("uid"), fields.annotations(document).get(_MIRROR_OF)):
        return None
    for container in fields.containers(document):
        if container["name"] == name:
            requested = _requested_gpus(fields.mapping(container, "resources", "limits"))
            return DeclaredContainer(gpu_resources=requested, is_replaceable=_is_replaceable(document, container))
    if any(container["name"] == name for container in fields.sequence(document, "spec", "ephemeralContainers")):
        return DeclaredContainer(gpu_resources=frozenset(), is_replaceable=False)
    return None


def _requested_gpus(limits: Mapping[str, object]) -> frozenset[str]:
    """Ignores a limit of 0, for which no device is allocated. An extended resource cannot have a request without a limit."""
    return frozenset(name for name, count in limits.items() if is_gpu_resource(name) and parse_exactly(str(count), field=name))


def _is_replaceable(pod: Document, container: Document) -> bool:
    policy = fields.mapping(pod, "spec").get("restartPolicy", "Always")
    if "deletionTimestamp" in pod["metadata"] or container.get("restartPolicyRules"):  # a rule can restart the whole pod
        return False
    if policy == "OnFailure" and fields.controller(pod):  # a Job counts each restart towards its backoffLimit
        return False
    return bool(container.get("restartPolicy", policy) != "Never")
