"""One CUDA process of the self-test. It is a child process, because the enforcement library exits on a fatal error."""

from __future__ import annotations

import ctypes
import multiprocessing
from contextlib import suppress
from functools import cache
from multiprocessing.connection import Connection

from vgpu_dra.selftest.cuda import CudaContext, CudaFailed
from vgpu_dra.selftest.visibility import count_gpus
from vgpu_state.files.selftest_log import ProbeStep, StepResult

_PR_SET_DUMPABLE = 4


class CudaWorker:
    """Starts the process. It keeps its context and its memory until the probe exits."""

    def __init__(self) -> None:
        processes = multiprocessing.get_context("fork")
        self._pipe, theirs = processes.Pipe()
        self._process = processes.Process(target=_serve, args=(theirs, self._pipe))
        self._process.start()
        theirs.close()

    def run(self, step: ProbeStep, requested_bytes: int = 0) -> StepResult:
        """The result of allocating so many bytes, if any. START and later steps create the context."""
        try:
            self._pipe.send((step, requested_bytes))
            result: StepResult = self._pipe.recv()
        except (EOFError, ConnectionError):
            self._process.join()
            code = self._process.exitcode or 0
            how = f"on signal {-code}" if code < 0 else f"with code {code}"
            return StepResult(step=step, requested_bytes=requested_bytes, error=f"the CUDA process exited {how}")
        return result

    def stop(self) -> None:
        self._process.kill()
        self._process.join()
        self._pipe.close()


def _serve(pipe: Connection, parents_end: Connection) -> None:
    parents_end.close()
    # The image's Python is execute-only, which closes /proc/<pid> to other processes. The enforcement library reads it to
    # recognize the processes of its container, as it can for any normal workload.
    ctypes.CDLL(None).prctl(_PR_SET_DUMPABLE, ctypes.c_ulong(1))
    context = cache(CudaContext)
    with suppress(EOFError, ConnectionError):
        while True:
            step, requested_bytes = pipe.recv()
            try:
                is_count = step in (ProbeStep.BEFORE_ATTACH, ProbeStep.AFTER_ATTACH)
                pipe.send(count_gpus(step) if is_count else _measure(context(), step, requested_bytes))
            except CudaFailed as failure:
                pipe.send(StepResult(step=step, requested_bytes=requested_bytes, error=str(failure)))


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
