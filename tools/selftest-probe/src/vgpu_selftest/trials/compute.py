"""Launch rates under the compute limit, and the cost of the enforcement library's hooks.

The control is the same process with the library bypassed. It briefly uses the whole GPU.
"""

import threading
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from vgpu_selftest import abi, cpu
from vgpu_selftest.libcuda import CudaFailed, Libcuda, OpenDevice
from vgpu_selftest.trials.launching import LoadedKernel, start_throttle
from vgpu_state.files.selftest_trials import GRAPH_COUNT, LaunchResult, Lookup, OverheadResult

_Launch = Callable[[], None]
_BLOCKS_PER_MULTIPROCESSOR = 8
_KERNEL_NS = 1_000_000
_FIRST_ROUNDS = 10_000
_LAUNCHES_PER_WAIT = 50
_BATCHES, _LAUNCHES_PER_BATCH, _PAIRS_PER_BATCH = 10, 1000, 100
_PAIR_BYTES = 2 << 20


def measure_launches(result: LaunchResult, *, window_ms: int) -> LaunchResult:
    """Measures the launch function that `result` names, and returns the completed result."""
    gpu, driver = OpenDevice(Lookup.PROC_ADDRESS), Libcuda(Lookup.BYPASS)
    kernel, timer = load_wide_kernel(gpu), LaunchTimer(gpu)
    kernel_ns = calibrate(kernel, timer, kernel.launcher(driver))
    launcher = _launcher(result.function, gpu, kernel)
    before_ns = timer.mean_ns(launcher(driver), window_ms / 5)
    timer.mean_ns(launcher(gpu), window_ms)  # the library's controller needs this long to settle
    limited_ns, cpu_percent = cpu.observe(partial(timer.mean_ns, launcher(gpu), window_ms))
    after_ns = timer.mean_ns(launcher(driver), window_ms / 5)
    return replace(
        result, kernel_ns=kernel_ns, before_ns=before_ns, limited_ns=limited_ns, after_ns=after_ns, cpu_percent=cpu_percent
    )


def measure_overhead(result: OverheadResult) -> OverheadResult:
    """Measures the time per call with the lookup that `result` names.

    The times include Python's overhead, which is the same for each lookup.
    """
    gpu = OpenDevice(Lookup(result.lookup))
    start_throttle(gpu)

    def plain_pair() -> None:
        gpu.call("cuMemFree_v2", gpu.get("cuMemAlloc_v2", _PAIR_BYTES))

    def async_pair() -> None:
        gpu.call("cuMemFreeAsync", gpu.get("cuMemAllocAsync", _PAIR_BYTES, gpu.stream), gpu.stream)

    has_pools = gpu.attribute(abi.CU_DEVICE_ATTRIBUTE_MEMORY_POOLS_SUPPORTED)
    return replace(
        result,
        launch_ns=_host_ns(gpu, LoadedKernel(gpu, blocks=1).launcher(gpu), _LAUNCHES_PER_BATCH),
        plain_ns=_host_ns(gpu, plain_pair, _PAIRS_PER_BATCH),
        async_ns=_host_ns(gpu, async_pair, _PAIRS_PER_BATCH) if has_pools else 0,
        info_ns=_host_ns(gpu, gpu.free_and_total_bytes, _PAIRS_PER_BATCH),
    )


def load_wide_kernel(gpu: OpenDevice) -> LoadedKernel:
    """Loads the kernel with enough blocks to occupy all multiprocessors."""
    return LoadedKernel(gpu, blocks=_BLOCKS_PER_MULTIPROCESSOR * gpu.attribute(abi.CU_DEVICE_ATTRIBUTE_MULTIPROCESSOR_COUNT))


class LaunchTimer:
    """Measures with events, on the GPU's clock. The time between two events includes the time in which the stream was idle."""

    def __init__(self, gpu: OpenDevice) -> None:
        self._gpu = gpu
        # By default a wait spins, and two such processes would exceed the CPU limit of the probe's pod.
        self._start, self._end = gpu.get("cuEventCreate", 0), gpu.get("cuEventCreate", abi.CU_EVENT_BLOCKING_SYNC)

    def mean_ns(self, launch: _Launch, duration_ms: float, batch: int = _LAUNCHES_PER_WAIT) -> int:
        """Returns the time per launch, over at least one batch and at least this long."""
        gpu, launches = self._gpu, 0
        if duration_ms:  # The library pauses before a step's first event, so the time must begin at the end of a step.
            _repeat(launch, batch)
        gpu.call("cuEventRecord", self._start, gpu.stream)
        if duration_ms:
            self._wait()
        while True:
            _repeat(launch, batch)
            launches += batch
            self._wait()
            if (elapsed_ms := gpu.get("cuEventElapsedTime", self._start, self._end)) >= duration_ms:
                return max(int(elapsed_ms * 1e6 / launches), 1)

    def _wait(self) -> None:
        self._gpu.call("cuEventRecord", self._end, self._gpu.stream)
        self._gpu.call("cuEventSynchronize", self._end)


class BusyLoop:
    """Keeps the whole GPU busy from a thread, with the library bypassed, until the process exits."""

    def __init__(self) -> None:
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._has_started = threading.Event()
        self._failure: CudaFailed | None = None

    def ensure_running(self, _request: object = None) -> None:
        """Returns once kernels run. Raises CudaFailed if they cannot start, or have stopped."""
        if self._thread.ident is None:
            self._thread.start()
        self._has_started.wait()
        if self._failure:
            raise self._failure

    def _run(self) -> None:
        try:
            gpu = OpenDevice(Lookup.BYPASS)
            kernel, timer = load_wide_kernel(gpu), LaunchTimer(gpu)
            launch = kernel.launcher(gpu)
            calibrate(kernel, timer, launch)
            while True:
                timer.mean_ns(launch, 0)
                self._has_started.set()
        except CudaFailed as failure:
            self._failure = failure
            self._has_started.set()


def calibrate(kernel: LoadedKernel, timer: LaunchTimer, launch: _Launch) -> int:
    """Sets the rounds for about 1 ms, and returns the kernel's duration.

    It takes the fastest launch, which has not waited for another process.
    """

    def duration_ns() -> int:
        return min(timer.mean_ns(launch, 0, batch=1) for _ in range(10))

    kernel.rounds.value = _FIRST_ROUNDS
    for _ in range(3):
        kernel.rounds.value = max(int(kernel.rounds.value * min(_KERNEL_NS / duration_ns(), 50)), 1)
    return duration_ns()


def _repeat(launch: _Launch, count: int) -> None:
    for _ in range(count):
        launch()


def _launcher(function: str, gpu: OpenDevice, kernel: LoadedKernel) -> Callable[[Libcuda], _Launch]:
    if function == "cuGraphLaunch":
        graph = gpu.capture(kernel.launcher(gpu))
        *_, last = (gpu.get("cuGraphInstantiateWithFlags", graph, 0) for _ in range(GRAPH_COUNT))
        return lambda library: partial(library.call, function, last, gpu.stream)
    return kernel.extended_launcher if function == "cuLaunchKernelEx" else kernel.launcher


def _host_ns(gpu: OpenDevice, call: Callable[[], object], count: int) -> int:
    """Returns the time per call in the fastest batch. The others may have been throttled."""
    durations_ns = []
    for _ in range(_BATCHES):
        began_ns = time.perf_counter_ns()
        for _ in range(count):
            call()
        durations_ns.append(time.perf_counter_ns() - began_ns)
        gpu.synchronize()
    return min(durations_ns) // count
