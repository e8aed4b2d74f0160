"""The self-test's kernel on a GPU, and the functions that launch it."""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from ctypes import addressof, byref, c_uint, c_uint64, c_void_p, sizeof

from vgpu_selftest import abi, kernel
from vgpu_selftest.libcuda import CudaFailed, Libcuda, OpenDevice
from vgpu_state.files.selftest_trials import Lookup

_THREADS = 128
_BUSY_ROUNDS, _BUSY_PAUSE_S = 2_000_000, 0.1  # a few milliseconds of work, ten times a second


class LoadedKernel:
    """The kernel, loaded on a GPU. A launch uses the current value of `rounds`; a graph keeps the value at its capture."""

    def __init__(self, gpu: OpenDevice, *, blocks: int) -> None:
        self.rounds = c_uint(1)
        self._gpu, self._blocks = gpu, blocks
        module = gpu.get("cuModuleLoadData", kernel.PTX.encode())
        self._function = gpu.get("cuModuleGetFunction", module, kernel.NAME.encode())
        self._result = c_uint64(gpu.get("cuMemAlloc_v2", sizeof(c_uint)))
        # Only addresses, so each launcher must keep this object alive.
        self._parameters = (c_void_p * 2)(addressof(self._result), addressof(self.rounds))

    def launcher(self, library: Libcuda) -> Callable[[], None]:
        shape = (self._blocks, 1, 1, _THREADS, 1, 1)
        return lambda: library.call("cuLaunchKernel", self._function, *shape, 0, self._gpu.stream, self._parameters, None)

    def extended_launcher(self, library: Libcuda) -> Callable[[], None]:
        config = abi.CUlaunchConfig(self._blocks, 1, 1, _THREADS, 1, 1, hStream=self._gpu.stream)
        return lambda: library.call("cuLaunchKernelEx", byref(config), self._function, self._parameters, None)

    def read_result(self) -> int:
        value = c_uint()
        self._gpu.synchronize()
        self._gpu.call("cuMemcpyDtoH_v2", byref(value), self._result, sizeof(value))
        return value.value


def start_throttle(gpu: OpenDevice) -> None:
    """Runs one tiny kernel with the library bypassed.

    An external library blocks launches until NVML has a utilization sample, which a process may not get without a kernel.
    """
    with suppress(CudaFailed):  # the trial itself may still work
        LoadedKernel(gpu, blocks=1).launcher(Libcuda(Lookup.BYPASS))()
        gpu.synchronize()


def keep_busy() -> None:
    """Runs a short kernel now, and then repeatedly in a thread, so that NVML has samples of this process.

    It bypasses the library, which may block the launches of a share with the least compute for a long time.
    """
    gpu = OpenDevice(Lookup.BYPASS)
    busy = LoadedKernel(gpu, blocks=1)
    busy.rounds.value = _BUSY_ROUNDS
    launch = busy.launcher(gpu)

    def repeat() -> None:
        OpenDevice(Lookup.BYPASS)  # each thread has its own current context
        while True:
            time.sleep(_BUSY_PAUSE_S)
            launch()
            gpu.synchronize()

    launch()
    gpu.synchronize()
    threading.Thread(target=repeat, daemon=True).start()
