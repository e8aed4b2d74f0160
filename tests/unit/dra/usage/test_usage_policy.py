"""Which readings a claim gets, which changes count, and how a claim with several containers is paced."""

import json
from dataclasses import replace

import pytest

from vgpu_dra.usage.policy import changes
from vgpu_dra.usage.policy.attribution import readings_by_claim, result_of
from vgpu_dra.usage.policy.pacing import Pacer
from vgpu_state.objects.claim_usage import ClaimReading, decode_data, encode_data
from vgpu_state.objects.extensions import Extension, Target
from vgpu_state.usage import ContainerUsage, DeviceUsage, NodeUsage
from vgpu_testkit.dra.values import CLAIM, CLAIM_UID, GIB, MIB, POD, RECORD, TRAINER, WHOLE, gpu_uuid
from vgpu_testkit.kubectl.scheduling import published
from vgpu_testkit.used_machine.scene import RTX_2070

PART = DeviceUsage(gpu_uuid=gpu_uuid(5), device="vgpu-5", claim=CLAIM.name, observed_s=7200)


def reading(container: str = "main", *, has_exited: bool = False, **fields) -> ClaimReading:
    return ClaimReading(pod="train", pod_uid="1", container=container, part=replace(PART, **fields), has_exited=has_exited)


def keyed(*readings: ClaimReading) -> changes.Readings:
    return {changes.key_of(reading): reading for reading in readings}


def write_times(readings: list[ClaimReading], *times_s: int) -> list[int]:
    """Returns those of the times at which the claim is written."""
    pacer, written = Pacer(7), []
    for now_s in times_s:
        pacer.observe({CLAIM_UID: readings}, now_s)
        if pacer.plan_write(now_s):
            pacer.note_written(CLAIM_UID, now_s)
            written.append(now_s)
    return written


@pytest.mark.parametrize(("part", "count"), [(PART, 1), (replace(PART, device="vgpu-6"), 0)])
def test_claim_gets_only_readings_of_its_devices(part: DeviceUsage, count: int) -> None:
    container = ContainerUsage(namespace=CLAIM.namespace, pod="train", pod_uid="1", container="main", parts=(part,))

    assert len(readings_by_claim(NodeUsage(node="a", gpus=(), containers=(container,)), [RECORD], devices=())[CLAIM_UID]) == count


def test_status_of_a_share_has_the_published_capacity_without_the_drivers_reserve() -> None:
    container = ContainerUsage(namespace=CLAIM.namespace, pod="train", pod_uid="1", container="main", parts=(PART,))
    devices = [device for part in published("a", replace(RTX_2070, minor=5)) for device in part["spec"].get("devices", ())]

    readings = readings_by_claim(NodeUsage(node="a", gpus=(), containers=(container,)), [RECORD], devices)[CLAIM_UID]

    assert [entry.capacity_bytes for entry in decode_data(json.loads(encode_data(readings, time_s=0)))[1]] == [7786 * MIB]


@pytest.mark.parametrize(
    ("max_bytes", "neighbor_mib", "unreserved_bytes"), [(6 * GIB, 1024, 6250 * MIB), (6 * GIB, 8000, 0), (None, 1024, None)]
)
def test_only_a_borrower_learns_what_the_shares_of_its_gpu_leave(max_bytes, neighbor_mib, unreserved_bytes) -> None:
    def record(name: str, device: str, mib: int, **fields):
        share = replace(TRAINER, device=device, consumed=replace(TRAINER.consumed, memory_bytes=mib * MIB))
        return replace(RECORD, claim=replace(CLAIM, name=name, uid=name), results=(share,), **fields)

    part = replace(PART, claim="own", memory_max_bytes=max_bytes)
    container = ContainerUsage(namespace=CLAIM.namespace, pod="train", pod_uid="1", container="main", parts=(part,))
    devices = [device for part in published("a", replace(RTX_2070, minor=5)) for device in part["spec"].get("devices", ())]
    records = record("own", "vgpu-5", 512), record("near", "vgpu-5", neighbor_mib, is_stale=True), record("far", "vgpu-1", 99)

    readings = readings_by_claim(NodeUsage(node="a", gpus=(), containers=(container,)), iter(records), devices)["own"]

    assert [entry.unreserved_bytes for entry in decode_data(json.loads(encode_data(readings, time_s=0)))[1]] == [unreserved_bytes]


def test_extension_gets_no_readings() -> None:
    extension = replace(RECORD, results=(TRAINER,), extension=Extension(target=Target(pod=POD, container="main"), home="home"))

    assert readings_by_claim(NodeUsage(node="a", gpus=(), containers=()), [extension], devices=()) == {}


def test_readings_of_all_gpus_go_to_the_first_result_of_the_admin_device() -> None:
    first, second = (replace(WHOLE, device="admin", gpu_uuid=gpu_uuid(index), has_admin_access=True) for index in (4, 5))

    assert result_of(reading(device="admin"), replace(RECORD, results=(WHOLE, first, second))) == first


