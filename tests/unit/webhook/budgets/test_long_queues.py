"""Behind a long queue a decision uses the watches, which can be late. `test_gate_races` has random sequences."""

import pytest

from vgpu_daemon import waiting
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.budgets import Lab, start_replica
from vgpu_testkit.webhook.objects import allocated, claim, devices
from vgpu_testkit.webhook.queues import budget_namespace, gated, generated, pending_pod, share
from vgpu_testkit.webhook.slices import L4, gpu, slice_of

_DECISION = ["list resourceclaims", "get namespaces", "get leases"]  # they are concurrent, and the list has one item


@pytest.fixture
async def queue(bench: Bench, lab: Lab) -> Lab:
    """The namespace with 201 gated pods, whose claims request 60 GiB each."""
    for number in range(201):
        lab.server.put("pods", gated(pending_pod(f"q{number}", "gpu")))
        lab.server.put("resourceclaims", generated(f"q{number}", "gpu", 60))
    await bench.settle()
    lab.server.requests.clear()
    return lab


async def test_creation_and_allocation_list_neither_the_claims_nor_the_pods(queue: Lab) -> None:
    queue.open_gates("q0", "q1")

    assert await queue.create(share("direct", 40)) == ()
    assert await queue.allocate("q0-gpu", "q0") == ()
    assert await queue.allocate("q1-gpu", "q1") == (Mentions("q0-gpu 60Gi, direct 40Gi"),)

    assert queue.server.requests == [*_DECISION, "create leases", "get pods", *_DECISION, "update leases", "get pods", *_DECISION]


@pytest.mark.parametrize("length", [0, 201])
async def test_deleted_claim_counts_nothing_although_the_watch_has_stalled(bench: Bench, lab: Lab, length: int) -> None:
    for number in range(length):
        lab.server.put("resourceclaims", generated(f"q{number}", "gpu", 60))
    await lab.create(share("first", 100))
    await bench.time.advance(91)
    lab.server.break_watches()

    lab.server.delete("resourceclaims", "first", "lab")

    assert await lab.create(share("second", 100)) == ()


async def test_named_claim_counts_again_after_its_gated_pod_is_deleted(bench: Bench, queue: Lab) -> None:
    queue.server.put("pods", gated(pending_pod("waiting", uses="named")))
    assert await queue.create(share("named", 100)) == ()
    await bench.time.advance(91)
    assert await queue.create(share("small", 1)) == ()

    queue.server.delete("pods", "waiting", "lab")
    await bench.settle()

    assert await queue.create(share("next", 1)) == (Mentions("named 100Gi"),)


async def test_claim_that_bypassed_the_webhook_counts_although_the_watch_has_stalled(bench: Bench, queue: Lab) -> None:
    """It was created before the budget was set, or while the namespace was excluded."""
    await bench.put("namespaces", {"metadata": {"name": "lab"}})
    queue.server.break_watches()
    queue.server.put("resourceclaims", share("early", 100))
    queue.server.put("namespaces", budget_namespace(100))

    assert await queue.create(share("next", 1)) == (Mentions("early 100Gi"),)


@pytest.mark.parametrize("keeps_floor", [True, False])
async def test_allocation_counts_after_the_other_replica_has_dropped_its_reservation(
    bench: Bench, queue: Lab, keeps_floor: bool
) -> None:
    stalled = queue.validator
    queue.server.break_watches()
    queue.validator = await start_replica(bench, bench.api, keeps_floor=keeps_floor)
    await queue.allocate("q0-gpu", "q0")
    await bench.settle()
    await queue.review_creation(share("small", 1))

    queue.validator = stalled

    assert await queue.allocate("q1-gpu", "q1") == (Mentions("q0-gpu 60Gi"),)


async def test_allocation_that_the_watch_has_missed_counts_after_its_reservation_has_expired(bench: Bench, queue: Lab) -> None:
    queue.server.break_watches()
    await queue.allocate("q0-gpu", "q0")
    await bench.time.advance(91)

    assert await queue.allocate("q1-gpu", "q1") == (Mentions("q0-gpu 60Gi"),)


