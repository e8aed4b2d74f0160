"""The cgroup in which the kubelet of one test cluster keeps its pods: its path in every hierarchy, and its removal."""

import os
import signal
from contextlib import suppress

from vgpu_simulator.host import cgroup_trees

_EMPTY_WITHIN_S = 10.0
# On cgroup v2, kubelet exits unless its cgroup has each of these that the machine has. systemd enables only those that it uses.
# Source: pkg/kubelet/cm/cgroup_v2_manager_linux.go, Validate.
_CONTROLLERS = ("cpu", "cpuset", "hugetlb", "memory", "pids")


def make(name: str) -> None:
    """Makes the cgroup at the top of each hierarchy; bears repetition."""
    for root in cgroup_trees.roots():
        cgroup = root / name
        cgroup.mkdir(exist_ok=True)
        if cgroup_trees.is_v2():
            available = (root / "cgroup.controllers").read_text().split()
            (root / "cgroup.subtree_control").write_text(" ".join(f"+{kind}" for kind in available if kind in _CONTROLLERS))
        # cpuset of cgroup v1 lets nothing in until it has both, and gives them to no child by itself.
        for setting in ("cpuset.cpus", "cpuset.mems"):
            if (cgroup / setting).exists() and (root / setting).exists() and not (cgroup / setting).read_text().strip():
                (cgroup / setting).write_text((root / setting).read_text())


def remove(name: str) -> None:
    """Ends every process in the cgroup and removes it from each hierarchy; bears repetition.

    Raises:
        TimeoutError: a process did not end.
    """
    cgroup_trees.remove([root / name for root in cgroup_trees.roots()], within_s=_EMPTY_WITHIN_S)


def container_processes(name: str, container_id: str) -> list[int]:
    """The host PIDs of a container below the cgroup, by the first hierarchy that has it. Empty once it has exited."""
    patterns = [
        f"{name}/kubepods/{qos}pod*/{prefix}{container_id}/cgroup.procs"
        for qos in ("besteffort/", "burstable/", "")
        for prefix in ("", "crio-")
    ]
    with suppress(OSError, StopIteration):
        file = next(found for pattern in patterns for found in cgroup_trees.find(pattern))
        return cgroup_trees.read_pids(file)
    return []


def kill_container(name: str, container_id: str) -> None:
    """Sends SIGKILL to the processes of a container below the cgroup."""
    for pid in container_processes(name, container_id):
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def exists(name: str) -> bool:
    """Whether any hierarchy has the cgroup."""
    return any((root / name).exists() for root in cgroup_trees.roots())
