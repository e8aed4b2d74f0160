"""What a launch is charged, and when that changes. Each process has a virtual clock, so `seconds` is exact."""

import pytest

from vgpu_testkit.library.pacing import OBSERVER
from vgpu_testkit.library.workloads import preload_source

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
        share, round(seconds(launch), 3)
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
def test_an_updated_graph_gets_a_new_price(paced, before_ms, after_ms, count):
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

    assert 29 <= paced(30)(scenario) <= 40  # the first 200 ms of debt and the last launches are free


def test_over_a_thousand_shapes_keep_their_prices(container, paced):
    """Their places in the table depend on the function's address, which differs in each run."""
    preload_source(container, OBSERVER)
    scenario = """
        spin, observer = kernel(0.02), ctypes.CDLL(None)
        def launch_all():
            for blocks in range(1, 1501):
                call("cuLaunchKernel", spin._function, blocks, 1, 1, 1, 1, 1, 0, 0, spin._parameters, 0)
        launch_all()
        observer.clear_calls()
        launch_all()
        ctypes.string_at(observer.calls).decode().split().count("cuFuncGetName")
    """

    assert paced(30)(scenario) == 0  # only a new shape's name is read


def test_a_failed_launch_returns_its_error_and_sets_no_price(paced):
    scenario = """
        spin = kernel(10)
        errors = {error(call, "cuLaunchKernel", spin._function, 1, 1, 1, 128, 1, 1, 0, 0, 0, 0) for _ in range(100)}
        list(errors), error(call, "cuLaunchKernelEx", 0, spin._function, 0, 0), percent(spin.launch)
    """

    assert paced(25)(scenario) == [[1], 1, 25]


@pytest.mark.parametrize("long_ms", [300, 1000])
def test_a_kernel_whose_rare_launches_are_long_is_limited_in_the_end(paced, long_ms):
    """At first they look like waits for a peer. They come at random, so a few of them say little about their mean."""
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
        percent_of(200)
        percent_of(100)
    """

    assert paced(30)(scenario) == pytest.approx(30, abs=3)
