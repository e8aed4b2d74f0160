"""Tells the driver's pods, DaemonSets and Deployments from others in the same namespace. Pure."""

from __future__ import annotations

from vgpu_kubectl.transport.text import Object

SELECTOR = "app.kubernetes.io/part-of=vgpu-manager"
_NAMES = ("vgpu-manager", "vgpu-device-plugin", "vgpu-library", "vgpu-mps")


def is_ours(workload: Object) -> bool:
    """Whether this pod or controller runs a service of the driver. Test pods run to completion, and do not count."""
    pod = _pod_of(workload)
    name = (pod["metadata"].get("labels") or {}).get("app.kubernetes.io/name")
    return name in _NAMES and pod["spec"].get("restartPolicy", "Always") == "Always"


def services_of(workload: Object) -> set[str]:
    """The container names of a pod or controller, such as "dra-plugin"."""
    return {container["name"] for container in _pod_of(workload)["spec"]["containers"]}


def _pod_of(workload: Object) -> Object:
    pod: Object = workload["spec"].get("template", workload)
    return pod
