"""The cgroup paths of pods, as kubelet's cgroupfs driver lays them out, and the removal of these cgroups.

Knows no container runtime.
"""

import contextlib

from vgpu_simulator.host import cgroup_trees
from vgpu_simulator.polling import PATIENCE_S

_PARENTS = ("kubepods/besteffort", "kubepods")


def parent_of(pod_uid: str) -> str:
    """The cgroup parent that kubelet gives the runtime for a BestEffort pod."""
    return f"/kubepods/besteffort/pod{pod_uid}"


def keep_parents(keeper: str) -> None:
    """Keeps the cgroups in which pods are, until `release_parents`; bears repetition.

    Otherwise, two container runtimes on one machine disturb each other: one removes its last pod while the other makes its first.
    """
    for root in cgroup_trees.roots():
        while not (root / _PARENTS[0] / keeper).is_dir():
            # Another keeper can remove the parents between the steps.
            with contextlib.suppress(FileNotFoundError):
                (root / _PARENTS[0] / keeper).mkdir(parents=True, exist_ok=True)


def release_parents(keeper: str) -> None:
    """Removes the cgroups in which pods are, unless there is a pod or another keeper; bears repetition."""
    for root in cgroup_trees.roots():
        for folder in (f"{_PARENTS[0]}/{keeper}", *_PARENTS):
            with contextlib.suppress(OSError):
                (root / folder).rmdir()


def remove(pod_uid: str) -> None:
    """Ends every process in the pod's cgroup and removes the cgroup in every hierarchy; bears repetition.

    Raises:
        TimeoutError: a process did not end.
    """
    cgroup_trees.remove([root / parent_of(pod_uid).lstrip("/") for root in cgroup_trees.roots()], within_s=PATIENCE_S)
