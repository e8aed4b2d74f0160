"""Detects whether the node can see the PIDs that the GPU driver reports.

Talos with workload isolation, LXC, kind and k3d run a whole node in a nested PID namespace. `hostPID` gives a pod that namespace,
not the machine's. If the driver reports the machine's PIDs there, no process is ever counted against its share.
"""

from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from vgpu_gpus.process_view import ProcessView, read_view
from vgpu_gpus.readings import GpuSnapshot

MACHINE_PID_NAMESPACE = "pid:[4026531836]"  # PROC_PID_INIT_INO; source: Linux, include/linux/proc_ns.h

_CUDA_THREAD = "cuda-EvtHandlr"  # libcuda starts it with a context. Any user may read the names of a process's threads.


def is_in_nested_namespace() -> bool:
    """Whether this process is in another PID namespace than the machine's. False if the kernel does not say."""
    try:
        return str(Path("/proc/self/ns/pid").readlink()) != MACHINE_PID_NAMESPACE
    except OSError:
        return False


class NodePids:
    """Corrects the process view of each poll for a node that `is_nested`. The caller must be in the node's PID namespace.

    That a kernel module reports the machine's PIDs is an assumption, so evidence overrides it. If a reported PID is a CUDA
    process of this node, the driver translates PIDs. That holds until the driver changes, or reports only PIDs that do not exist.
    """

    def __init__(self, *, driver_root: Path, proc_root: Path, is_nested: bool) -> None:
        self._driver_sys = driver_root / "sys"
        self._proc_root = proc_root
        self._is_nested = is_nested
        self._translating_driver: str | None = None
        self._missing: frozenset[int] = frozenset()

    def correct(self, snapshot: GpuSnapshot) -> GpuSnapshot:
        """Returns the snapshot with the view that this node's containers have."""
        inventory = snapshot.inventory
        # A simulated driver has a /sys of its own. On kind, the machine's real kernel module says nothing about it.
        view = read_view(self._driver_sys) if _exists(self._driver_sys / "module") else inventory.process_view
        if view is ProcessView.HOST_PIDS and self._is_nested:
            self._note_evidence(snapshot.users, inventory.driver_version)
            view = ProcessView.OWN_PIDS if self._translating_driver == inventory.driver_version else ProcessView.HIDDEN_PIDS
        return snapshot if view is inventory.process_view else replace(snapshot, inventory=replace(inventory, process_view=view))

    def _note_evidence(self, pids: frozenset[int], driver_version: str) -> None:
        missing = frozenset(pid for pid in pids if not _exists(self._proc_root / str(pid)))
        if pids and missing == pids and missing & self._missing:  # in one poll alone, the processes may just have exited
            self._translating_driver = None
        elif self._translating_driver != driver_version and any(map(self._is_cuda_process, pids - missing)):
            self._translating_driver = driver_version
        self._missing = missing

    def _is_cuda_process(self, pid: int) -> bool:
        """A PID of the machine can equal that of any process or thread of the node, so its existence proves nothing."""
        process = self._proc_root / str(pid)
        with suppress(OSError):
            if f"\nTgid:\t{pid}\n".encode() in (process / "status").read_bytes():
                return any(name.read_bytes().strip() == _CUDA_THREAD.encode() for name in process.glob("task/*/comm"))
        return False


def _exists(path: Path) -> bool:
    with suppress(OSError):
        return path.exists()
    return False
