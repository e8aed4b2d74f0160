"""What a launch is charged, and when that changes. Each process has a virtual clock, so `seconds` is exact."""

import pytest

from vgpu_testkit.library.pacing import HELPERS, OBSERVER
from vgpu_testkit.library.workloads import preload_source, use_virtual_time

pytestmark = pytest.mark.privileged

# As when the container's CPU quota is used up, or another thread holds the driver's lock.
STALLER = """
#include <string.h>
#include <time.h>
int stalls, is_timed;
void observe_driver_call(const char *name) {
    is_timed |= stalls > 0 && strcmp(name, "cuEventRecord") == 0;
    if (is_timed && strcmp(name, "cuLaunchKernel") == 0)
        stalls--, is_timed = 0, nanosleep(&(struct timespec){0, 80000000}, 0);
}
"""
# These kernels fill the GPU, so streams that start together all end late.
WIDE = """
    def launch_wide(spin, stream):
        call("cuLaunchKernel", spin._function, 40, 1, 1, 1024, 1, 1, 0, stream, spin._parameters, 0)
"""
# Each has 1 s of work.
JOBS = {
    "long-kernels": 'seconds(kernel(200).launch, 5); call("cuCtxSynchronize")',
    "short-kernels": 'seconds(kernel(0.5).launch, 2000); call("cuStreamSynchronize", 0)',
    "copied-result": "spin = kernel(200); seconds(spin.launch, 5); spin.result()",
    "timed": "milliseconds(kernel(200).launch, 5)",
    "streams": 'spin = kernel(100); [launch_wide(spin, new_stream()) for _ in range(10)]; call("cuCtxSynchronize")',
}


@pytest.mark.parametrize("keeps_samples", [True, False], ids=["samples-stay", "samples-vanish"])
@pytest.mark.parametrize("job", JOBS.values(), ids=JOBS)
def test_a_process_for_each_job_is_limited(container, native, job, keeps_samples):
    """A child's virtual clock is its own, so the parent catches up with it."""
    container.set_limits({0: container.slot(cores=10)})
    use_virtual_time(container, native)
    if not keeps_samples:
        del container.env["VGPU_MOCK_TIMELINE"]
    scenario = f"""
        def run():
            reader, writer = os.pipe()
            if (child := os.fork()) == 0:
                try:
                    start(); {job}
                    os.write(writer, b"%f" % time.monotonic())
                finally:
                    os._exit(0)
            os.close(writer), os.waitpid(child, 0)
            time.sleep(float(os.read(reader, 100)) - time.monotonic())
        seconds(run, 2)
        800 / seconds(run, 8)
    """

    assert container.start(HELPERS + WIDE)(scenario) == pytest.approx(10, abs=1)


@pytest.mark.parametrize("job", JOBS.values(), ids=JOBS)
def test_a_context_for_each_job_is_limited(paced, job):
    program = paced(10)
    program(HELPERS + WIDE)
    scenario = f"""
        def run():
            context = get("cuCtxCreate", 0, 0, 0, 0)
            {job}
            call("cuCtxDestroy", context)
        seconds(run, 2)
        800 / seconds(run, 8)
    """

    assert program(scenario) == pytest.approx(10, abs=1)


@pytest.mark.parametrize(
    ("begin", "end"),
    [
        ('context = get("cuCtxCreate", 0, 0, 0, 0)', 'call("cuCtxDestroy", context)'),
        ("start()", 'call("cuDevicePrimaryCtxRelease", 0)'),
        ("start()", 'call("cuDevicePrimaryCtxReset", 0)'),
    ],
    ids=["destroy", "release", "reset"],
)
def test_a_context_that_ends_after_polling_is_limited(paced, begin, end):
    scenario = f"""
        call("cuDevicePrimaryCtxRelease", 0)
        def run():
            {begin}
            seconds(kernel(100).launch, 5)
            while error(call, "cuStreamQuery", 0):
                time.sleep(0.01)
            {end}
        seconds(run, 2)
        400 / seconds(run, 8)
    """

    assert paced(10)(scenario) == pytest.approx(10, abs=1)


def test_contexts_whose_work_only_nvml_sees_are_limited(container, paced):
    container.env["CUDA_LAUNCH_BLOCKING"] = "1"
    scenario = """
        def run():
            context = get("cuCtxCreate", 0, 0, 0, 0)
            seconds(kernel(100).launch, 5)
            call("cuCtxSynchronize"), call("cuCtxDestroy", context)
        seconds(run, 20)
        2000 / seconds(run, 40)
    """

    assert paced(30)(scenario) == pytest.approx(30, rel=0.1)


@pytest.mark.parametrize(("streams", "ms"), [(4, 300), (16, 100), (60, 30), (100, 20)])
def test_kernels_that_start_together_in_many_streams_are_limited(paced, streams, ms):
    program = paced(10)
    program(HELPERS + WIDE)
    scenario = f"""
        spin, streams = kernel({ms}), [new_stream() for _ in range({streams})]
        def step():
            for stream in streams:
                launch_wide(spin, stream)
            call("cuCtxSynchronize")
        seconds(step, 20)
        {streams * ms * 2} / seconds(step, 20)
    """

    assert program(scenario) == pytest.approx(10, abs=1)


def test_a_stall_of_the_host_during_a_launch_causes_no_pause(container, paced):
    preload_source(container, STALLER)
    scenario = """
        spin = kernel(0.1)
        def step():
            spin.launch()
            time.sleep(0.002)
        seconds(step, 1500)
        ctypes.c_int.in_dll(ctypes.CDLL(None), "stalls").value = 1
        round(max(seconds(step) for _ in range(200)), 2)
    """

    assert paced(30)(scenario) == 0.08


