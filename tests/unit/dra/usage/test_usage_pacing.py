"""When a node writes its claims' usage."""

import random
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from vgpu_dra.usage.policy.pacing import Pacer
from vgpu_state.ids import ClaimUid
from vgpu_state.objects.claim_usage import ClaimReading
from vgpu_state.usage import DeviceUsage

GIB = 1 << 30
PART = DeviceUsage(
    gpu_uuid="GPU-0",
    device="vgpu-0",
    memory_limit_bytes=8 * GIB,
    memory_used_bytes=4 * GIB,
    memory_peak_bytes=4 * GIB,
    compute_used_percent=50,
    compute_peak_percent=60,
    observed_s=7200,
    idle_s=0,
)


def reading(*, has_exited: bool = False, **fields: Any) -> list[ClaimReading]:
    return [ClaimReading(pod="train", pod_uid="1", container="main", part=replace(PART, **fields), has_exited=has_exited)]


def writes(
    at: Callable[[int], list[ClaimReading]],
    *,
    until_s: int,
    claims: int = 1,
    cap: int = 7,
    is_denied: Callable[[str, int], bool] = lambda *_: False,
) -> list[tuple[int, str, ClaimReading]]:
    """Each attempt to write, if the monitor is polled every three seconds."""
    pacer, found = Pacer(cap), []
    for now_s in range(0, until_s, 3):
        pacer.observe({ClaimUid(f"{number:03}"): at(now_s) for number in range(claims)}, now_s)
        while planned := pacer.plan_write(now_s):
            uid, readings = planned
            (pacer.note_denied if is_denied(uid, now_s) else pacer.note_written)(uid, now_s)
            found.append((now_s, str(uid), readings[0]))
    return found


def times(at: Callable[[int], list[ClaimReading]], **options: Any) -> list[int]:
    return [time_s for time_s, _, _ in writes(at, **options)]


def test_unchanged_usage_is_refreshed_every_15_minutes() -> None:
    assert times(lambda _: reading(), until_s=2000) == [0, 900, 1800]


