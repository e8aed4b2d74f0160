"""Compares the kernel's GPU memory limit of a container with the limit that it should have."""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from vgpu_state.ids import RuntimeId
from vgpu_state.usage import DeviceUsage


@dataclass(frozen=True, slots=True, kw_only=True)
class DmemReading:
    """dmem.max and dmem.current of one container and GPU. `limit_bytes` is None if the kernel has no limit."""

    limit_bytes: int | None
    used_bytes: int | None


DriverMemory = Mapping[tuple[RuntimeId, str], DmemReading]
"""The readings of running containers, by runtime id and GPU UUID."""


def with_reading(part: DeviceUsage, reading: DmemReading, *, expected_bytes: int | None, releasing_bytes: int) -> DeviceUsage:
    """The part with the kernel's values.

    `expected_bytes` is None if the limits file is unusable. `releasing_bytes` is the size of the deleted extensions that wait for
    the container's usage to fall.
    """
    return replace(
        part,
        driver_memory_limit_bytes=reading.limit_bytes,
        driver_memory_expected_limit_bytes=expected_bytes,
        driver_memory_used_bytes=reading.used_bytes,
        driver_memory_limit_state=_limit_state(reading.limit_bytes, expected_bytes, releasing_bytes),
    )


def _limit_state(limit_bytes: int | None, expected_bytes: int | None, releasing_bytes: int) -> str:
    if limit_bytes is None:
        return "missing"
    if expected_bytes is None:
        return ""
    if limit_bytes == expected_bytes:
        return "ok"
    # The kernel may ignore a limit below the usage, so during a shrink the limit can be between the new size and the old one.
    return "shrinking" if expected_bytes < limit_bytes <= expected_bytes + releasing_bytes else "different"
