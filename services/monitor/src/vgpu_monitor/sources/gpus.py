"""Reads what the GPUs and the processes on them use, and which containers these processes are in."""

from __future__ import annotations

from collections.abc import Mapping

from vgpu_daemon.kernel.cgroup import ContainerCgroup
from vgpu_daemon.kernel.procfs import Procfs
from vgpu_gpus.nvml.use import UseReader
from vgpu_gpus.setup.file import StatusFile
from vgpu_monitor.policy.facts import GpuFacts
from vgpu_state.ids import RuntimeId


class GpusInUse:
    """NVML for the GPUs, and the host's /proc for the containers."""

    def __init__(self, reader: UseReader, procfs: Procfs) -> None:
        self._reader = reader
        self._procfs = procfs
        self._container_by_pid: Mapping[int, RuntimeId] = {}

    def look(self) -> GpuFacts:
        """The GPUs now. May block for ever.

        Raises:
            NotReady: there is no driver, or no GPU answers.
        """
        gpus = self._reader.look()
        pids = {process.pid for gpu in gpus for process in gpu.processes or ()}
        pids |= {process.pid for gpu in gpus for mig in gpu.migs for process in mig.processes or ()}
        departed = {process.pid for gpu in gpus for process in gpu.departed}
        # /proc no longer has a process that exited, but the last poll may have seen it.
        remembered = {pid: container for pid, container in self._container_by_pid.items() if pid in departed}
        self._container_by_pid = {**remembered, **self._containers(pids | departed)}
        return GpuFacts(gpus=gpus, container_by_pid=self._container_by_pid)

    def _containers(self, pids: set[int]) -> Mapping[int, RuntimeId]:
        # By cgroup also for containers with a PID list. That list has PIDs of the container's own namespace too, and another
        # process of the node may have the same.
        found = {pid: self._procfs.locate(pid) for pid in pids}
        return {
            pid: place.container_id
            for pid, place in found.items()
            if isinstance(place, ContainerCgroup) and place.container_id is not None
        }


def stuck_instances(setup: StatusFile) -> Mapping[str, int]:
    """By the UUID of each GPU in MIG mode, how many instances gpu-setup failed to destroy."""
    status = setup.last()
    return {gpu.uuid: gpu.stuck_instances for gpu in (status.gpus if status else ())}
