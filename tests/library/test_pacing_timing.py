"""A program that times its kernels with events, as autotuners do, sees no pause in them, and still gets only its `cores`."""

import pytest

pytestmark = pytest.mark.privileged

TUNER = """
    import random
    random.seed(1)
    spin, stream, measured_ms, work_ms = kernel(1), new_stream(), [], []
    def launch(work=lambda: spin.launch(stream)):
        work_ms.append(ms)
        work()
    def record():
        call("cuEventRecord", event := get("cuEventCreate", 0), stream)
        return event
    def wait():
        call("cuStreamSynchronize", stream)
    def poll():
        while error(call, "cuStreamQuery", stream):
            time.sleep(0.0003)
    def read(start, end, launches=1):
        elapsed = ctypes.c_float()
        call("cuEventElapsedTime", byref(elapsed), start, end)
        measured_ms.append(elapsed.value - launches * ms)
        call("cuEventDestroy", start), call("cuEventDestroy", end)
    def replay():
        launch(lambda: call("cuGraphLaunch", graph, stream))
    def tune():
        global ms, graph
        ms = random.uniform(1, 6)
        spin.values[1].value = int(ms * 500_000) - 1000
        graph = capture(spin.launch)
        {}
        call("cuGraphExecDestroy", graph)
    seconds(tune, 300), work_ms.clear()
    duration_s = seconds(tune, 300)
    max(measured_ms), sum(work_ms) / 10 / duration_s
"""
TIMINGS = {
    "cudnn": "launch(); wait(); start = record(); launch(); end = record(); wait(); read(start, end)",
    "several-kernels": "start = record(); seconds(launch, 10); end = record(); wait(); read(start, end, 10)",
    "graphs": "start = record(); seconds(replay, 3); end = record(); wait(); read(start, end, 3)",
    "queued-graphs": "all = [(launch(), record(), replay(), record()) for _ in range(5)]; wait(); [read(*p[1::2]) for p in all]",
    "wait-after-the-start": "start = record(); wait(); launch(); end = record(); wait(); read(start, end)",
    "wait-before-the-end": "start = record(); launch(); wait(); end = record(); wait(); read(start, end)",
    "polling": "start = record(); launch(); end = record(); poll(); read(start, end)",
}


@pytest.mark.parametrize("timing", TIMINGS.values(), ids=TIMINGS)
def test_no_pause_falls_between_a_programs_events(paced, timing):
    excess_ms, percent = paced(30)(TUNER.format(timing))

    assert excess_ms < 0.1  # the library's own events take 5 microseconds for each run
    assert percent == pytest.approx(30, rel=0.1)


@pytest.mark.parametrize(
    "step",
    ["record(), spin.launch(), wait()", "record(), spin.launch()", "record(), call('cuGraphLaunch', graph, 0)"],
    ids=["start-without-end", "never-synchronized", "graphs"],
)
def test_events_that_time_nothing_neither_lift_the_limit_nor_lengthen_pauses(paced, step):
    scenario = f"""
        spin, event = kernel(10), get("cuEventCreate", 2)
        graph, record, wait = capture(spin.launch), lambda: call("cuEventRecord", event, 0), lambda: call("cuCtxSynchronize")
        step = lambda: ({step})
        seconds(step, 500)
        steps_s = [seconds(step) for _ in range(1000)]
        round(1000 / sum(steps_s)), max(steps_s) < 0.4
    """

    assert paced(30)(scenario) == [30, True]


def test_a_thread_that_only_copies_does_not_pause_at_its_events(paced):
    scenario = """
        event = get("cuEventCreate", 2)
        copy = lambda: (call("cuEventRecord", event, 0), call("cuEventSynchronize", event))
        run_up_debt()
        copy()
        round(seconds(lambda: (copy(), time.sleep(0.001)), 100), 2)
    """

    assert paced(10)(scenario) == 0.1


def test_an_event_in_a_capture_does_not_pause(paced):
    scenario = """
        event, waits_s = get("cuEventCreate", 0), []
        run_up_debt()
        capture(lambda stream: waits_s.append(seconds(lambda: call("cuEventRecord", event, stream))))
        round(waits_s[0], 3)
    """

    assert paced(10)(scenario) == 0