def test_young_container_is_written_at_its_second_sample_and_then_as_its_observed_time_doubles() -> None:
    assert times(lambda now_s: reading(observed_s=now_s // 5 * 5), until_s=1100) == [6, 126, 252, 504, 1005]


def test_container_that_the_monitor_cannot_observe_is_written_after_15_seconds() -> None:
    assert times(lambda _: reading(observed_s=0), until_s=60) == [15]


@pytest.mark.parametrize(
    "change",
    [
        {"memory_peak_bytes": 5 * GIB},
        {"compute_peak_percent": 70},
        {"memory_limit_bytes": 12 * GIB},
        {"compute_limit_percent": 40},
        {"at_memory_limit_s": 5},
        {"idle_s": 900},
        {"has_exited": True},
    ],
    ids=str,
)
def test_event_is_written_at_once(change: dict[str, Any]) -> None:
    assert times(lambda now_s: reading(**change) if now_s >= 30 else reading(), until_s=600) == [0, 30]


def test_end_of_idling_is_written_at_once() -> None:
    assert times(lambda now_s: reading(idle_s=0 if now_s >= 30 else 5000), until_s=600) == [0, 30]


@pytest.mark.parametrize(
    "change", [{"memory_peak_bytes": 4200 << 20}, {"memory_used_bytes": 3800 << 20}, {"idle_s": 800}], ids=str
)
def test_small_change_is_not_written(change: dict[str, Any]) -> None:
    assert times(lambda now_s: reading(**change) if now_s >= 30 else reading(), until_s=600) == [0]


@pytest.mark.parametrize(("until_s", "expected"), [(80, [0]), (600, [0, 87])])
def test_freed_memory_is_written_only_if_it_stays_free_for_a_minute(until_s: int, expected: list[int]) -> None:
    assert times(lambda now_s: reading(memory_used_bytes=GIB if 30 <= now_s < until_s else 4 * GIB), until_s=600) == expected


def test_compute_is_written_as_the_mean_of_a_minute() -> None:
    found = writes(lambda now_s: reading(compute_used_percent=100 if now_s % 6 else 0), until_s=600)

    assert [(time_s, container.part.compute_used_percent) for time_s, _, container in found] == [(0, 0), (60, 50)]


def test_24_noisy_pods_write_once_in_two_minutes() -> None:
    noise = random.Random(1)

    def noisy(_: int) -> list[ClaimReading]:
        return reading(compute_used_percent=noise.randint(0, 100), memory_used_bytes=noise.randint(3700, 4096) << 20)

    assert len([time_s for time_s in times(noisy, until_s=7800, claims=24) if time_s >= 600]) == 58


def test_periodic_workload_soon_causes_only_refreshes() -> None:
    found = times(lambda now_s: reading(memory_used_bytes=GIB if now_s // 180 % 2 else 4 * GIB), until_s=4000)

    assert found == [0, 237, 477, 1377, 2277, 3177]


def test_every_claim_of_a_full_node_is_rewritten_within_an_hour() -> None:
    found = writes(lambda _: reading(), until_s=4200, claims=60)

    assert {uid for time_s, uid, _ in found if 600 < time_s <= 3861} == {f"{number:03}" for number in range(60)}


def test_one_restless_claim_gets_8_writes_and_then_one_a_minute() -> None:
    assert times(lambda now_s: reading(memory_limit_bytes=now_s), until_s=200) == [0, 3, 6, 9, 12, 15, 18, 21, 60, 120, 180]


@pytest.mark.parametrize(("cap", "claims"), [(7, 44), (12, 54)])
def test_node_gets_30_writes_and_then_its_cap_in_turn(cap: int, claims: int) -> None:
    found = writes(lambda now_s: reading(memory_limit_bytes=now_s), until_s=122, claims=claims, cap=cap)

    assert [uid for _, uid, _ in found] == [f"{number:03}" for number in range(claims)]


def on_busy_node(at: Callable[[int], list[ClaimReading]], *, until_s: int, busy_until_s: int = 9999) -> list[int]:
    """The writes of a claim that appears after ten minutes, in seconds from then. Another pod starts every ten seconds."""
    pacer, found = Pacer(7), []
    for now_s in range(-600, until_s, 3):
        readings = {ClaimUid(f"other-{now_s // 10}"): reading()} if now_s < busy_until_s else {}
        pacer.observe(readings | {ClaimUid("ours"): at(now_s) if now_s >= 0 else []}, now_s)
        while planned := pacer.plan_write(now_s):
            pacer.note_written(planned[0], now_s)
            found += [now_s] * (planned[0] == "ours")
    return found


def test_busy_node_writes_a_starting_container_once() -> None:
    def at(now_s: int) -> list[ClaimReading]:
        return reading(observed_s=now_s, memory_peak_bytes=min(now_s, 60) * GIB // 10)

    assert on_busy_node(at, until_s=600) == [75]


@pytest.mark.parametrize(
    ("before", "change", "second_s"),
    [
        ({}, {"memory_limit_bytes": 12 * GIB}, 30),
        ({}, {"at_memory_limit_s": 5}, 30),
        ({}, {"has_exited": True}, 30),
        ({"idle_s": 5000}, {}, 30),
        ({}, {"memory_peak_bytes": 5 * GIB}, 900),
        ({}, {"idle_s": 900}, 3600),
        ({}, {"memory_used_bytes": GIB}, 3600),
    ],
    ids=str,
)
def test_busy_node_postpones_only_what_can_wait(before: dict[str, Any], change: dict[str, Any], second_s: int) -> None:
    assert on_busy_node(lambda now_s: reading(**(change if now_s >= 30 else before)), until_s=3603) == [0, second_s]


def test_postponed_change_is_written_after_the_node_calms_down() -> None:
    assert on_busy_node(lambda now_s: reading(idle_s=900 * (now_s >= 30)), until_s=1200, busy_until_s=300) == [0, 903]


def test_nothing_is_written_while_the_monitor_does_not_report_the_container() -> None:
    assert times(lambda now_s: reading() if now_s < 30 else [], until_s=4000) == [0]


def test_denied_claims_are_retried_one_at_a_time_with_backoff() -> None:
    assert times(lambda _: reading(), until_s=1600, claims=3, is_denied=lambda *_: True) == [0, 0, 0, 42, 123, 285, 606, 1206]


def test_all_claims_are_written_once_a_retry_succeeds() -> None:
    found = times(lambda _: reading(), until_s=300, claims=3, is_denied=lambda _, now_s: now_s < 100)

    assert found == [0, 0, 0, 42, 123, 123, 123]


def test_denied_claim_does_not_delay_another() -> None:
    def at(now_s: int) -> list[ClaimReading]:
        return reading(memory_limit_bytes=GIB if now_s >= 90 else 2 * GIB)

    found = writes(at, until_s=100, claims=2, is_denied=lambda uid, _: uid == "000")

    assert [time_s for time_s, uid, _ in found if uid == "001"] == [0, 90]


def test_moving_limit_of_a_borrower_is_not_written_even_if_it_falls_to_the_usage() -> None:
    def at(now_s: int) -> list[ClaimReading]:
        limit_bytes = 4 * GIB if now_s // 100 % 2 else 16 * GIB
        return reading(memory_max_bytes=16 * GIB, memory_current_limit_bytes=limit_bytes, at_memory_limit_s=now_s // 100)

    assert times(at, until_s=800) == [0]


def test_borrower_that_grows_to_its_limit_is_written_at_once() -> None:
    grown = {"memory_peak_bytes": 4100 << 20, "at_memory_limit_s": 5}

    assert times(lambda now_s: reading(memory_max_bytes=16 * GIB, **(grown if now_s >= 30 else {})), until_s=600) == [0, 30]


def test_borrower_that_swings_every_five_minutes_is_soon_only_refreshed() -> None:
    def at(now_s: int) -> list[ClaimReading]:
        used_bytes = 15 * GIB if now_s // 300 % 2 else GIB
        return reading(memory_max_bytes=16 * GIB, memory_used_bytes=used_bytes, memory_peak_bytes=15 * GIB)

    assert len([time_s for time_s in times(at, until_s=7200) if time_s >= 3600]) == 4


@pytest.mark.parametrize(("until_s", "expected"), [(80, [0]), (600, [0, 87])])
def test_change_of_the_unreserved_memory_is_written_only_if_it_lasts_a_minute(until_s: int, expected: list[int]) -> None:
    def at(now_s: int) -> list[ClaimReading]:
        return [replace(reading(memory_max_bytes=16 * GIB)[0], unreserved_bytes=0 if 30 <= now_s < until_s else GIB)]

    assert times(at, until_s=600) == expected
