"""Whether the pods of a PodGroup are scheduled and preempted one by one, like pods without a group. Pure.

Source: k8s.io/api, scheduling/v1beta1 (Kubernetes 1.37) and scheduling/v1alpha2 (1.36).
"""

from dataclasses import dataclass

from vgpu_kube import fields
from vgpu_kube.documents import Document


@dataclass(frozen=True, slots=True, kw_only=True)
class Group:
    """A PodGroup. `dependency` says why its pods are not scheduled one by one, such as "is a gang", or is empty."""

    dependency: str
    is_all_or_nothing: bool

    @property
    def is_ordinary(self) -> bool:
        """Whether each of its pods is scheduled like a pod without a group."""
        return not self.dependency


UNREADABLE = Group(dependency="cannot be read", is_all_or_nothing=True)
"""What to assume of a group that a pod names, but that is not among the listed ones."""


def group_name(pod: Document) -> str:
    """Returns the name of the pod's PodGroup, or "". Kubernetes 1.35 has a `workloadRef` instead, which names no PodGroup."""
    spec = pod["spec"]
    if reference := spec.get("workloadRef"):
        return f"{reference.get('name')}/{reference.get('podGroup')}"
    return str(fields.mapping(spec, "schedulingGroup").get("podGroupName") or "")


def read_group(group: Document) -> Group:
    """Reads a PodGroup. A parent group can require that its children are preempted together, so a child counts as doing so."""
    spec = group["spec"]
    mode = spec.get("disruptionMode") or "Pod"
    is_single = mode == "Pod" if isinstance(mode, str) else "single" in mode
    return Group(dependency=_dependency(spec), is_all_or_nothing=not is_single or bool(spec.get("parentCompositePodGroupName")))


def _dependency(spec: Document) -> str:
    if "basic" not in fields.mapping(spec, "schedulingPolicy"):
        return "is a gang"
    if any(fields.mapping(spec, "schedulingConstraints").values()):
        return "has scheduling constraints"
    if spec.get("resourceClaims"):
        return "has shared claims"
    return "has a parent group" if spec.get("parentCompositePodGroupName") else ""