async def test_claim_counts_for_a_replica_whose_watch_has_missed_its_pod(bench: Bench, queue: Lab) -> None:
    stalled = queue.validator
    queue.server.break_watches()
    queue.validator = await start_replica(bench, bench.api)
    queue.server.put("pods", pending_pod("direct", "gpu"))
    await queue.create(generated("direct", "gpu", 100))
    await bench.settle()

    queue.validator = stalled

    assert await queue.create(share("next", 1)) == (Mentions("direct-gpu 100Gi"),)


async def test_replica_that_cannot_catch_up_says_why_before_the_deadline(queue: Lab) -> None:
    with queue.server.watches_delayed():
        queue.server.put("resourceclaims", share("unseen", 1))

        with pytest.raises(TimeoutError) as failure:
            async with waiting.deadline(2):
                await queue.create(share("next", 1))

    assert str(failure.value) == (
        "the GPU budget of namespace lab cannot be evaluated: the webhook's watch of ResourceClaims or pods is behind the API "
        "server; retry"
    )


async def test_rejection_is_not_turned_into_a_timeout_by_waiting_for_a_reservation(lab: Lab) -> None:
    await lab.review_creation(share("in-flight", 100))

    async with waiting.deadline(0.3):
        assert await lab.create(share("next", 1)) == (Mentions("in-flight 100Gi"),)


async def test_short_queue_is_listed_without_permission_to_watch_pods(bench: Bench, lab: Lab) -> None:
    lab.server.failures["watch pods"] = 403
    lab.validator = await start_replica(bench, bench.api)
    lab.server.put("pods", pending_pod("direct", "gpu"))

    assert await lab.create(generated("direct", "gpu", 100)) == ()
    assert await lab.create(share("next", 1)) == (Mentions("direct-gpu 100Gi"),)
    await bench.time.advance(60)
    assert lab.server.requests.count("list pods") < 30


async def test_pods_are_not_watched_until_a_namespace_has_a_budget(bench: Bench) -> None:
    await start_replica(bench, bench.api)
    assert "watch pods" not in bench.server.requests

    await bench.put("namespaces", budget_namespace(100))

    assert "watch pods" in bench.server.requests


async def test_replica_whose_watch_has_missed_a_recreated_namespace_uses_the_new_lease(bench: Bench, lab: Lab) -> None:
    stalled = lab.validator
    lab.server.break_watches()
    lab.server.delete("namespaces", "lab")
    lab.server.put("namespaces", {"metadata": budget_namespace(100)["metadata"] | {"uid": "new-uid"}})
    lab.validator = await start_replica(bench, bench.api)
    assert await lab.review_creation(share("in-flight", 100)) == ()

    lab.validator = stalled

    assert await lab.create(share("next", 1)) == (Mentions("in-flight 100Gi"),)
    assert lab.server.names("leases") == ["gpu-budget-new-uid"]


async def test_lowered_budget_applies_before_the_watch_has_seen_it(lab: Lab) -> None:
    with lab.server.watches_delayed():
        lab.server.put("namespaces", budget_namespace(10))

        assert await lab.create(share("next", 11)) == (Mentions("limited to 10Gi"),)


async def test_charge_of_a_claim_follows_the_gpus_its_class_and_its_allocation(bench: Bench, lab: Lab) -> None:
    async def charge() -> tuple[str, ...]:
        await bench.settle()
        return await lab.create(share("next", 100))

    ours = "device.attributes['manager.nvidia.com']"
    whole_gpus, only_l4 = (
        {"metadata": {"name": "mine"}, "spec": {"selectors": [{"cel": {"expression": f"{ours}.type == 'gpu'{more}"}}]}}
        for more in ("", f" && {ours}.productName == '{L4}'")
    )
    lab.server.put("deviceclasses", whole_gpus)
    lab.server.put("resourceslices", slice_of("small", gpu(0, L4)))
    whole = lab.server.put("resourceclaims", claim("whole", a=devices("mine")))
    assert await charge() == (Mentions("whole 23034Mi"),)

    lab.server.put("resourceslices", slice_of("node-a", gpu(0)))
    assert await charge() == (Mentions("whole 81559Mi"),)

    lab.server.put("deviceclasses", only_l4)
    assert await charge() == (Mentions("whole 23034Mi"),)

    lab.server.put("resourceclaims", allocated(whole, {"a": "gpu-0"}))
    assert await charge() == (Mentions("whole 81559Mi"),)
