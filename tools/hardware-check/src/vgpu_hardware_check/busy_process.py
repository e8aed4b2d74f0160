"""A process that runs kernels until it is killed. `sample_checks` starts it as a module."""

import os
import signal
import sys

from vgpu_selftest.libcuda import CudaFailed
from vgpu_selftest.trials.compute import BusyLoop
from vgpu_state.files.selftest_log import ProbeStep, StepResult, encode_result


def main() -> None:
    """Reports the last step once kernels run."""
    try:
        BusyLoop().ensure_running()
    except CudaFailed as failure:
        sys.exit(str(failure))
    os.write(1, encode_result(StepResult(step=ProbeStep.END)).encode())
    signal.pause()


if __name__ == "__main__":
    main()