@pytest.mark.parametrize(
    ("has_change", "fields"),
    [
        (changes.has_event, {"at_memory_limit_s": 1}),
        (changes.has_event, {"has_exited": True}),
        (changes.has_new_peak, {"memory_peak_bytes": 64 * MIB}),
        (changes.has_new_peak, {"compute_peak_percent": 10}),
        (changes.has_become_idle, {"idle_s": 900}),
    ],
)
def test_change_in_one_of_several_containers_counts(has_change, fields) -> None:
    published = keyed(reading("gone"), reading("steady"), reading())

    assert not has_change(published, keyed(reading("steady"), reading()))
    assert has_change(published, keyed(reading("steady"), reading(**fields)))


@pytest.mark.parametrize(
    ("limit", "old", "new", "expected"),
    [
        (None, 0, 24, False),
        (None, 0, 25, True),
        (60, 20, 34, False),
        (60, 20, 35, True),
        (20, 15, 6, False),
        (20, 15, 5, True),
        (20, None, None, False),
        (20, None, 0, True),
        (20, 0, None, True),
    ],
)
def test_compute_usage_deviates_by_a_quarter_of_the_limit_and_at_least_ten_points(limit, old, new, expected: bool) -> None:
    published, current = (keyed(reading(compute_limit_percent=limit, compute_used_percent=used)) for used in (old, new))

    assert changes.has_deviation(published, current) == expected


@pytest.mark.parametrize(("has_exited", "expected"), [(False, True), (True, False)])
def test_missing_container_is_a_deviation_unless_it_had_exited(has_exited: bool, expected: bool) -> None:
    assert changes.has_deviation(keyed(reading(), reading("gone", has_exited=has_exited)), keyed(reading())) == expected


def test_running_container_is_written_instead_of_its_exited_predecessor() -> None:
    pacer = Pacer(7)

    pacer.observe({CLAIM_UID: [reading(), reading(has_exited=True)]}, 0)

    assert pacer.plan_write(0) == (CLAIM_UID, [reading()])


@pytest.mark.parametrize(
    ("other", "first_s"), [({"observed_s": 2}, 1015), ({"observed_s": 3}, 1000), ({"observed_s": 0, "has_exited": True}, 1000)]
)
def test_first_write_waits_until_any_container_is_observed_or_has_exited(other, first_s: int) -> None:
    assert write_times([reading(observed_s=0), reading("other", **other)], 1000, 1014, 1015) == [first_s]


def test_youngest_running_container_decides_when_to_refresh() -> None:
    readings = [reading("old"), reading("young", observed_s=300), reading("init", observed_s=5, has_exited=True)]

    assert write_times(readings, 1000, 1299, 1300) == [1000, 1300]


def test_deviation_is_written_after_a_minute_again_once_usage_was_steady_for_half_an_hour() -> None:
    pacer, written = Pacer(7), []
    for now_s in range(0, 2400, 30):
        pacer.observe({CLAIM_UID: [reading(memory_used_bytes=GIB if 30 <= now_s < 2100 else 4 * GIB)]}, now_s)
        if pacer.plan_write(now_s):
            pacer.note_written(CLAIM_UID, now_s)
            written.append(now_s)

    assert written == [0, 60, 960, 1860, 2130]


def test_claim_is_not_written_again_after_a_gap_in_the_readings() -> None:
    pacer = Pacer(7)
    pacer.observe({CLAIM_UID: [reading()]}, 0)
    pacer.note_written(CLAIM_UID, 0)

    pacer.observe({CLAIM_UID: []}, 3)
    pacer.observe({CLAIM_UID: [reading()]}, 6)

    assert pacer.plan_write(6) is None


def test_writes_back_off_while_the_api_server_is_unreachable() -> None:
    pacer, attempts = Pacer(7), []
    pacer.observe({CLAIM_UID: [reading()]}, 0)
    for now_s in range(100):
        if pacer.plan_write(now_s):
            pacer.note_unreachable(now_s)
            attempts.append(now_s)

    assert attempts == [0, 10, 30, 70]


def test_node_has_denials_until_the_last_denied_claim_is_written() -> None:
    pacer = Pacer(7)
    pacer.observe({"first": [reading()], "second": [reading()]}, 0)

    pacer.note_denied("first", 0)
    assert pacer.has_denials
    pacer.note_written("first", 10)
    assert not pacer.has_denials


def test_backoff_of_denied_writes_restarts_after_a_success() -> None:
    pacer = Pacer(7)
    pacer.observe({CLAIM_UID: [reading()]}, 0)
    pacer.note_denied(CLAIM_UID, 0)
    pacer.note_written(CLAIM_UID, 10)

    pacer.note_denied(CLAIM_UID, 100)

    assert [pacer.plan_write(now_s) is not None for now_s in (109, 110)] == [False, True]
