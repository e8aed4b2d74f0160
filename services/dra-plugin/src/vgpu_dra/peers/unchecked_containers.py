"""Stops a container that has got GPUs without a request, because it started while nri-plugin was not connected.

The runtime cannot be made to wait for nri-plugin without a change of its configuration, and a running container cannot lose a
device. So the container is killed, and nri-plugin checks the instance with which kubelet replaces it.
"""

import os
import signal
from enum import Enum, auto

from vgpu_daemon.kernel import boottime, syscalls
from vgpu_daemon.kernel.procfs import ProcessIdentity, Procfs
from vgpu_dra.partitions.claim_users import DriverMounts, find_driver
from vgpu_dra.peers.installation import Installation
from vgpu_state.ids import RuntimeId

# An older container has done work that a restart would lose. After a reboot, kubelet's backoff can delay our pods by 5 minutes.
MAX_AGE_S = 600.0


class Outcome(Enum):
    """What became of a container. From `HAS_GPUS` on, it still has its GPUs."""

    GONE = auto()
    WITHOUT_GPUS = auto()
    UNKNOWN = auto()
    STOPPED = auto()
    HAS_GPUS = auto()
    PREDATES_DRIVER = auto()
    TOO_OLD = auto()
    NOT_PERMITTED = auto()


class UncheckedContainers:
    """The containers of this node. All methods block."""

    def __init__(self, procfs: Procfs, installation: Installation) -> None:
        self._procfs = procfs
        self._installation = installation

    def inspect(self, runtime_id: RuntimeId) -> Outcome:
        """Returns whether the container has GPUs. Only NVIDIA's runtime acts on the variable, and it mounts the driver too."""
        found = {find_driver(self._procfs, pid) for pid in self._procfs.cgroup_pids("", runtime_id)}
        if DriverMounts.PRESENT in found:
            return Outcome.HAS_GPUS
        if DriverMounts.TOO_MANY in found:
            return Outcome.UNKNOWN
        return Outcome.WITHOUT_GPUS if DriverMounts.ABSENT in found else Outcome.GONE

    def stop_if_new(self, runtime_id: RuntimeId) -> Outcome:
        """Kills the container if it has GPUs, and has started recently and after the installation."""
        if (outcome := self.inspect(runtime_id)) is not Outcome.HAS_GPUS:
            return outcome
        processes = filter(None, map(self._procfs.identify, self._procfs.cgroup_pids("", runtime_id)))
        first = min(processes, key=lambda process: process.started_ticks, default=None)
        if first is None:
            return Outcome.GONE
        started_s = first.started_ticks / os.sysconf("SC_CLK_TCK")
        if started_s < self._installation.since_s:
            return Outcome.PREDATES_DRIVER
        return Outcome.TOO_OLD if boottime.boottime_s() - started_s > MAX_AGE_S else self._kill(first)

    def _kill(self, process: ProcessIdentity) -> Outcome:
        """Kills a container's first process, after which the runtime kills the others. Another user's needs CAP_KILL."""
        try:
            with open(syscalls.pidfd_open(process.pid), "rb", buffering=0) as pidfd:
                if not self._procfs.is_running(process):  # its PID may have been reused
                    return Outcome.GONE
                syscalls.pidfd_send_signal(pidfd.fileno(), signal.SIGKILL)
        except ProcessLookupError:
            return Outcome.GONE
        except OSError:
            return Outcome.NOT_PERMITTED
        return Outcome.STOPPED
