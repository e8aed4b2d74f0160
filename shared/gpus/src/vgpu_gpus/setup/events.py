"""The content of gpu-setup's file of events. Values only. Times are microseconds since boot.

The driver sends the events of a GPU with MIG instances only to privileged processes, so gpu-setup receives them for dra-plugin.
Source: open-gpu-kernel-modules, src/nvidia/src/kernel/gpu/gpu_rmapi.c, _gpuFilterSubDeviceEventInfo.
"""

from dataclasses import dataclass, replace

from vgpu_gpus.readings import Event, EventKind
from vgpu_state.ids import GpuUuid, MigUuid

PATH = "status/events.json"
_MOST_EVENTS = 256


@dataclass(frozen=True, slots=True, kw_only=True)
class LoggedEvent:
    """An `Event` that gpu-setup received. `mig` is the device that had the instance ID then, if gpu-setup knew it.

    `time_us` is also the sequence number: it increases with each event of one boot, even if the file is lost.
    """

    time_us: int
    gpu: GpuUuid
    kind: str
    code: int = 0
    gpu_instance: int | None = None
    mig: MigUuid | None = None
    driver_load: int | None = None

    @property
    def event(self) -> Event | None:
        """The event as NVML reported it. None for a kind that only a newer version knows."""
        kind = next((member for member in EventKind if member.value == self.kind), None)
        return kind and Event(gpu=self.gpu, kind=kind, code=self.code, gpu_instance=self.gpu_instance)


@dataclass(frozen=True, slots=True, kw_only=True)
class EventLog:
    """The latest events, oldest first. The process that started at `started_us` was listening to `gpus` at `listened_us`."""

    boot_id: str
    started_us: int
    listened_us: int
    gpus: frozenset[GpuUuid] = frozenset()
    events: tuple[LoggedEvent, ...] = ()

    def with_event(self, new: LoggedEvent) -> EventLog:
        """Appends an event. A full log drops its oldest repeated event, so that a flood of one error does not evict another."""
        time_us = max(new.time_us, self.events[-1].time_us + 1) if self.events else new.time_us
        events = [*self.events, replace(new, time_us=time_us)]
        if len(events) > _MOST_EVENTS:
            keys = [(logged.gpu, logged.kind, logged.code, logged.gpu_instance, logged.mig) for logged in events]
            last = {key: index for index, key in enumerate(keys)}
            del events[next((index for index, key in enumerate(keys) if index != last[key]), 0)]
        return replace(self, events=tuple(events))
