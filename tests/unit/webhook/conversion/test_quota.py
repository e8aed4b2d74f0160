"""ResourceQuotas on legacy resource names limit converted pods."""

import asyncio
import json

import pytest

from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.clocks import Clocks
from vgpu_testkit.webhook.legacy import box, pod
from vgpu_testkit.webhook.objects import metadata
from vgpu_testkit.webhook.quotas import MEMORY, SMALL, Replica, set_quota
from vgpu_testkit.webhook.slices import Object


async def test_pod_beyond_the_quota_is_rejected_in_the_words_of_kubernetes(replica: Replica) -> None:
    assert await replica.admit("a", pod(box(gpumem=9000))) == (
        f"exceeded quota: gpus, requested: {MEMORY}=9000, used: {MEMORY}=0, limited: {MEMORY}=4000",
    )


@pytest.mark.parametrize(
    ("document", "key", "amount"),
    [
        (pod(box(gpu=2, gpumem=3000)), MEMORY, 3000),
        (pod(box(gpu=2, gpumem=3000)), "limits.nvidia.com/gpumem", 6000),
        (pod(box(gpu=2, gpucores=30)), "limits.nvidia.com/gpucores", 60),
        (pod(SMALL), "requests.nvidia.com/gpu", 1),
        (pod(box(gpu=2), schedulerName="hami-scheduler"), "requests.nvidia.com/gpucores", 100),
        (pod(box(gpucores=30)), "limits.nvidia.com/gpumem", 81079),
        (pod(box(gpumem_percentage=50), annotations={"nvidia.com/use-gputype": "L4"}), "limits.nvidia.com/gpumem", 11277),
        (pod(box(vgpu_number=2)), "requests.nvidia.com/vgpu-cores", 100),
        (pod(box(vgpu_memory=500), box("b", vgpu_number=2)), "requests.nvidia.com/vgpu-number", 3),
        (pod(box(gpumem=16000), initContainers=[box("i", gpumem=12000)]), MEMORY, 16000),
        (pod(SMALL, initContainers=[box("s", restart="Always", gpumem=500), box("i", gpumem=4000)]), MEMORY, 4500),
        (pod(SMALL, initContainers=[box("i", gpumem=4000), box("s", restart="Always", gpumem=500)]), MEMORY, 4000),
    ],
)
async def test_pod_is_charged_as_before(bench: Bench, replica: Replica, document: Object, key: str, amount: int) -> None:
    set_quota(bench, {key: str(amount - 1)})
    assert await replica.admit("a", document) == (Mentions(f"requested: {key}={amount},"),)

    set_quota(bench, {key: str(amount)})
    assert await replica.admit("a", document) == ()


@pytest.mark.parametrize("key", ["limits.nvidia.com/gpu", "limits.nvidia.com/gpucores", "limits.nvidia.com/vgpu-memory", "pods"])
async def test_keys_that_did_not_count_the_pod_are_ignored(bench: Bench, replica: Replica, key: str) -> None:
    set_quota(bench, {key: "0"})

    assert await replica.admit("a", pod(SMALL, box("b", vgpu_memory=500))) == ()


@pytest.mark.parametrize("is_watched", [True, False])
async def test_decision_lists_the_quotas_once(bench: Bench, replica: Replica, is_watched: bool) -> None:
    deciding = replica if is_watched else Replica(bench)
    bench.server.requests.clear()

    assert await deciding.admit("a", pod(box(gpumem=9000))) == (Mentions("exceeded quota"),)

    assert deciding.status.has_quota("lab") == is_watched
    assert bench.server.requests.count("list resourcequotas") == 1


@pytest.mark.usefixtures("replica")
async def test_quota_uses_the_names_and_the_unit_of_the_site(bench: Bench) -> None:
    set_quota(bench, {"limits.nvidia.com/mem": "7"})

    assert await Replica(bench, "resourceMemoryName=nvidia.com/mem", 1024).admit("a", pod(box(gpu=2, mem=4))) == (
        Mentions("mem=8,"),
    )


