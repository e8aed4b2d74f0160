"""Which events count, when gpu-setup and dra-plugin both receive them."""

from dataclasses import replace

import pytest

from vgpu_gpus.health import encoding
from vgpu_gpus.health.relay import EventDeduplicator
from vgpu_gpus.health.values import DeviceHealth, NodeHealth
from vgpu_gpus.readings import Event, EventKind, GpuSnapshot
from vgpu_gpus.setup.events import EventLog, LoggedEvent
from vgpu_testkit.dra.values import INVENTORY

GPU = INVENTORY.gpus[0].uuid
PRIVILEGED = GpuSnapshot(inventory=replace(INVENTORY, gpus=(replace(INVENTORY.gpus[0], is_mig=True),)))
RESTRICTED = replace(PRIVILEGED, restricted=frozenset({GPU}))
SAVED = NodeHealth(boot_id="b", gpus={GPU: DeviceHealth()}, counted_until_us=10_000_000)
XID = Event(gpu=GPU, kind=EventKind.XID, code=119)
EMPTY = EventLog(boot_id="b", started_us=20_000_000, listened_us=0, gpus=frozenset({GPU}))


def logged(time_s: float, kind: str = "xid", code: int = 119) -> LoggedEvent:
    return LoggedEvent(time_us=int(time_s * 1e6), gpu=GPU, kind=kind, code=code, driver_load=7)


def started_at_100_s(stored: NodeHealth = SAVED, look: GpuSnapshot = RESTRICTED) -> EventDeduplicator:
    relay = EventDeduplicator(stored, now_us=100_000_000)
    relay.on_poll(look)
    return relay


def taken_s(relay: EventDeduplicator, *events: LoggedEvent, driver_load: int = 7) -> list[float]:
    return [event.time_us / 1e6 for _, event in relay.take_relayed(replace(EMPTY, events=events), driver_load=driver_load)]


def test_each_copy_cancels_one_equal_event_whichever_comes_first() -> None:
    relay = started_at_100_s()

    assert relay.take_own(XID, now_us=101_000_000)
    assert taken_s(relay, logged(101, code=13), logged(102), logged(103)) == [101, 103]
    assert [relay.take_own(XID, now_us=104_000_000) for _ in range(2)] == [False, True]
    assert taken_s(relay, logged(103), logged(120)) == [120]


@pytest.mark.parametrize(
    ("stored", "look", "driver_load", "expected"),
    [
        (SAVED, RESTRICTED, 7, [15, 25, 105]),
        (SAVED, PRIVILEGED, 7, [15, 25, 105]),
        (SAVED, RESTRICTED, 8, [105]),
        (replace(SAVED, gpus={}), RESTRICTED, 7, [25, 105]),
        (replace(SAVED, counted_until_us=None), RESTRICTED, 7, [25, 105]),
        (replace(SAVED, counted_until_us=None), PRIVILEGED, 7, [105]),
    ],
    ids=["restart", "privileged restart", "driver reload", "GPU reset", "update", "privileged update"],
)
def test_events_from_before_the_start(stored: NodeHealth, look: GpuSnapshot, driver_load: int, expected: list[float]) -> None:
    events = (logged(10), logged(15), logged(25), logged(30, "ecc_corrected"), logged(105), logged(106, "a_later_kind"))

    assert taken_s(started_at_100_s(stored, look), *events, driver_load=driver_load) == expected


def test_a_successor_skips_the_copy_of_what_a_privileged_process_counted() -> None:
    saved = encoding.encode_health(started_at_100_s(look=PRIVILEGED).after_own(SAVED, XID, now_us=50_000_000))

    assert taken_s(started_at_100_s(encoding.decode_health(saved), PRIVILEGED), logged(50.01), logged(51)) == [51]


def test_a_flood_of_xids_costs_four_writes_in_a_second() -> None:
    relay = started_at_100_s()
    states = [SAVED]

    for time_ms in range(100_000, 101_000):
        states.append(relay.after_own(states[-1], XID, now_us=time_ms * 1000))

    assert len({state.counted_until_us for state in states[1:]}) == 4


def test_corrected_errors_cost_no_write() -> None:
    assert started_at_100_s().after_relayed(SAVED, replace(EMPTY, events=(logged(105, "ecc_corrected"),))) == SAVED


def test_a_flood_does_not_push_another_error_out_of_the_log() -> None:
    log = EMPTY.with_event(logged(30))

    for _ in range(300):
        log = log.with_event(logged(30, code=13))

    assert [event.code for event in log.events] == [119, *[13] * 255]
    assert [event.time_us for event in log.events[-2:]] == [30_000_299, 30_000_300]
