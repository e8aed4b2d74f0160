"""A lasting fault is logged once."""

import asyncio

from vgpu_daemon import waiting
from vgpu_daemon.faults import Fault, Faults


def test_a_reason_is_told_when_it_begins_and_when_it_changes() -> None:
    fault = Fault()

    assert [fault.begins(reason) for reason in ("disk full", "disk full", "read-only", "disk full")] == [True, False, True, True]


def test_reason_is_reported_again_after_a_recovery() -> None:
    fault = Fault()
    fault.begins("disk full")

    assert [fault.end(), fault.end()] == [True, False]

    assert fault.begins("disk full")


def test_the_end_of_one_fault_leaves_those_of_other_things() -> None:
    faults = Faults[str]()
    faults.begins("a", "busy")
    faults.begins("b", "busy")

    assert [faults.end("a"), faults.end("a")] == [True, False]

    assert list(faults) == ["b"]


def test_faults_of_several_subjects_are_tracked_separately() -> None:
    faults = Faults[str]()

    assert faults.replace({"a": "busy", "b": "busy"}) == {"a": "busy", "b": "busy"}
    assert faults.replace({"a": "busy", "b": "gone"}) == {"b": "gone"}
    assert faults.replace({"b": "gone"}) == {}
    assert faults.replace({"a": "busy"}) == {"a": "busy"}


def test_what_is_not_kept_is_told_again() -> None:
    faults = Faults[str]()
    faults.begins("a", "busy")
    faults.begins("b", "busy")

    faults.keep({"b"})

    assert (faults.begins("a", "busy"), faults.begins("b", "busy")) == (True, False)


async def test_an_event_ends_a_wait_and_so_does_the_time() -> None:
    event = asyncio.Event()

    before = await waiting.is_set_within(event, 0.01)
    asyncio.get_running_loop().call_later(0.01, event.set)

    assert (before, await waiting.is_set_within(event, None)) == (False, True)
