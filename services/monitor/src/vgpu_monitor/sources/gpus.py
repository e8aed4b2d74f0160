"""Reads what the GPUs and the processes on them use, and which containers these processes are in."""

from collections.abc import Collection, Mapping

from vgpu_daemon.kernel.cgroup import ContainerCgroup
from vgpu_daemon.kernel.procfs import Procfs
from vgpu_gpus.nvml.use import UsageReader
from vgpu_gpus.setup.file import StatusFile
from vgpu_monitor.policy.facts import GpuFacts
from vgpu_state.ids import RuntimeId


class GpuUsageSource:
    """Reads the GPUs from NVML, and the containers of their processes from the host's /proc."""

    def __init__(self, reader: UsageReader, procfs: Procfs) -> None:
        self._reader = reader
        self._procfs = procfs
        self._container_by_pid: Mapping[int, RuntimeId] = {}

    def read(self, skipped: Collection[str] = ()) -> GpuFacts:
        """Returns the current state of the GPUs, and the last one of those in `skipped`. It may block forever.

        Raises:
            NotReady: there is no driver, or no GPU answers.
        """
        gpus = self._reader.poll(skipped)
        pids = {process.pid for gpu in gpus for process in gpu.processes or ()}
        pids |= {process.pid for gpu in gpus for mig in gpu.migs for process in mig.processes or ()}
        departed = {process.pid for gpu in gpus for process in gpu.departed}
        # /proc no longer has a process that exited, but the last poll may have seen it.
        remembered = {pid: container for pid, container in self._container_by_pid.items() if pid in departed}
        self._container_by_pid = {**remembered, **self._containers(pids | departed)}
        return GpuFacts(gpus=gpus, container_by_pid=self._container_by_pid)

    def _containers(self, pids: set[int]) -> Mapping[int, RuntimeId]:
        # The cgroup decides even for containers with a PID list. That list also has PIDs of the container's own namespace, which
        # may equal the host PID of another process.
        places = {pid: self._procfs.locate(pid) for pid in pids}
        return {
            pid: place.container_id
            for pid, place in places.items()
            if isinstance(place, ContainerCgroup) and place.container_id is not None
        }


def stuck_instances(setup: StatusFile) -> Mapping[str, int]:
    """Returns how many instances gpu-setup failed to destroy, by the UUID of each GPU in MIG mode."""
    status = setup.last()
    return {gpu.uuid: gpu.stuck_instances for gpu in (status.gpus if status else ())}
