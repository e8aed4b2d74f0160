"""Runs one of `workloads` in a container, and measures it from inside and outside."""

import sys
from dataclasses import dataclass

from vgpu_testkit.gpu import workloads
from vgpu_testkit.gpu.card import Card
from vgpu_testkit.gpu.shares import FRAMEWORKS_PYTHON, read_result
from vgpu_testkit.library.container import Container

SHARE_MIB = 16384
"""Enough for each workload."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Speed:
    """A workload's speed. The times are percentiles of one step, and `busy_percent` is NVML's utilization of the GPU."""

    steps_per_s: float
    p50_ms: float
    p99_ms: float
    busy_percent: int


def measure(card: Card, container: Container, workload: str, *, settle_s: float, measure_s: float) -> Speed:
    """Returns the figures of the time after `settle_s`. NVML keeps its samples for little more than ten seconds."""
    python = sys.executable if workload == "spin" else FRAMEWORKS_PYTHON
    result = read_result(
        container.popen(python, "-P", workloads.__file__, workload, str(settle_s), str(measure_s), OMP_NUM_THREADS="1")
    )
    from_us, to_us = (int(result.pop(key) * 1e6) for key in ("from_s", "to_s"))
    return Speed(**result, busy_percent=card.read_busy_percent(from_us=from_us, to_us=to_us))
