"""Asks a new NVML session which GPUs it reaches, in a process of its own.

NVML looks for GPUs only when a session is opened, and a process has only one. To open another for one missing GPU would cost the
events of all others. So a process of its own looks, and the serving session ends only when there is something to gain.
"""

from __future__ import annotations

import ctypes
import subprocess
import sys
from pathlib import Path

import pynvml
import structlog

from vgpu_gpus.nvml import health
from vgpu_gpus.nvml.library import text

_log = structlog.get_logger()


class Search:
    """Looks for GPUs beside the session that serves. Blocks nobody, even if NVML hangs."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[str] | None = None
        self._known: frozenset[str] = frozenset()

    def begin(self, library: Path) -> None:
        """Starts looking for GPUs that the open session does not reach. Does nothing while an earlier search goes on."""
        if self._process is None:
            self._known = frozenset(_reachable())
            command = [sys.executable, "-m", __name__, str(library)]
            try:
                self._process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
            except OSError as exc:
                _log.warning("failed to search for missing GPUs", reason=str(exc))

    def has_found(self) -> bool:
        """Whether the search has ended since the last question, and has reached more GPUs."""
        if self._process is None or self._process.poll() is None:
            return False
        found, _ = self._process.communicate()
        self._process = None
        return not self._known.issuperset(found.split())


def _reachable() -> list[str]:
    """The UUIDs of the GPUs that this process reaches."""
    found = []
    for index in range(pynvml.nvmlDeviceGetCount()):
        try:
            handle = pynvml.nvmlDeviceGetHandleByIndex(index)
            health.read(handle)  # the UUID of a lost GPU may still be known
            health.read_memory(handle)
            found.append(text(pynvml.nvmlDeviceGetUUID(handle)))
        except pynvml.NVMLError:
            continue
    return found


if __name__ == "__main__":
    pynvml.nvmlLib = ctypes.CDLL(sys.argv[1])
    pynvml.nvmlInit()
    sys.stdout.write(" ".join(_reachable()))
