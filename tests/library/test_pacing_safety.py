"""What the compute limit must not do to a program. Each process has a virtual clock, so `seconds` is exact."""

import pytest

from vgpu_state.container_abi import LEDGER
from vgpu_testkit.library.pacing import OBSERVER
from vgpu_testkit.library.workloads import preload_source

pytestmark = pytest.mark.privileged

SLEEP_HOOK = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <time.h>
void (*during_sleep)(void);
int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *rest) {
    int (*next)(clockid_t, int, const struct timespec *, struct timespec *) = dlsym(RTLD_NEXT, "clock_nanosleep");
    void (*hook)(void) = during_sleep;
    during_sleep = 0;
    return hook ? hook(), 0 : next(clock, flags, time, rest);
}
"""
LAUNCHES = {
    "cuLaunchKernel": "spin.launch",
    "cuLaunchKernelEx": "spin.launch_ex",
    "cuLaunchCooperativeKernel": "lambda: call('cuLaunchCooperativeKernel', spin._function, *[1] * 6, 0, 0, spin._parameters)",
    "cuGraphLaunch": "lambda graph=capture(spin.launch): call('cuGraphLaunch', graph, 0)",
}


@pytest.fixture
def calls_of(container, paced):
    """Returns a function that lists the driver's calls during 1,600 launches of 20 microseconds."""
    preload_source(container, OBSERVER)
    scenario = """
        spin, observer = kernel(0.02), ctypes.CDLL(None)
        launch = {}
        seconds(launch, 100)
        observer.clear_calls()
        seconds(launch, 1600)
        ctypes.string_at(observer.calls).decode().split()
    """
    return lambda cores, launch: paced(cores)(scenario.format(launch))


@pytest.mark.parametrize("name", LAUNCHES)
def test_a_launch_without_cores_makes_no_other_call(calls_of, name):
    assert calls_of(0, LAUNCHES[name]) == [name] * 1600


def test_short_launches_share_their_events_and_make_one_other_call(calls_of):
    calls = calls_of(30, LAUNCHES["cuLaunchKernel"])

    assert calls.count("cuEventRecord") == pytest.approx(80, abs=20)  # two for about each millisecond
    assert len(calls) < 2.5 * 1600


def test_the_time_of_an_unfinished_event_is_never_read(container, paced):
    """The driver would log that as an error, and it keeps only about 100."""
    preload_source(container, OBSERVER)
    scenario = """
        spin, stream = kernel(1), new_stream()
        block(stream)
        seconds(lambda: spin.launch(stream), 20)
        ctypes.string_at(ctypes.CDLL(None).calls).decode().split().count("cuEventElapsedTime")
    """

    assert paced(30)(scenario) == 0


def test_each_function_that_launches_is_limited(paced):
    program = paced(25)

    percents = [
        program(f"flags, spin = {flags}, kernel(10); percent({launch})") for flags in (1, 2) for launch in LAUNCHES.values()
    ]

    assert percents == [25] * 8


def test_a_resize_takes_effect_in_a_running_process(container, paced):
    program, percents = paced(0), []
    program("spin = kernel(10)")

    for cores in (100, 20, 60, 100, 40):
        container.resize(container.slot(cores=cores))
        percents.append(program("percent(spin.launch)"))

    assert percents == [100, 20, 60, 100, 40]


def test_a_short_request_after_a_rest_runs_at_full_speed(paced):
    scenario = """
        spin = kernel(1)
        def request():
            time.sleep(0.5)
            return seconds(lambda: (seconds(spin.launch, 50), call("cuStreamSynchronize", 0)))
        [round(request(), 3) for _ in range(3)]
    """

    assert paced(30)(scenario) == [0.05] * 3


def test_a_capture_is_neither_delayed_nor_changed(paced):
    scenario = """
        spin, stream, graph, nodes = kernel(10), new_stream(), c_uint64(), c_uint64()
        run_up_debt()
        call("cuStreamBeginCapture", stream, 0)
        capturing_s = seconds(lambda: spin.launch(stream), 100)
        call("cuStreamEndCapture", stream, byref(graph))
        call("cuGraphGetNodes", graph, 0, byref(nodes))
        round(capturing_s, 3), nodes.value, round(seconds(spin.launch))
    """

    assert paced(10)(scenario) == [0, 100, 2]


