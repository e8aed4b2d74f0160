"""Detects other jobs on the GPU. A desktop is not a job.

It never compares NVML's PIDs with the probe's, because they may be those of another namespace.

In a container, NVML may hide all other processes. A new job then shows only by its usage between the test programs.
"""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from vgpu_gpus.nvml.use import ProcessQuery, UsageReader
from vgpu_gpus.use import ProcessUsage
from vgpu_hardware_check.machine import Machine
from vgpu_hardware_check.probe_process import Probe
from vgpu_kubectl.commands.selftest.policy.check import mib
from vgpu_state.errors import NotReady

_JOB_BYTES = 64 << 20  # less than a CUDA context
# NVML lists KWin and GNOME's remote desktop as both graphics and compute. Published outputs of nvidia-smi show 6 to 504 MiB.
_COMPOSITOR_BYTES = 640 << 20
_IDLE_BYTES = 256 << 20
_RESERVE_BYTES = 1 << 30  # if NVML does not report the driver's reserve, it counts that as used
_IDLE_PERCENT = 10
# Usage falls some time after a process exits. With ECC, it is also high after the driver starts. Source: nvml.h.
_SETTLE_POLLS, _SETTLE_POLL_S = 20, 0.25
_POLL_S = 1.0


@dataclass(frozen=True, slots=True, kw_only=True)
class _Usage:
    """The GPU's usage. `processes` counts the jobs.

    NVML in a container may omit other containers' processes, but not their memory.
    """

    processes: int
    memory_bytes: int
    compute_percent: int
    has_desktop: bool


class _UsageUnknown(NotReady):
    """The GPU works, but does not report its usage."""


class OtherJobs:
    """Calls `on_found` with a description of the first other job that it finds. That function may raise to stop the check.

    The checks before and after the load raise NotReady if NVML cannot read the GPU. `desktop_bytes` is the memory in use
    when the GPU was last idle, or 0 without a desktop.
    """

    def __init__(self, machine: Machine, on_found: Callable[[str], None]) -> None:
        self._machine, self._on_found = machine, on_found
        self._reader = UsageReader(machine.nvml)
        self._query = ProcessQuery(machine.nvml)
        self._next_poll_s = 0.0
        self._had_surplus = False
        self.has_found = False
        self.desktop_bytes = 0

    def check_before_load(self) -> None:
        """Checks that the GPU is idle. A GPU whose usage is unknown counts as busy."""
        try:
            if usage := self._wait_until_idle():
                self._report_job(f"another job uses the GPU: {usage}")
        except _UsageUnknown as exc:
            self._report_job(f"cannot tell whether another job uses the GPU: {exc}")

    def check_after_load(self) -> None:
        """Checks that the GPU is idle again. Call this when no probe runs."""
        if not self.has_found and (usage := self._wait_until_idle()):
            self._report_job(f"another job started on the GPU during the check: {usage}")

    def poll(self, probe: Probe) -> None:
        """Finds a job by two consecutive polls in which NVML lists more processes than the probe has workers."""
        if time.monotonic() < self._next_poll_s:
            return
        workers = len(probe.pids()) - 1
        try:
            listed = self._read().processes
        except NotReady:
            listed = 0  # `check_after_load` reports an error that lasts
        has_surplus = listed > max(workers, len(probe.pids()) - 1, 0)
        if has_surplus and self._had_surplus:
            self._report_job("another job started on the GPU during the check: NVML lists a process that is not the probe's")
        self._had_surplus, self._next_poll_s = has_surplus, time.monotonic() + _POLL_S

    def _report_job(self, description: str) -> None:
        if not self.has_found:
            self.has_found = True
            self._on_found(description)

    def _wait_until_idle(self) -> str | None:
        """Returns None as soon as the GPU is idle, or else a description of the usage that remains."""
        for _ in range(_SETTLE_POLLS):
            usage = self._read()
            if not usage.processes and usage.memory_bytes <= self._idle_bytes(usage) and usage.compute_percent <= _IDLE_PERCENT:
                self.desktop_bytes = usage.memory_bytes if usage.has_desktop else 0
                return None
            time.sleep(_SETTLE_POLL_S)
        processes = f"{usage.processes} visible {'process' if usage.processes == 1 else 'processes'}"
        besides = " besides the desktop" if usage.has_desktop else ""
        return f"{mib(usage.memory_bytes)}, {usage.compute_percent} % utilization, {processes}{besides}"

    def _idle_bytes(self, usage: _Usage) -> int:
        """Returns the memory that an idle GPU may have in use. Where NVML lists the host's desktop, it hides no job."""
        gpu = self._machine.gpu
        if usage.has_desktop:
            return gpu.memory_bytes // 2
        return _IDLE_BYTES + (_RESERVE_BYTES if gpu.reserved_bytes is None else 0)

    def _read(self) -> _Usage:
        """Reads the GPU's usage. In MIG mode, only the device that the probe uses counts."""
        chosen = self._machine.gpu
        gpu = next((gpu for gpu in self._reader.poll() if gpu.use.uuid == chosen.uuid), None)
        if gpu is None:
            raise NotReady("NVML cannot read the GPU's usage; nvml_errors in the report has the call")
        if chosen.mig_devices:
            processes = next((mig.processes for mig in gpu.migs if mig.uuid == chosen.mig_devices[0].uuid), None)
            used_bytes = None
        else:
            processes, used_bytes = gpu.processes, gpu.use.memory_used_bytes
        if processes is None and used_bytes is None:
            raise _UsageUnknown("NVML reports neither its processes nor its used memory")
        desktop = self._find_desktop(processes) if processes else frozenset()
        jobs = [process for process in processes or () if process.pid not in desktop and _is_job(process)]
        return _Usage(
            processes=len(jobs),
            memory_bytes=used_bytes or sum(job.memory_bytes or 0 for job in jobs),
            compute_percent=gpu.use.compute_used_percent or 0,
            has_desktop=bool(desktop),
        )

    def _find_desktop(self, processes: Sequence[ProcessUsage]) -> frozenset[int]:
        """Returns the desktop's PIDs. A later process is a job, because the library would take its memory for the probe's."""
        uuid = self._machine.gpu.uuid
        small = {
            process.pid for process in processes if process.memory_bytes is not None and process.memory_bytes < _COMPOSITOR_BYTES
        }
        compositors = self._query.graphics_and_compute_pids(uuid) & small
        return (self._query.graphics_pids(uuid) | compositors).intersection(self._machine.snapshot.users)


def _is_job(process: ProcessUsage) -> bool:
    return process.memory_bytes is None or process.memory_bytes >= _JOB_BYTES
