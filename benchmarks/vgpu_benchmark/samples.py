"""Statistics of measured times, and what a process and the machine use."""

import os
import random
import resource
import statistics
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

_RESAMPLES = 1000


@dataclass(frozen=True, slots=True, kw_only=True)
class Ratio:
    """A ratio of two medians, and its 95 % interval by bootstrap. The interval does not include drift between rounds."""

    value: float
    low: float
    high: float


def p50(took: Sequence[float]) -> float:
    return statistics.median(took)


def p99(took: Sequence[float]) -> float:
    """The value that one of a hundred samples exceeds. With fewer samples it is the greatest."""
    return sorted(took)[min(len(took) - 1, int(len(took) * 0.99))]


def ratio(took: Sequence[float], base: Sequence[float]) -> Ratio:
    drawn = sorted(p50(random.choices(took, k=len(took))) / p50(random.choices(base, k=len(base))) for _ in range(_RESAMPLES))
    return Ratio(value=p50(took) / p50(base), low=drawn[int(_RESAMPLES * 0.025)], high=drawn[int(_RESAMPLES * 0.975)])


def rss_mib(pid: int) -> float:
    """The memory that a process has now."""
    return _read_field(pid, "status", "VmRSS:") / 1024


def pss_bytes(pid: int) -> int:
    """Returns a process's memory, with each shared page divided among the processes that map it."""
    return _read_field(pid, "smaps_rollup", "Pss:") << 10


def written_bytes(pid: int) -> int:
    """Returns how much a process has written, also to pipes."""
    return _read_field(pid, "io", "wchar:")


def _read_field(pid: int, file: str, key: str) -> int:
    for line in Path(f"/proc/{pid}/{file}").read_text().splitlines():
        if line.startswith(key):
            return int(line.split()[1])
    raise ProcessLookupError(f"process {pid} has exited")


def cpu_ms(pid: int) -> float:
    """Returns a process's CPU time, also of exited threads. Unlike durations, it does not grow when the machine is busy."""
    return time.clock_gettime(~pid << 3 | 2) * 1000  # the ID that clock_getcpuclockid(3) returns


def sync_ms(folder: Path) -> float:
    """How long one durable write takes in ms: 1 KiB to a new file, fsync, rename, fsync of the directory."""
    began = time.perf_counter()
    staged = folder / ".probe"
    with staged.open("wb") as file:
        file.write(b"x" * 1024)
        file.flush()
        os.fsync(file.fileno())
    staged.rename(folder / "probe")
    fd = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)
    return (time.perf_counter() - began) * 1000


class MachineWatch:
    """How much of the machine other programs use, from the construction of this object on."""

    def __init__(self) -> None:
        self._began = time.monotonic()
        self._busy_s = _busy_s()
        self._ours_s = _ours_s()

    def others_percent(self) -> float:
        """The percentage of the machine's CPU time that was used by others than this process and its ended children."""
        capacity_s = (time.monotonic() - self._began) * (os.cpu_count() or 1)
        return max(0.0, 100 * ((_busy_s() - self._busy_s) - (_ours_s() - self._ours_s)) / capacity_s)


def _busy_s() -> float:
    """CPU time that all processes have used since the machine started, without idle time and waiting for the disk."""
    ticks = [int(field) for field in Path("/proc/stat").read_text().splitlines()[0].split()[1:9]]
    return (sum(ticks) - ticks[3] - ticks[4]) / os.sysconf("SC_CLK_TCK")


def _ours_s() -> float:
    used = (resource.getrusage(who) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return sum(usage.ru_utime + usage.ru_stime for usage in used)
