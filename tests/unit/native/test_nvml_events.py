"""The NVML mock delivers events to a health watcher."""

from collections.abc import Callable
from pathlib import Path

import pytest

from vgpu_simulator.node.folders import Node
from vgpu_testkit.node.mig_driver import MigDriver
from vgpu_testkit.node.nvml_calls import NvmlCalls
from vgpu_testkit.node.nvml_scenario import Program

Start = Callable[[Node, str], Program]

GPU0 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000"
GPU1 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000001"


LISTENER = """
    n.nvmlInit()
    events = n.nvmlEventSetCreate()
    for index in (0, 1):
        h = n.nvmlDeviceGetHandleByIndex(index)
        n.nvmlDeviceRegisterEvents(h, n.nvmlEventTypeXidCriticalError | n.nvmlEventTypeDoubleBitEccError, events)
    def listen(timeout_ms):
        try:
            e = n.nvmlEventSetWait(events, timeout_ms)
        except n.NVMLError as error:
            return error.value
        return [n.nvmlDeviceGetIndex(e.device), e.eventType, e.eventData, e.gpuInstanceId, e.computeInstanceId]
"""


def test_an_event_is_heard_once_when_its_gpu_and_type_are_registered(start: Start, node: Node) -> None:
    program = start(node, LISTENER + "    tell(listen(0))\n    while True: tell(listen(10000)); tell(listen(0))\n")
    assert program.hear() == 10

    node.inject_event(GPU1, 4, 0)
    node.inject_event("GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000002", 8, 31)
    node.inject_event(GPU1, 8, 79)
    assert [program.hear(), program.hear()] == [[1, 8, 79, 4294967295, 4294967295], 10]

    node.heal()
    node.inject_event(GPU0, 2, 0)
    assert [program.hear(), program.hear()] == [[0, 2, 0, 4294967295, 4294967295], 10]


@pytest.mark.parametrize(("privileged", "expected"), [("1", [13, 31, 43, 45]), ("0", [13, 43, 45])])
def test_only_a_privileged_process_gets_the_events_of_a_gpu_with_an_instance(
    start: Start, node: Node, privileged: str, expected: list[int]
) -> None:
    node.partition_gpu(GPU0)
    setting = f"    import os; os.environ['VGPU_MOCK_PRIVILEGED'] = '{privileged}'"
    program = start(node, setting + LISTENER + "    while True: tell(listen(60000)[2])\n")
    node.inject_event(GPU0, 8, 13)
    heard = [program.hear()]

    MigDriver(node).create(GPU0, 19, 0)
    node.inject_event(GPU0, 8, 31)
    node.inject_event(GPU1, 8, 43)
    while heard[-1] != 43:
        heard.append(program.hear())
    MigDriver(node).destroy(GPU0, 0)
    node.inject_event(GPU0, 8, 45)

    assert [*heard, program.hear()] == expected


def test_each_call_is_counted_once(start: Start, node: Node, tmp_path: Path) -> None:
    calls = NvmlCalls(tmp_path / "calls")
    scenario = "    listen(150); n.nvmlDeviceGetCount(); n.nvmlDeviceGetCount(); tell(0)\n"
    start(node, f"    import os; os.environ.update({calls.environment})" + LISTENER + scenario).hear()

    assert calls.names() == [
        "nvmlInitWithFlags",
        "nvmlEventSetCreate",
        *["nvmlDeviceGetHandleByIndex_v2", "nvmlDeviceRegisterEvents"] * 2,
        "nvmlEventSetWait_v2",
        *["nvmlDeviceGetCount_v2"] * 2,
    ]


def test_an_event_set_hears_events_in_the_order_of_their_ids(start: Start, node: Node) -> None:
    for xid in (13, 31, 43):
        node.inject_event(GPU0, 8, xid)
    program = start(node, LISTENER + "    tell([listen(0)[2] for _ in range(3)])\n")

    assert program.hear() == [13, 31, 43]


def test_a_later_event_set_does_not_hear_again_what_the_process_has_heard(start: Start, node: Node) -> None:
    node.inject_event(GPU0, 8, 79)
    program = start(node, LISTENER + "    tell(listen(0)[2])\n" + LISTENER + "    tell(listen(0))\n    tell(listen(10000)[2])\n")
    assert [program.hear(), program.hear()] == [79, 10]

    node.inject_event(GPU0, 8, 13)

    assert program.hear() == 13


def test_a_wait_tells_of_the_lost_gpu_after_its_events(start: Start, node: Node) -> None:
    node.inject_event(GPU1, 8, 79)
    program = start(
        node, LISTENER + "    tell('ready')\n    wait()\n    tell([n.nvmlEventSetWait(events, 0).eventData, listen(10000)])\n"
    )
    assert program.hear() == "ready"

    node.lose_gpu(GPU1)
    program.go_on()
    assert program.hear() == [79, 15]


def test_a_wait_times_out_when_nothing_happens(start: Start, node: Node) -> None:
    program = start(node, LISTENER + "    tell(listen(10))\n")

    assert program.hear() == 10


def test_invalid_event_calls_are_rejected(start: Start, node: Node) -> None:
    node.update_nvml(lambda state: state["gpus"][1].update(supported_events=0x8))
    program = start(
        node,
        """
        n.nvmlInit()
        h, events, gone = n.nvmlDeviceGetHandleByIndex(1), n.nvmlEventSetCreate(), n.nvmlEventSetCreate()
        n.nvmlEventSetFree(gone)
        tell([n.nvmlDeviceGetSupportedEventTypes(h), n.nvmlDeviceGetSupportedEventTypes(n.nvmlDeviceGetHandleByIndex(0))])
        tell([code(n.nvmlDeviceRegisterEvents, h, 0x8, events), code(n.nvmlDeviceRegisterEvents, h, 0x2, events),
              code(n.nvmlDeviceRegisterEvents, h, 0, events), code(n.nvmlDeviceRegisterEvents, h, 0x8, gone),
              code(n.nvmlEventSetWait, gone, 0), code(n.nvmlEventSetFree, gone), code(n.nvmlEventSetFree, events)])
        """,
    )

    assert program.hear() == [8, 287]
    assert program.hear() == [0, 3, 2, 2, 2, 2, 0]


def test_the_listener_keeps_one_event_set_however_often_a_wait_fails(start: Start, node: Node) -> None:
    node.fail("nvmlEventSetWait_v2", 4)
    program = start(
        node,
        """
        import structlog
        from contextlib import nullcontext
        from vgpu_gpus.nvml import events as nvml_events
        structlog.configure(logger_factory=structlog.PrintLoggerFactory(sys.stderr))
        n.nvmlInit()
        nvml_events._PAUSE_S = 0.0
        made, freed = [], []
        create, free = n.nvmlEventSetCreate, n.nvmlEventSetFree
        n.nvmlEventSetCreate = lambda: made.append(create()) or made[-1]
        n.nvmlEventSetFree = lambda events: freed.append(free(events))
        class Library:
            def borrowed(self):
                return nullcontext(1)
            def check_open(self, session): pass
        class Ear:
            def beat(self): pass
            def listening(self, monitored, unmonitored): pass
            def failed(self, reason): tell(len(made) - len(freed))
            def on_event(self, event): tell(event.code)
        nvml_events.EventListener(Library(), Ear()).start()
        wait()
        """,
    )
    assert [program.hear() for _ in range(20)] == [1] * 20

    node.heal()
    node.inject_event(GPU1, 8, 79)
    heard = program.hear()
    while heard != 79:
        assert heard == 1
        heard = program.hear()