@pytest.mark.parametrize("launcher", ["work()", "in_thread(work)()"], ids=["same-thread", "other-thread"])
def test_launches_beside_a_capture_are_limited_and_leave_it_valid(paced, launcher):
    scenario = f"""
        spin, capturing, stream, graph, event = kernel(10), new_stream(), new_stream(), c_uint64(), get("cuEventCreate", 0)
        def work():
            duration_s, mode = seconds(lambda: spin.launch(stream), 500), ctypes.c_int(0)
            call("cuThreadExchangeStreamCaptureMode", byref(mode))
            return round(duration_s / 5), mode.value
        call("cuStreamBeginCapture", capturing, 0)
        result, ended = {launcher}, error(call, "cuStreamEndCapture", capturing, byref(graph))
        call("cuStreamBeginCapture", capturing, 0)
        result, ended, error(call, "cuEventQuery", event)
    """

    # The last value shows that the driver rejects the library's kind of call in the program's own mode.
    assert paced(25)(scenario) == [[4, 0], 0, 900]


def test_an_unfinished_launch_holds_up_no_other_stream(paced):
    scenario = """
        short, long, stream = kernel(0.02), kernel(10), new_stream()
        block(new_stream())
        round(seconds(lambda: short.launch(stream), 200), 2), percent(lambda: long.launch(stream), stream=stream)
    """

    short_s, percent = paced(30)(scenario)

    assert short_s == 0
    assert percent >= 30


def test_launches_behind_a_kernel_that_never_ends_wait_only_once(paced):
    scenario = """
        streams = [new_stream() for _ in range(40)]
        def fill(stream):
            block(stream)
            seconds(lambda: kernel(1).launch(stream), 20)
        round(seconds(lambda: fill(streams.pop()), 40))
    """

    assert paced(30)(scenario) == 2


def test_a_green_context_leaves_no_pacer_and_no_event(container, paced):
    preload_source(container, OBSERVER)
    scenario = """
        spin, observer = kernel(1), ctypes.CDLL(None)
        def resident_kib():
            return int(open("/proc/self/statm").read().split()[1]) * 4
        def one_life():
            green, context = c_uint64(), c_uint64()
            assert cuda.cuGreenCtxCreate(byref(green), None, 0, 1) == cuda.cuCtxFromGreenCtx(byref(context), green) == 0
            call("cuCtxPushCurrent", context)
            seconds(spin.launch, 3)
            get("cuCtxPopCurrent")
            assert cuda.cuGreenCtxDestroy(green) == 0
        one_life()
        observer.clear_calls()
        before_kib = resident_kib()
        seconds(one_life, 100)
        calls = ctypes.string_at(observer.calls).decode().split()
        resident_kib() - before_kib, calls.count("cuEventCreate"), calls.count("cuEventDestroy_v2")
    """

    grown_kib, created, destroyed = paced(30)(scenario)

    assert grown_kib < 6000  # a pacer has 100 KB, and the address sanitizer keeps 4 MB of freed memory
    assert created == destroyed >= 200


def test_a_green_context_is_made_current_only_to_create_events(container, paced):
    """cuda.h allows it to be current in one thread at a time."""
    preload_source(container, OBSERVER)
    scenario = """
        spin, observer, green, context = kernel(10), ctypes.CDLL(None), c_uint64(), c_uint64()
        assert cuda.cuGreenCtxCreate(byref(green), None, 0, 1) == cuda.cuCtxFromGreenCtx(byref(context), green) == 0
        call("cuCtxPushCurrent", context)
        stream = new_stream()
        get("cuCtxPopCurrent")
        percent(lambda: spin.launch(stream), stream=stream)
        observer.clear_calls()
        percent(lambda: spin.launch(stream), stream=stream), ctypes.string_at(observer.calls).count(b"cuCtxPushCurrent")
    """

    assert paced(25)(scenario) == [25, 0]


def test_a_damaged_account_delays_a_launch_by_four_seconds_at_most(paced):
    scenario = f"""
        import random
        spin = kernel(10)
        def damaged(seed):
            with open({LEDGER!r}, "r+b") as ledger:
                size = ledger.seek(0, os.SEEK_END) - ledger.seek(AFTER_ROWS)
                ledger.write(random.Random(seed).randbytes(size) if seed > 255 else bytes([seed]) * size)
            return max(seconds(lambda: (spin.launch(), call("cuStreamSynchronize", 0))) for _ in range(20))
        AFTER_ROWS = 8 + 1024 * 392
        round(max(map(damaged, [0, 0x7F, 0x80, 0xFF, *range(256, 290)])), 1)
    """

    assert paced(25)(scenario) == 4


