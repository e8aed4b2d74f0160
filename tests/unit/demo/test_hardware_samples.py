"""The hardware check's verdict on NVML's samples of two busy processes."""

import pytest

from vgpu_hardware_check.policy.samples import Sample, validate_samples


@pytest.mark.parametrize(
    ("samples", "line"),
    [
        ([], "skip: no consecutive samples of NVML were observed"),
        ([(999_000, 1), (3_000_000, 2), (1_001_000, 1)], "pass: NVML takes a sample every 1001 ms, and each names at most 2 of"),
        ([(2_000_000, 1)], "warn: NVML takes a sample every 2000 ms"),
    ],
)
def test_samples_are_reported_with_their_usual_period(samples: list[tuple[int, int]], line: str) -> None:
    check = validate_samples([Sample(period_us=period_us, processes=count) for period_us, count in samples])

    assert f"{check.result}: {check.message}".startswith(line)
