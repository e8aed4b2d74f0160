"""One CUDA process of the self-test's basic steps."""

from collections.abc import Callable
from functools import cache, partial

from vgpu_selftest.cuda import CudaContext
from vgpu_selftest.libcuda import CudaFailed
from vgpu_selftest.process import CudaProcess
from vgpu_selftest.trials.launching import keep_busy
from vgpu_selftest.visibility import count_gpus
from vgpu_state.files.selftest_log import ProbeStep, StepResult


class CudaWorker:
    """A child process for the basic steps. It keeps its context and its memory until it is stopped or the probe exits."""

    def __init__(self) -> None:
        self._process = CudaProcess(partial(_run_step, cache(CudaContext)))

    def run(self, step: ProbeStep, requested_bytes: int = 0) -> StepResult:
        """Runs a step, which allocates `requested_bytes` if that is not 0. START and later steps create the context."""
        try:
            return self._process.run((step, requested_bytes))
        except CudaFailed as failure:
            return StepResult(step=step, requested_bytes=requested_bytes, error=str(failure))

    def stop(self) -> None:
        self._process.close()


def _run_step(context: Callable[[], CudaContext], request: tuple[ProbeStep, int]) -> StepResult:
    step, requested_bytes = request
    if step is ProbeStep.BUSY:
        keep_busy()
        return StepResult(step=step)
    is_count = step in (ProbeStep.BEFORE_ATTACH, ProbeStep.AFTER_ATTACH)
    return count_gpus(step) if is_count else _measure(context(), step, requested_bytes)


def _measure(context: CudaContext, step: ProbeStep, requested_bytes: int) -> StepResult:
    error = _allocate(context, step, requested_bytes) if requested_bytes else ""
    free_bytes, total_bytes = context.free_and_total_bytes()
    return StepResult(
        step=step,
        error=error,
        gpu=context.device_name(),
        requested_bytes=requested_bytes,
        device_bytes=context.device_bytes(),
        total_bytes=total_bytes,
        free_bytes=free_bytes,
    )


def _allocate(context: CudaContext, step: ProbeStep, size_bytes: int) -> str:
    try:
        address = context.allocate(size_bytes)
    except CudaFailed as failure:
        return str(failure)
    if step in (ProbeStep.ABOVE, ProbeStep.SECOND_ABOVE):
        context.free(address)  # memory above the limit belongs to other pods
    return ""