def test_streams_may_be_destroyed_while_their_kernels_run(paced):
    scenario = """
        spin = kernel(10)
        def launch():
            stream = new_stream()
            spin.launch(stream)
            call("cuStreamDestroy", stream)
            call("cuCtxSynchronize")
        percent(launch, count=3000)
    """

    assert paced(30)(scenario) == pytest.approx(30, abs=3)


@pytest.mark.parametrize(
    ("driver_of", "faults"),
    [("cuda", [{"function": "cuCtxGetId", "error": 801}]), ("ctypes.CDLL(alias)", [])],
    ids=["seen-by-a-hook", "seen-by-its-id"],
)
def test_a_context_may_end_while_its_kernels_are_timed(container, paced, driver_of, faults):
    container.driver.update(faults=faults)
    alias = container.driver.folder / "alias.so"
    alias.symlink_to("libcuda.so.1")
    scenario = f"""
        alias = {str(alias)!r}
        def one_life():
            spin = kernel(10)
            result = percent(spin.launch)
            spin.launch()
            assert {driver_of}.cuDevicePrimaryCtxRelease_v2(0) == 0
            start()
            return result
        [one_life() for _ in range(3)]
    """

    assert paced(25)(scenario) == [pytest.approx(25, abs=1)] * 3


def test_a_context_may_end_while_a_launch_pauses(container, paced):
    """The runtime releases its context at exit, while other threads still run."""
    preload_source(container, SLEEP_HOOK)
    scenario = """
        long, release = kernel(2000), ctypes.CFUNCTYPE(None)(lambda: (call("cuDevicePrimaryCtxRelease", 0), time.sleep(0.1))[1])
        seconds(long.launch, 2)
        time.sleep(4.5)
        ctypes.c_void_p.in_dll(ctypes.CDLL(None), "during_sleep").value = ctypes.cast(release, ctypes.c_void_p).value
        result = error(long.launch)
        start()
        result, percent(kernel(10).launch)
    """

    assert paced(25)(scenario) == [201, 25]


def test_a_stream_whose_context_the_driver_does_not_tell_is_limited(driver, paced):
    """Some drivers answer so for the stream of a green context."""
    driver.update(faults=[{"function": "cuStreamGetCtx", "error": 801}])

    assert paced(25)("spin, stream = kernel(10), new_stream(); percent(lambda: spin.launch(stream), stream=stream)") == 25


def test_a_launch_into_a_stream_of_another_context_is_limited(paced):
    scenario = """
        spin, stream = kernel(10), new_stream()
        other = get("cuCtxCreate", 0, 0, 0, 0)
        percent(lambda: spin.launch(stream), stream=stream), get("cuCtxGetCurrent") == other
    """

    assert paced(25)(scenario) == [25, True]


def test_a_forked_child_gets_the_drivers_error_at_once(paced):
    scenario = """
        spin = kernel(10)
        run_up_debt()
        if (child := os.fork()) == 0:
            began = time.monotonic()
            result = error(spin.launch)
            os._exit(result if time.monotonic() - began < 0.001 else 99)
        os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), percent(spin.launch)
    """

    assert paced(25)(scenario) == [3, 25]


def test_threads_may_launch_into_one_stream(paced):
    scenario = """
        spin = kernel(1)
        def work():
            return error(seconds, spin.launch, 500)
        [finish() for finish in [in_thread(work) for _ in range(4)]]
    """

    assert paced(30)(scenario) == [0] * 4


@pytest.mark.parametrize("function", ["cuEventCreate", "cuEventRecord", "cuEventElapsedTime", "cuFuncGetName", "cuCtxGetId"])
def test_a_failure_of_the_librarys_own_call_fails_no_launch(driver, paced, function):
    driver.update(faults=[{"function": function, "error": 999}])

    assert paced(30)("spin = kernel(10); percent(spin.launch)") >= 30


def test_pacing_starts_no_thread_and_catches_no_signal(paced):
    scenario = """
        def status():
            return [line for line in open("/proc/self/status") if line.startswith(("Threads", "SigCgt", "SigBlk", "SigIgn"))]
        spin, before = kernel(10), status()
        percent(spin.launch), status() == before
    """

    assert paced(25)(scenario) == [25, True]