@pytest.mark.parametrize(
    ("scope", "inside", "outside"),
    [
        ({"scopeName": "Terminating"}, {"activeDeadlineSeconds": 5}, {}),
        ({"scopeName": "NotTerminating"}, {}, {"activeDeadlineSeconds": 5}),
        ({"operator": "In", "values": ["high"]}, {"priorityClassName": "high"}, {"priorityClassName": "low"}),
        ({"operator": "NotIn", "values": ["high"]}, {}, {"priorityClassName": "high"}),
        ({}, {"priorityClassName": "high"}, {}),
        ({"operator": "DoesNotExist"}, {}, {"priorityClassName": "high"}),
        (
            {"scopeName": "CrossNamespacePodAffinity"},
            {"affinity": {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"namespaceSelector": {}}]}}},
            {},
        ),
    ],
)
async def test_scopes_apply_only_to_requests(
    bench: Bench, replica: Replica, scope: Object, inside: Object, outside: Object
) -> None:
    selector = {"matchExpressions": [{"scopeName": "PriorityClass", "operator": "Exists", **scope}]}
    set_quota(bench, {MEMORY: "0", "limits.nvidia.com/gpumem": "0"}, scopeSelector=selector)

    assert await replica.admit("a", pod(SMALL, **inside)) == (Mentions("limits.nvidia.com/gpumem"), Mentions(MEMORY))
    assert await replica.admit("a", pod(SMALL, **outside)) == (Mentions("limits.nvidia.com/gpumem"),)


async def test_concurrent_pods_on_two_replicas_do_not_exceed_the_quota(bench: Bench, replica: Replica) -> None:
    set_quota(bench, {MEMORY: "10000"})
    replicas = (replica, Replica(bench))

    rejections = await asyncio.gather(*(replicas[i % 2].admit(f"pod-{i}") for i in range(12)))

    assert rejections.count(()) == 3


async def test_reservation_allows_a_retry_and_expires_if_the_pod_is_never_stored(bench: Bench, replica: Replica) -> None:
    assert await replica.admit("dry", is_dry_run=True) == await replica.admit("a") == await replica.admit("a") == ()
    await bench.time.advance(43)
    assert await replica.admit("b") == (Mentions("3000 is reserved"),)

    await bench.time.advance(4)

    assert await replica.admit("b") == ()


async def test_gated_pod_counts_as_in_a_native_quota(bench: Bench, replica: Replica) -> None:
    queued = await replica.converted("a")
    await bench.put("pods", {**queued, "spec": {**queued["spec"], "schedulingGates": [{"name": "example.com/queue"}]}})

    assert await replica.admit("b")


async def test_deleted_pod_frees_its_quota_at_once(bench: Bench, replica: Replica) -> None:
    await replica.admit("a")
    await bench.put("pods", await replica.converted("a"))
    assert await replica.admit("b") == (Mentions(f"used: {MEMORY}=3000,"),)

    bench.server.delete("pods", "a", "lab")
    await bench.settle()

    assert await replica.admit("b") == ()


async def test_unconverted_pods_count_but_terminated_and_stuck_pods_do_not(bench: Bench, replica: Replica) -> None:
    stuck = {"deletionTimestamp": "1969-01-01T00:00:00Z", "deletionGracePeriodSeconds": 30}
    bench.server.put("pods", pod(box(gpumem=2000)) | {"metadata": metadata("on-hami")})
    bench.server.put("pods", pod(SMALL) | {"metadata": metadata("stuck") | stuck})
    bench.server.put("pods", await replica.converted("done") | {"status": {"phase": "Succeeded"}})

    assert await replica.admit("a") == (Mentions(f"used: {MEMORY}=2000,"),)


@pytest.mark.parametrize("text", ["", "[]", '{"main": 1}', '{"main": {"nvidia.com/gpumem": "-5"}}'])
async def test_damaged_annotation_does_not_block_the_namespace(bench: Bench, replica: Replica, text: str) -> None:
    bench.server.put("pods", pod(box()) | {"metadata": metadata("b") | {"annotations": {"manager.nvidia.com/old-names": text}}})

    assert await replica.admit("a") == ()


