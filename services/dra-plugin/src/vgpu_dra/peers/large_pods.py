"""Finds the pods that prevent nri-plugin from connecting, because they are too large for the runtime's NRI messages.

containerd 2 sends the list of its containers to each plugin that connects, in messages of at most 4 MiB. It does not split a
message with eight or fewer pods and containers. If such a message is too large, containerd closes the connection, or crashes.
containerd 1.7 sends one message of at most 16 MiB, and stops responding if the list is larger.

Source: containerd/nri, recalcObjsPerSyncMsg in pkg/adaptation/plugin.go (0.7 to 0.12), and pkg/net/multiplex/mux.go (0.6).
"""

from collections import Counter
from collections.abc import Iterable

from vgpu_daemon.kernel.procfs import Procfs
from vgpu_state.ids import PodUid

_MESSAGE_BYTES = 4 << 20
_MAX_UNSPLIT_OBJECTS = 8
# What is measured here is a little less than what containerd sends: labels and annotations are missing.
_SUSPECT_BYTES = _MESSAGE_BYTES * 9 // 10


class LargePods:
    """Estimates the size of the node's containers from /proc, using only the files that every user may read."""

    def __init__(self, procfs: Procfs) -> None:
        self._procfs = procfs

    def find(self) -> tuple[PodUid, ...]:
        """Returns the pods with oversized containers, largest first. It reads a file of every process, so it is slow."""
        return plan_suspects((pod, self._size_bytes(pid)) for pod, pid in self._procfs.first_processes())

    def _size_bytes(self, pid: int) -> int:
        """Estimates the size of containerd's description of the container whose first process is `pid`."""
        return self._procfs.stack_bytes(pid) + len(self._procfs.mountinfo(pid, at_most_bytes=_MESSAGE_BYTES))


def plan_suspects(containers: Iterable[tuple[PodUid, int]]) -> tuple[PodUid, ...]:
    """The pods whose containers can fill a message: those among the largest containers that have an eighth of a message or more.

    `containers` are the pod and the size in bytes of each container.
    """
    largest = sorted(containers, key=lambda container: container[1], reverse=True)[:_MAX_UNSPLIT_OBJECTS]
    if sum(size for _, size in largest) < _SUSPECT_BYTES:
        return ()
    by_pod: Counter[PodUid] = Counter()
    for pod, size in largest:
        if size >= _SUSPECT_BYTES // _MAX_UNSPLIT_OBJECTS:
            by_pod[pod] += size
    return tuple(pod for pod, _ in by_pod.most_common())
