"""The cgroup trees of this machine, and the removal of a cgroup with its processes.

Cgroup v1 has one tree for each controller. Knows no pods.
"""

import contextlib
import glob
import os
import signal
import time
from collections.abc import Iterable
from pathlib import Path

from vgpu_daemon.kernel.procfs import has_only_cgroup_v2

_ROOT = Path("/sys/fs/cgroup")
_POLL_S = 0.02


def is_v2() -> bool:
    """Returns whether the machine has cgroup v2 alone, and neither v1 nor hybrid cgroups."""
    return has_only_cgroup_v2(_ROOT)


def roots() -> list[Path]:
    """The root of each cgroup tree: one with cgroup v2, one per controller with v1 or hybrid."""
    if is_v2():
        return [_ROOT]
    return [child for child in _ROOT.iterdir() if child.is_dir() and not child.is_symlink()]


def find(pattern: str) -> list[Path]:
    """The paths that match a glob pattern, below the root of any tree. `Path.glob` fails if a cgroup is removed meanwhile."""
    return [root / found for root in roots() for found in glob.iglob(pattern, root_dir=root, recursive=True)]


def read_pids(file: Path) -> list[int]:
    """Reads a `cgroup.procs`, without PID 0: that is a process outside our PID namespace, but to `kill` our own group."""
    return [pid for pid in map(int, file.read_text().split()) if pid != 0]


def processes(cgroup: str) -> list[int]:
    """Returns the PIDs of a cgroup in ascending order, from the first tree that has it."""
    return sorted(read_pids(find(f"{cgroup.lstrip('/')}/cgroup.procs")[0]))


def remove(cgroups: Iterable[Path], *, within_s: float) -> None:
    """Ends every process in these cgroups and removes them with what is below; bears repetition.

    Raises:
        TimeoutError: a process did not end.
    """
    deadline = time.monotonic() + within_s
    for cgroup in cgroups:
        while cgroup.exists():
            _end_processes(cgroup)
            _remove_tree(cgroup)
            if cgroup.exists():
                if time.monotonic() > deadline:
                    raise TimeoutError(f"{cgroup} still holds processes after {within_s} s")
                time.sleep(_POLL_S)


def _end_processes(cgroup: Path) -> None:
    for folder, _, _ in os.walk(cgroup):
        with contextlib.suppress(OSError):
            for pid in read_pids(Path(folder, "cgroup.procs")):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)


def _remove_tree(cgroup: Path) -> None:
    for folder, _, _ in os.walk(cgroup, topdown=False):
        # Busy until the kernel has buried the last process; the caller looks again.
        with contextlib.suppress(OSError):
            os.rmdir(folder)
