"""Distinguishes the driver's pods, DaemonSets and Deployments from others in the same namespace. Pure."""

from dataclasses import dataclass

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.markup import markup

SELECTOR = "app.kubernetes.io/part-of=vgpu-manager"
PLUGINS = frozenset({"dra-plugin", "device-plugin"})  # without one of these containers, a node publishes no GPUs
# The remedy for a missing object.
LABEL = "manager.nvidia.com/vgpu"  # selects the GPU nodes, unless a site has replaced it
OPEN_PORTS = markup("allow TCP 9401-9406 from the control plane to the GPU nodes: docs/use/doctor.md#ports")
_NAMES = ("vgpu-manager", "vgpu-device-plugin", "vgpu-library", "vgpu-mps", "vgpu-gpu-setup")


@dataclass(frozen=True, slots=True, kw_only=True)
class Installation:
    """The driver's pods that have not terminated, and its DaemonSets. `daemon_sets` is None if the user cannot list them.

    `namespace_pods` has all pods of the namespace, if they were read.
    """

    namespace: str
    pods: tuple[Document, ...]
    daemon_sets: tuple[Document, ...] | None
    namespace_pods: tuple[Document, ...] | None = None

    @property
    def services(self) -> set[str]:
        """The names of the containers that run or should run."""
        return {name for workload in (*self.pods, *(self.daemon_sets or ())) for name in services_of(workload)}


def is_ours(workload: Document) -> bool:
    """Returns whether this pod or controller runs a service of the driver. Test pods run to completion, and do not count."""
    pod = _pod_of(workload)
    name = fields.labels(pod).get("app.kubernetes.io/name")
    return name in _NAMES and pod["spec"].get("restartPolicy", "Always") == "Always"


def matches_selector(workload: Document) -> bool:
    """Returns whether the object itself has the label `SELECTOR`."""
    key, _, value = SELECTOR.partition("=")
    return bool(fields.labels(workload).get(key) == value)


def services_of(workload: Document) -> set[str]:
    """Returns the container names of a pod or controller, such as "dra-plugin"."""
    return {container["name"] for container in _pod_of(workload)["spec"]["containers"]}


def option_of(workload: Document, flag: str, variable: str) -> str:
    """Returns the value that a pod or controller gives to an option, as FLAG=VALUE or else in its environment. Empty if none."""
    for container in workload["spec"].get("template", workload)["spec"]["containers"]:
        words = (*(container.get("command") or ()), *(container.get("args") or ()))
        values = [word.partition("=")[2] for word in reversed(words) if word.startswith(f"{flag}=")]
        values += [entry.get("value", "") for entry in reversed(container.get("env") or ()) if entry["name"] == variable]
        if values:
            return str(values[0])
    return ""


def _pod_of(workload: Document) -> Document:
    pod: Document = workload["spec"].get("template", workload)
    return pod
