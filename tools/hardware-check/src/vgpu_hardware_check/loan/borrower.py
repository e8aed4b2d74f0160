"""A CUDA process that allocates and frees on request, and keeps running in between. `loan.checks` controls it."""

import os
import sys

from vgpu_selftest.cuda import CudaContext
from vgpu_selftest.libcuda import CudaFailed
from vgpu_state.files.selftest_log import ProbeStep, StepResult, encode_result

FREE_ALL = 0


def main() -> None:
    """Prints one result for each line of input, which has the bytes to allocate, or FREE_ALL."""
    try:
        context = CudaContext()
        addresses: list[int] = []
        for line in sys.stdin:
            error = _apply(context, addresses, int(line))
            free_bytes, total_bytes = context.free_and_total_bytes()
            result = StepResult(step=ProbeStep.ABOVE, error=error, total_bytes=total_bytes, free_bytes=free_bytes)
            os.write(1, encode_result(result).encode())
    except CudaFailed as failure:
        sys.exit(str(failure))


def _apply(context: CudaContext, addresses: list[int], size_bytes: int) -> str:
    """Returns the error of an allocation, or an empty string."""
    if size_bytes == FREE_ALL:
        while addresses:
            context.free(addresses.pop())
        return ""
    try:
        addresses.append(context.allocate(size_bytes))
    except CudaFailed as failure:
        return str(failure)
    return ""
