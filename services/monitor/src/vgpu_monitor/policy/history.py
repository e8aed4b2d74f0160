"""The history of a node's containers: which parts are remembered, and for how long."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

from vgpu_gpus.use import GpuSample
from vgpu_monitor.policy.part_history import PartHistory, with_history, with_sample
from vgpu_state.usage import ContainerUsage, DeviceUsage

_KEEP_EXITED_MS = 3_600_000
_MAX_ABSENT = 256


class Key(NamedTuple):
    """A part of a container. It stays the same when the container restarts or is resized."""

    namespace: str
    pod: str
    pod_uid: str
    container: str
    gpu_uuid: str
    device: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Record:
    """The last sample of a part, and its history. `exited_ms` is the time since the container exited, or None if it may run."""

    part: DeviceUsage
    history: PartHistory
    exited_ms: int | None = None


Records = Mapping[Key, Record]
"""The records by part, most recently seen first."""


def record_samples(
    records: Records, containers: Iterable[ContainerUsage], *, passed_ms: int, is_complete: bool, gpus: Iterable[GpuSample]
) -> Records:
    """Returns the records after `passed_ms` have elapsed, given the containers that run now.

    Without `is_complete`, a source is unavailable. A missing container may then still run, so its record stays as it is.
    `gpus` show whether other processes have computed beside a container.
    """
    totals = {gpu.use.uuid: gpu.sampled_percent for gpu in gpus}
    present = {
        key: _sampled(records.get(key), part, passed_ms, totals.get(part.gpu_uuid, 0))
        for container in containers
        for part in container.parts
        for key in [_key(container, part)]
    }
    # A record without a peak has nothing to keep. That includes the nameless ones that a failure of a source causes.
    absent = [
        (key, _aged(record, passed_ms) if is_complete else record)
        for key, record in records.items()
        if key not in present and record.history.memory_peak_bytes is not None
    ]
    return present | dict([(key, record) for key, record in absent if (record.exited_ms or 0) <= _KEEP_EXITED_MS][:_MAX_ABSENT])


def with_histories(containers: Iterable[ContainerUsage], records: Records) -> tuple[ContainerUsage, ...]:
    """Adds the history to the containers of the last `record_samples`. One with unknown utilization is not reported as idle."""
    return tuple(
        replace(container, parts=tuple(_running(part, records[_key(container, part)].history) for part in container.parts))
        for container in containers
    )


def list_exited(records: Records) -> tuple[ContainerUsage, ...]:
    """Returns the exited containers, sorted by namespace, pod and name. A GPU detached from a running container is omitted."""
    running = {key[:4] for key, record in records.items() if record.exited_ms is None}
    parts: dict[tuple[str, str, str, str], list[DeviceUsage]] = {}
    for key in sorted(key for key in records if key[:4] not in running):
        parts.setdefault(key[:4], []).append(with_history(records[key].part, records[key].history))
    return tuple(
        ContainerUsage(namespace=namespace, pod=pod, pod_uid=pod_uid, container=container, parts=tuple(of_container))
        for (namespace, pod, pod_uid, container), of_container in parts.items()
    )


def _key(container: ContainerUsage, part: DeviceUsage) -> Key:
    return Key(container.namespace, container.pod, container.pod_uid, container.container, part.gpu_uuid, part.device)


def _running(part: DeviceUsage, history: PartHistory) -> DeviceUsage:
    return with_history(part, replace(history, idle_ms=None) if part.compute_used_percent is None else history)


def _sampled(record: Record | None, part: DeviceUsage, passed_ms: int, gpu_percent: int) -> Record:
    # It is not known when a container started during the last period, so that period does not count.
    passed_ms = passed_ms if record is not None and record.exited_ms is None else 0
    is_contended = bool(part.processes) and gpu_percent > (part.compute_used_percent or 0)
    history = PartHistory() if record is None else record.history
    return Record(part=part, history=with_sample(history, part, passed_ms, is_contended=is_contended))


def _aged(record: Record, passed_ms: int) -> Record:
    if record.exited_ms is not None:
        return replace(record, exited_ms=record.exited_ms + passed_ms)
    without_usage = replace(
        record.part,
        memory_current_limit_bytes=None,
        memory_used_bytes=None,
        virtual_memory_used_bytes=None,
        compute_used_percent=None,
        processes=None,
        driver_memory_limit_bytes=None,
        driver_memory_expected_limit_bytes=None,
        driver_memory_used_bytes=None,
        driver_memory_limit_state="",
    )
    return replace(record, part=without_usage, exited_ms=0)