def test_a_kernel_of_nccl_is_neither_delayed_nor_charged(paced):
    scenario = """
        function = get("cuModuleGetFunction", get("cuModuleLoadData", PTX + b".entry ncclAllReduce"), b"ncclAllReduce")
        values = (ctypes.c_uint(1), ctypes.c_uint(5_000_000))
        parameters = (ctypes.c_void_p * 2)(*map(ctypes.addressof, values))
        launch = lambda: call("cuLaunchKernel", function, *[1] * 6, 0, 0, parameters, 0)
        share = percent(launch)
        run_up_debt()
        share, round(seconds(launch), 2)  # the launch may ask NVML, which takes 3 ms
    """

    assert paced(10)(scenario) == [100, 0]


def test_a_graph_whose_work_grows_is_limited_again(paced):
    scenario = """
        def percent_of_graph(ms):
            graph = capture(spins[ms].launch)
            result = percent(lambda: call("cuGraphLaunch", graph, 0), ms, 100)
            call("cuGraphExecDestroy", graph)
            return result
        spins = {ms: kernel(ms) for ms in (5, 50)}
        [percent_of_graph(ms) for ms in (5, 50, 5)]
    """

    assert paced(30)(scenario) == [pytest.approx(30, abs=1)] * 3


@pytest.mark.parametrize(("before_ms", "after_ms", "count"), [(0.02, 100, 100), (1000, 1, 1000)], ids=["longer", "shorter"])
def test_an_updated_graph_is_limited_by_its_new_time(paced, before_ms, after_ms, count):
    scenario = f"""
        graph, stream, update = capture(kernel({before_ms}).launch), new_stream(), c_uint64()
        spin, launch = kernel({after_ms}), lambda: call("cuGraphLaunch", graph, 0)
        seconds(lambda: (launch(), call("cuStreamSynchronize", 0)), 5)
        call("cuStreamBeginCapture", stream, 0)
        spin.launch(stream)
        call("cuStreamEndCapture", stream, byref(update))
        call("cuGraphExecUpdate", graph, update, ctypes.create_string_buffer(24))
        time.sleep(5)
        launch(), time.sleep(5)
        {count * after_ms / 10} / seconds(lambda: (seconds(launch, {count}), call("cuStreamSynchronize", 0)))
    """

    assert 29 <= paced(30)(scenario) <= 40  # it ends in debt


def test_new_grids_of_a_known_kernel_need_no_events_of_their_own(container, paced):
    preload_source(container, OBSERVER)
    scenario = """
        spin, observer = kernel(0.02), ctypes.CDLL(None)
        def launch_all(first):
            for blocks in range(first, first + 250):
                call("cuLaunchKernel", spin._function, blocks, 1, 1, 1, 1, 1, 0, 0, spin._parameters, 0)
        launch_all(1024)
        observer.clear_calls()
        launch_all(1500)
        ctypes.string_at(observer.calls).decode().split().count("cuEventRecord")
    """

    assert paced(30)(scenario) <= 12  # two for each millisecond


def test_a_long_kernel_after_many_short_ones_does_not_fill_the_queue(paced):
    scenario = """
        short, long = kernel(0.02), kernel(50)
        seconds(short.launch, 5000)
        1000 * 5 / seconds(lambda: (seconds(long.launch, 1000), call("cuStreamSynchronize", 0)))
    """

    assert paced(30)(scenario) == pytest.approx(30, abs=1)


def test_a_stream_is_not_charged_for_waiting_for_a_collective_in_another(paced):
    """PyTorch overlaps its collectives with kernels in this way."""
    scenario = """
        function = get("cuModuleGetFunction", get("cuModuleLoadData", PTX + b".entry ncclAllReduce"), b"ncclAllReduce")
        values = (ctypes.c_uint(1), ctypes.c_uint(5_000_000))
        parameters = (ctypes.c_void_p * 2)(*map(ctypes.addressof, values))
        spin, stream, side, event = kernel(0.02), new_stream(), new_stream(), get("cuEventCreate", 2)
        def launch():
            spin.launch(stream)
            call("cuLaunchKernel", function, *[1] * 6, 0, side, parameters, 0)
            call("cuEventRecord", event, side)
            call("cuStreamWaitEvent", stream, event, 0)
            spin.launch(stream)
        percent(launch, stream=stream)
    """

    assert paced(10)(scenario) >= 99  # events and NVML take the rest


def test_a_failed_launch_returns_its_error(paced):
    scenario = """
        spin = kernel(10)
        errors = {error(call, "cuLaunchKernel", spin._function, 1, 1, 1, 128, 1, 1, 0, 0, 0, 0) for _ in range(100)}
        list(errors), error(call, "cuLaunchKernelEx", 0, spin._function, 0, 0), percent(spin.launch)
    """

    assert paced(25)(scenario) == [[1], 1, 25]


@pytest.mark.parametrize("long_ms", [300, 1000])
def test_a_kernel_whose_rare_launches_are_long_is_limited(paced, long_ms):
    scenario = f"""
        import random
        spin, choices = kernel(1), random.Random(1).choices
        def step(ms):
            spin.values[1].value = ms * 500_000 - 1000
            spin.launch()
            call("cuStreamSynchronize", 0)
        def percent_of(work_s):
            lengths_ms = choices([1, {long_ms}], [4, 1], k=work_s * 5000 // {long_ms})
            return sum(lengths_ms) / 10 / seconds(lambda: list(map(step, lengths_ms)))
        percent_of(10)
        percent_of(100)
    """

    assert paced(30)(scenario) == pytest.approx(30, abs=3)