async def test_unreadable_quotas_reject_the_pod_only_while_the_component_is_installed(bench: Bench, replica: Replica) -> None:
    bench.server.failures["list resourcequotas"] = 403
    assert await replica.admit("a") == (Mentions("cannot be evaluated", "403"),)

    replica.is_installed = False

    assert await replica.admit("a") == ()


@pytest.mark.parametrize("minutes_ahead", [5, -5])
async def test_reservation_lasts_45_s_for_a_replica_with_another_clock(
    bench: Bench, replica: Replica, monkeypatch: pytest.MonkeyPatch, minutes_ahead: int
) -> None:
    with Clocks(bench.server, monkeypatch).ahead(minutes=minutes_ahead):
        assert await Replica(bench).admit("a") == ()

    await bench.time.advance(43)
    assert await replica.admit("b") == (Mentions("3000 is reserved"),)
    await bench.time.advance(4)
    assert await replica.admit("b") == ()


@pytest.mark.parametrize("stored", [0, 1])
async def test_pod_that_a_controller_retries_under_new_names_reserves_once(bench: Bench, replica: Replica, stored: int) -> None:
    for number in range(stored):
        await bench.put("pods", await replica.replica(f"web-{number}"))

    assert [await replica.admit_replica(f"web-try-{number}") for number in range(8)] == [()] * 8

    assert await replica.admit("other", pod(box(gpumem=4000))) == (Mentions("(1000 is reserved"),)


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_pods_of_one_batch_reserve_separately(bench: Bench, replica: Replica, is_deleted: bool) -> None:
    """After three successes, a controller sends four requests at once."""
    set_quota(bench, {MEMORY: "3k" if is_deleted else "6k"})
    for number in range(3):
        await bench.put("pods", await replica.replica(f"web-{number}"))
        if is_deleted:
            bench.server.delete("pods", f"web-{number}", "lab")

    assert [bool(await replica.admit_replica(f"web-{number}")) for number in range(3, 7)] == [False, False, False, True]


async def test_attempt_that_has_timed_out_does_not_void_its_retry(bench: Bench, replica: Replica) -> None:
    """The slow replica still decides it, together with another pod."""
    slow = Replica(bench, delay_s=1)
    late = asyncio.create_task(asyncio.wait_for(slow.admit_replica("web-late"), 0.5))
    other = asyncio.create_task(asyncio.wait_for(slow.admit("other"), 10))
    with pytest.raises(TimeoutError):
        await late

    assert await replica.admit_replica("web-retry") == ()

    assert await other == ()
    (lease,) = bench.server.names("leases")
    reserved = bench.server.get("leases", lease, "vgpu-manager")["metadata"]["annotations"]["manager.nvidia.com/reservations"]
    assert [reservation["name"] for reservation in json.loads(reserved).values()] == ["web-retry", "other"]


async def test_batch_after_a_successful_retry_reserves_separately(bench: Bench, replica: Replica) -> None:
    set_quota(bench, {MEMORY: "2k"})
    for name in ("web-failed", "web-0"):
        await replica.admit_replica(name)

    with bench.server.watches_delayed():
        bench.server.put("pods", await replica.replica("web-0"))

        assert [bool(await replica.admit_replica(name)) for name in ("web-1", "web-2")] == [False, True]


async def test_pods_of_others_do_not_count_as_successes_of_a_retrying_controller(bench: Bench, replica: Replica) -> None:
    other = await replica.replica("api-0")
    other["metadata"]["ownerReferences"][0]["uid"] = "api-uid"
    listed = other | {"metadata": other["metadata"] | metadata("api-1")}
    set_quota(bench, {MEMORY: "3k"})
    await bench.put("pods", other)

    with bench.server.watches_delayed():
        bench.server.put("pods", listed)

        assert [await replica.admit_replica(f"web-try-{number}") for number in range(4)] == [()] * 4


async def test_pods_with_a_forged_controller_reserve_separately(replica: Replica) -> None:
    assert [bool(await replica.admit_replica(f"web-{number}", "tenant")) for number in range(5)] == [False] * 4 + [True]
