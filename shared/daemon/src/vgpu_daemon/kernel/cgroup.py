"""Finds the pod and container of a process from the text of /proc/<pid>/cgroup. Does not read files.

Knows cgroup v1, v2 and hybrid nodes, kubelet's cgroupfs and systemd drivers, and the relative paths (`/../../pod…`) that the
kernel shows inside a cgroup namespace.
"""

import re
from dataclasses import dataclass

from vgpu_state.ids import PodUid, RuntimeId

_POD = re.compile(r"(?:.*-)?pod([0-9a-f]{8}[-_](?:[0-9a-f]{4}[-_]){3}[0-9a-f]{12})(?:\.slice)?\Z")
# If containerd uses systemd and kubelet uses cgroupfs, slice, prefix and id are in one component.
_JOINED = re.compile(r"(?:.*-)?pod([0-9a-f]{8}_(?:[0-9a-f]{4}_){3}[0-9a-f]{12})\.slice:[\w.-]*:([0-9a-f]{64})\Z")
# CRI-O can put conmon, the monitor of a container, into a cgroup with the container's ID, beside the container's own.
_CONTAINER = re.compile(r"(?!crio-conmon)(?:[a-z]+(?:-[a-z]+)*-)?([0-9a-f]{64})(?:\.scope)?\Z")
# Below this component, users can make cgroups with any name, so it is never part of a pod.
_USERS = "user.slice"
# The component above a pod's: a level of kubelet's own, or `..` or nothing when our cgroup namespace hides it.
_ABOVE_POD = re.compile(r"(?:(?:[\w.-]*-)?kubepods(?:-burstable|-besteffort)?(?:\.slice)?|burstable|besteffort|\.\.|)\Z")


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerCgroup:
    """The cgroup of a process in a pod. `container_id` is None when the process is in the pod's cgroup, but in no container's."""

    pod_uid: PodUid
    container_id: RuntimeId | None
    path: str


@dataclass(frozen=True, slots=True)
class AmbiguousCgroup:
    """The result when the cgroup v1 hierarchies place a process in different containers, so its container is unknown."""

    paths: tuple[str, ...]


def hierarchy_paths(text: str) -> tuple[str, ...]:
    """The path of each line `<id>:<controllers>:<path>`; a path may contain colons."""
    # Not splitlines(): a name may contain any line separator except the line feed, and a container could forge lines with those.
    return tuple(line.split(":", 2)[2] for line in text.split("\n") if line.count(":") >= 2)


def locate(text: str) -> ContainerCgroup | AmbiguousCgroup | None:
    """The container of the process whose /proc/<pid>/cgroup is `text`. None when it is in no pod."""
    cgroups = [located for path in hierarchy_paths(text) if (located := locate_path(path)) is not None]
    if not cgroups:
        return None
    with_container = [located for located in cgroups if located.container_id is not None] or cgroups
    identities = {(located.pod_uid, located.container_id) for located in with_container}
    if len(identities) > 1 or len({located.pod_uid for located in cgroups}) > 1:
        return AmbiguousCgroup(tuple(located.path for located in cgroups))
    return with_container[0]


def locate_path(path: str) -> ContainerCgroup | None:
    """The pod and container that a cgroup path is in. None when it is in no pod.

    The outermost pod component counts: a container may make cgroups below its own, with any name. The returned path ends at the
    container's component, or at the pod's if there is no container.
    """
    parts = path.split("/")
    for i, part in enumerate(parts):
        if part == _USERS:
            return None
        if joined := _JOINED.match(part):
            return _place(joined.group(1), joined.group(2), parts[: i + 1])
        pod = _POD.match(part)
        if pod is None or _ABOVE_POD.match(parts[i - 1] if i else "") is None:
            continue
        below = _CONTAINER.match(parts[i + 1]) if i + 1 < len(parts) else None
        return _place(pod.group(1), below and below.group(1), parts[: i + 2 if below else i + 1])
    return None


def _place(pod: str, container: str | None, parts: list[str]) -> ContainerCgroup:
    return ContainerCgroup(
        pod_uid=PodUid(pod.replace("_", "-")),
        container_id=RuntimeId(container) if container else None,
        path="/".join(parts),
    )
