"""The question whether the library's own calls disturb a graph that another thread captures in the global mode."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from ctypes import byref
from dataclasses import replace

from vgpu_selftest import abi
from vgpu_selftest.libcuda import CudaFailed, OpenDevice
from vgpu_selftest.questions.memory import Unanswerable
from vgpu_selftest.trials import routes
from vgpu_selftest.trials.launching import LoadedKernel
from vgpu_state.files.selftest_trials import Lookup, QuestionResult

_BYTES = 2 << 20


def work_during_capture(result: QuestionResult) -> QuestionResult:
    """Makes each call during a capture, if the driver itself permits that.

    `detail` names those calls if `is_allowed`, and otherwise the one that failed, with its error.
    """
    gpu = OpenDevice(Lookup.DLSYM)
    captured = LoadedKernel(gpu, blocks=1).launcher(gpu)
    with ThreadPoolExecutor(1) as thread:
        bare, hooked = (thread.submit(_prepare_calls, lookup).result() for lookup in (Lookup.BYPASS, Lookup.DLSYM))

        def find_error(call: Callable[[], object]) -> str:
            return _capture_around(gpu, captured, lambda: thread.submit(call).result())

        permitted = [name for name, call in bare.items() if not find_error(call)]
        if not permitted:
            raise Unanswerable("the driver itself permits none of the calls during a capture")
        for name in permitted:
            if error := find_error(hooked[name]):
                return replace(result, detail=f"{name} ({error})")
    return replace(result, detail=", ".join(permitted), is_allowed=True)


def _prepare_calls(lookup: Lookup) -> dict[str, Callable[[], object]]:
    """Returns calls for this thread, on a stream of their own. Their few MiB last until the process exits."""
    gpu = OpenDevice(lookup)
    launch, stream = LoadedKernel(gpu, blocks=1).launcher(gpu), gpu.stream
    launch()  # the library does not time a kernel's first launch
    gpu.synchronize()
    properties = abi.CUmemAllocationProp(type=abi.CU_MEM_ALLOCATION_TYPE_PINNED, location=routes.locate(gpu))
    return {
        "cuLaunchKernel": launch,
        "cuMemAlloc": lambda: gpu.get("cuMemAlloc_v2", _BYTES),
        "cuMemAllocAsync": lambda: gpu.get("cuMemAllocAsync", _BYTES, stream),
        "cuMemCreate": lambda: gpu.get("cuMemCreate", _BYTES, byref(properties), 0),
    }


def _capture_around(gpu: OpenDevice, captured: Callable[[], None], other: Callable[[], object]) -> str:
    """Returns the error of the capture or of `other`, or an empty string."""

    def work() -> None:
        captured()
        other()
        captured()

    try:
        gpu.call("cuGraphDestroy", gpu.capture(work, mode=abi.CU_STREAM_CAPTURE_MODE_GLOBAL))
    except CudaFailed as failure:
        return str(failure)
    return ""
