"""Searches for missing GPUs with a new NVML session in a child process.

NVML enumerates GPUs only when a session is opened, and a process has only one session. Reopening it for one missing GPU would
lose the events of all others. So a child process searches, and the service reopens its session only if the child finds more GPUs.
"""

import ctypes
import subprocess
import sys
from pathlib import Path

import pynvml
import structlog

from vgpu_gpus.nvml import health
from vgpu_gpus.nvml.library import text

_log = structlog.get_logger()


class GpuSearch:
    """A background search for GPUs that the open session does not reach. It never blocks the caller, even if NVML hangs."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[str] | None = None
        self._known: frozenset[str] = frozenset()

    def begin(self, library: Path) -> None:
        """Starts a search. Does nothing while an earlier one is running."""
        if self._process is None:
            self._known = frozenset(_reachable())
            command = [sys.executable, "-m", __name__, str(library)]
            try:
                self._process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
            except OSError as exc:
                _log.warning("failed to search for missing GPUs", reason=str(exc))

    def has_found(self) -> bool:
        """Whether a search has finished since the last call, and has reached more GPUs."""
        if self._process is None or self._process.poll() is None:
            return False
        output, _ = self._process.communicate()
        self._process = None
        return not self._known.issuperset(output.split())


def _reachable() -> list[str]:
    """The UUIDs of the GPUs that this process reaches."""
    uuids = []
    for index in range(pynvml.nvmlDeviceGetCount()):
        try:
            handle = pynvml.nvmlDeviceGetHandleByIndex(index)
            health.read(handle)  # the UUID of a lost GPU may still be known
            health.read_memory(handle)
            uuids.append(text(pynvml.nvmlDeviceGetUUID(handle)))
        except pynvml.NVMLError:
            continue
    return uuids


if __name__ == "__main__":
    pynvml.nvmlLib = ctypes.CDLL(sys.argv[1])
    pynvml.nvmlInit()
    sys.stdout.write(" ".join(_reachable()))
