"""A child process for CUDA calls. An external enforcement library exits on a fatal error, and a call can hang in the driver."""

import ctypes
import mmap
import multiprocessing
from collections.abc import Callable
from contextlib import closing, suppress
from multiprocessing.connection import Connection

from vgpu_selftest.libcuda import CudaFailed, Libcuda

_PR_SET_DUMPABLE = 4
_EXIT_S = 10  # a process that hangs in the driver may not exit even on SIGKILL


class CudaProcess[Request, Result]:
    """Starts a process that calls `handle` for each request. The parent must not have loaded CUDA, which cannot be forked."""

    def __init__(self, handle: Callable[[Request], Result]) -> None:
        processes = multiprocessing.get_context("fork")
        self._pipe, child_end = processes.Pipe()
        self._last_call = type(Libcuda.last_call).from_buffer(mmap.mmap(-1, len(Libcuda.last_call)))  # shared with the child
        self._process = processes.Process(target=_serve, args=(handle, child_end, self._pipe, self._last_call))
        self._process.start()
        child_end.close()

    def run(self, request: Request, timeout_s: float | None = None) -> Result:
        """Returns the result of `handle` in the child. Raises CudaFailed if `handle` does, or if the child exits or times out."""
        try:
            self._pipe.send(request)
            if not self._pipe.poll(timeout_s):
                raise CudaFailed(f"the CUDA process stopped responding for {timeout_s} s{self._describe_last_call()}")
            result: Result | CudaFailed = self._pipe.recv()
        except (EOFError, ConnectionError) as error:
            self._process.join()
            code = self._process.exitcode or 0
            how = f"on signal {-code}{self._describe_last_call()}" if code < 0 else f"with code {code}"
            raise CudaFailed(f"the CUDA process exited {how}") from error
        if isinstance(result, CudaFailed):
            raise result
        return result

    def close(self) -> None:
        self._process.kill()
        self._process.join(_EXIT_S)
        self._pipe.close()

    def _describe_last_call(self) -> str:
        return f" (last call: {self._last_call.value.decode(errors='replace')})" if self._last_call.value else ""


def run_once[Request, Result](handle: Callable[[Request], Result], request: Request, *, timeout_s: float) -> Result:
    """Returns the result of `handle` in a new process, which has exited by then. Raises CudaFailed."""
    with closing(CudaProcess(handle)) as process:
        return process.run(request, timeout_s)


def _serve[Request](
    handle: Callable[[Request], object], pipe: Connection, parents_end: Connection, last_call: ctypes.Array[ctypes.c_char]
) -> None:
    parents_end.close()
    Libcuda.last_call = last_call
    # The image's Python is execute-only, which closes /proc/<pid> to other processes. An external library reads it to
    # recognize the processes of its container, as it can for any normal workload.
    ctypes.CDLL(None).prctl(_PR_SET_DUMPABLE, ctypes.c_ulong(1))
    with suppress(EOFError, ConnectionError):
        while True:
            request = pipe.recv()
            try:
                pipe.send(handle(request))
            except CudaFailed as failure:
                pipe.send(failure)
