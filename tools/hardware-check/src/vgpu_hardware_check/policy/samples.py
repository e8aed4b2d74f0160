"""Evaluates NVML's samples of two busy processes. No I/O."""

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import median

from vgpu_kubectl.commands.selftest.policy.check import Check, passed, skipped

SAMPLES = "samples"

_LONGEST_PERIOD_MS = 1000
_RARE_SAMPLES = "idle time and advice on compute are unreliable on this GPU: docs/operate/monitoring.md"


@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    """One of NVML's samples: the time since the previous one, and the number of processes that it names."""

    period_us: int
    processes: int


def validate_samples(samples: Sequence[Sample]) -> Check:
    if not samples:
        return skipped(SAMPLES, "no consecutive samples of NVML were observed")
    period_ms = round(median(sample.period_us for sample in samples) / 1000)
    named = max(sample.processes for sample in samples)
    message = f"NVML takes a sample every {period_ms} ms, and each names at most {named} of the 2 busy processes"
    if period_ms > 1.1 * _LONGEST_PERIOD_MS:
        return Check(name=SAMPLES, result="warn", message=message, remedy=_RARE_SAMPLES)
    return passed(SAMPLES, message)
