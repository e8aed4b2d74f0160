"""Detects what the GPU driver reports to a container about its GPU processes. The enforcement library counts memory by that.

It depends on the kernel modules. The closed ones give the PIDs of the host, and so did the open ones before 535.113.01. Since
then the open ones give the PIDs of the container's own namespace. They report the memory of these processes only since 565.57.01.
Before 570.148.08 and 575.57.08, they give the ID of the thread that opened the driver, which may have exited.

Source: NVIDIA/open-gpu-kernel-modules, src/nvidia/src/kernel/gpu/gpu_rmapi.c and `os_get_pid_info` in each release. No closed
release has its source. Their host PIDs are known for 550 and 555. vgpu-manager's docs/library_cgroup_ownership_boundaries.md says
that this ends with CUDA 13's drivers. That is unconfirmed, so the hardware check records which PIDs it sees.
"""

from enum import Enum
from pathlib import Path

OPEN_MODULES_ADVICE = "install the open kernel modules of driver 570.148.08, 575.57.08, 580 or a later release of these branches"
DRIVER_ADVICE = f"{OPEN_MODULES_ADVICE}, or the proprietary ones"

_OWN_PIDS_SINCE = (535, 113)
_MEMORY_SINCE = (565, 57)
_THREAD_ID_RANGES = ((_MEMORY_SINCE, (570, 148)), ((575, 0), (575, 57)))  # each without its end


class ProcessView(Enum):
    """By which PIDs a container sees its processes on a GPU, and whether it sees their memory."""

    HOST_PIDS = "host PIDs"
    HIDDEN_PIDS = "PIDs of the machine, which the node cannot see"  # only `node_pids` finds this
    OWN_PIDS = "PIDs of the container"
    NO_MEMORY = "PIDs of the container, without their memory"
    THREAD_IDS = "thread IDs of the container"


def read_view(sys_root: Path) -> ProcessView:
    """Returns the view that the loaded kernel module gives. OWN_PIDS if there is no such module, or its version is unknown."""
    module = sys_root / "module/nvidia"
    # Not /proc/driver/nvidia/version: NVIDIA's container runtime gives a container a copy of that, which becomes stale.
    try:
        is_closed = "P" in (module / "taint").read_text()  # the kernel's letter for a module with a proprietary licence
        release = tuple(int(part) for part in (module / "version").read_text().split(".")[:2])
    except OSError, ValueError:
        return ProcessView.OWN_PIDS
    if is_closed or release < _OWN_PIDS_SINCE:
        return ProcessView.HOST_PIDS
    if any(first <= release < fixed for first, fixed in _THREAD_ID_RANGES):
        return ProcessView.THREAD_IDS
    return ProcessView.NO_MEMORY if release < _MEMORY_SINCE else ProcessView.OWN_PIDS
