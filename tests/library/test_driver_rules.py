"""The library's own calls of the driver spoil no capture and fill no error log, under the rules of each supported driver."""

import pytest

from vgpu_testkit.library.memory import HELPERS
from vgpu_testkit.library.workloads import use_virtual_time

CUDA_VERSIONS = {"470.256.02": 11040, "535.247.01": 12020, "550.163.01": 12040, "575.57.08": 12090, "595.45.04": 13020}
# Each way into the library that has calls of its own, with a stream. Driver 470 has neither libraries nor cuLaunchKernelEx.
STEPS = """
    import threading
    spin, pool, pinned = Spin(500_000), new_pool(), ctypes.create_string_buffer(1 << 20)
    target, event = get("cuMemAlloc", len(pinned)), get("cuEventCreate", 0)

    def relaxed(work):
        "As PyTorch's allocator does it during a capture."
        mode = ctypes.c_int(2)
        call("cuThreadExchangeStreamCaptureMode", byref(mode))
        result = work()
        call("cuThreadExchangeStreamCaptureMode", byref(mode))
        return result

    def launch_all(stream):
        assert launch(function_of(ptx()), stream) == launch(function_of(ptx(frame=4096)), stream) == 0
        call("cuLaunchCooperativeKernel", function_of(ptx()), 1, 1, 1, 1, 1, 1, 0, stream, 0)
        if lookup("cuLibraryLoadData")[2]:
            assert launch(kernel_of(ptx()), stream) == 0
            call("cuLaunchKernelEx", struct.pack("7I3Q", 1, 1, 1, 1, 1, 1, 0, stream, 0, 0), kernel_of(ptx()), 0, 0)
        for _ in range(20):
            call("cuEventRecord", event, stream)
            spin.launch(stream)

    def use_memory(stream):
        call("cuMemcpyHtoDAsync", target, pinned, len(pinned), stream)
        step(stream, [64])
        use(pool, 64, stream)
        memory()
        free(allocate("vmm", 64))
        for route in ("plain", "pitch", "managed", "array"):
            relaxed(lambda: free(allocate(route, 64)))
        assert error(allocate, "vmm", 2048) == relaxed(lambda: error(allocate, "plain", 2048)) == 2

    def work(stream):
        launch_all(stream)
        use_memory(stream)

    def in_thread(work):
        results, context = [], get("cuCtxGetCurrent")
        thread = threading.Thread(target=lambda: (call("cuCtxSetCurrent", context), results.append(work())))
        thread.start()
        thread.join()
        assert results
"""


@pytest.fixture
def start(container, driver, native):
    def start_program(version, cores):
        driver.update(driver_version=version, cuda_driver_version=CUDA_VERSIONS[version])
        container.set_limits({0: container.slot(cores=cores)})
        use_virtual_time(container, native)
        return container.start(HELPERS + STEPS)

    return start_program


def test_program_with_cores_captures_and_replays_a_graph_under_the_rules_of_550(start):
    scenario = """
        long = Spin(4_999_000)
        graph, stream = capture(long.launch), new_stream()
        def replay(count):
            for _ in range(count):
                call("cuGraphLaunch", graph, stream)
                call("cuStreamSynchronize", stream)
        replay(50)
        round(300 / timed(replay, 300)[1]), long.result()
    """

    assert start("550.163.01", 25)(scenario) == [25, 3580754841]


@pytest.mark.parametrize("cores", [0, 25])
@pytest.mark.parametrize("version", CUDA_VERSIONS)
def test_no_call_is_rejected_during_a_capture(start, version, cores):
    scenario = """
        other, earlier = new_stream(), step_of(64)
        def beside():
            work(other)
            assert launch_graph(earlier, other) == launch_graph(step_of(128), other) == 0
            assert error(take, pool, 2048, other) == 2
            relaxed(lambda: call("cuStreamSynchronize", other))
        def everything(stream):
            work(stream)
            beside()
            in_thread(beside)
        outcomes = []
        for _ in range(2):  # first with one context and nothing under way, then with two and with work in each stream
            outcomes.append(launch_graph(capture(everything), other))
            call("cuCtxPopCurrent", byref(c_uint64(get("cuCtxCreate", 0, 0, 0, 0))))
        outcomes, error_log()
    """

    assert start(version, cores)(scenario) == [[0, 0], []]


@pytest.mark.parametrize("cores", [0, 25])
def test_program_without_errors_leaves_the_error_log_empty(start, cores):
    scenario = """
        for stream in (0, new_stream()):
            work(stream)
            use(get("cuDeviceGetDefaultMemPool", 0), 64, stream)
            assert launch_graph(step_of(64, ms=10), stream) == 0
        for route in ("managed", "heap", "graph"):
            allocate(route, 64)
        assert error(allocate, "plain", 2048) == 2
        call("cuCtxSetCurrent", 0)
        free(allocate("vmm", 64))
        kernel_of(ptx())
        call("cuDevicePrimaryCtxRelease", 0)
        error_log()
    """

    assert start("595.45.04", cores)(scenario) == []
