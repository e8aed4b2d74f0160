"""Reads the time slice of the container's GPU. NVML has no call for that, so this runs `nvidia-smi compute-policy`."""

import re
import subprocess

from vgpu_state.files.selftest_trials import TimeSliceResult

_ROW = re.compile(r"^\|\s*\d+\s+Timeslice\s+(\w+)", re.MULTILINE)
_MAX_ERROR_CHARACTERS = 200


def read_time_slice(timeout_s: int) -> TimeSliceResult:
    command = ["nvidia-smi", "compute-policy", "-l"]
    try:
        outcome = subprocess.run(command, capture_output=True, text=True, errors="replace", timeout=timeout_s, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        return TimeSliceResult(error=str(error))
    intervals = _ROW.findall(outcome.stdout)
    if outcome.returncode == 0 and len(intervals) == 1:
        return TimeSliceResult(interval=intervals[0])
    output = " ".join((outcome.stdout + outcome.stderr).split())[:_MAX_ERROR_CHARACTERS]
    return TimeSliceResult(error=f"`{' '.join(command)}` exited with code {outcome.returncode} and printed: {output}")
