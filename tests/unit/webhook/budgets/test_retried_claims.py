"""A claim that is rejected after the budget has admitted it, for example by a ResourceQuota, returns under a new name."""

import asyncio

import pytest

from vgpu_daemon import waiting
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.budgets import CLAIM_CONTROLLER, Lab, start_replica
from vgpu_testkit.webhook.objects import metadata
from vgpu_testkit.webhook.queues import generated, pending_pod, share
from vgpu_testkit.webhook.slices import Object


def attempt(number: int, pod: str = "a", entry: str = "gpu") -> Object:
    document = generated(pod, entry, 40)
    return {**document, "metadata": document["metadata"] | metadata(f"{pod}-{entry}-{number}")}


@pytest.mark.parametrize("user", [CLAIM_CONTROLLER, "system:kube-controller-manager", "system:kube-scheduler"])
async def test_retried_pod_reserves_its_room_once(lab: Lab, user: str) -> None:
    lab.server.put("pods", pending_pod("a", "gpu"))

    assert [await lab.review_creation(attempt(number), user) for number in range(5)] == [()] * 5

    assert await lab.create(share("next", 61)) == (Mentions("its claims have 40Gi (a-gpu-4 40Gi)"),)
    assert await lab.create(share("next", 60)) == ()


@pytest.mark.parametrize("other", [share("next", 61), generated("b", "gpu", 61)], ids=["direct claim", "another pod's claim"])
@pytest.mark.parametrize("is_retry_first", [True, False])
async def test_retry_keeps_its_room_against_a_concurrent_claim(lab: Lab, other: Object, is_retry_first: bool) -> None:
    for name in ("a", "b"):
        lab.server.put("pods", pending_pod(name, "gpu"))
    await lab.review_creation(attempt(0))
    claims = [attempt(1), other] if is_retry_first else [other, attempt(1)]

    verdicts = await asyncio.gather(*map(lab.review_creation, claims))

    assert (verdicts if is_retry_first else verdicts[::-1]) == [(), (Mentions("its claims have 40Gi (a-gpu-1 40Gi)"),)]


@pytest.mark.parametrize("other", [attempt(0, pod="b"), attempt(0, entry="second")])
async def test_other_pods_and_entries_reserve_separately(lab: Lab, other: Object) -> None:
    await lab.review_creation(attempt(0))
    await lab.review_creation(other)

    assert await lab.create(share("next", 21)) == (Mentions("its claims have 80Gi"),)


async def test_claims_with_a_forged_owner_reserve_separately(lab: Lab) -> None:
    lab.server.put("pods", pending_pod("a", "gpu"))

    assert [bool(await lab.review_creation(attempt(number), "tenant")) for number in range(3)] == [False, False, True]
    assert await lab.review_creation(attempt(3)) == (Mentions("its claims have 80Gi"),)


async def test_earlier_attempt_that_was_stored_counts_even_if_the_watch_has_missed_it(lab: Lab) -> None:
    lab.server.put("pods", pending_pod("a", "gpu"))
    await lab.create(share("idle", 1))
    await lab.review_creation(attempt(0))
    lab.server.break_watches()
    lab.server.put("resourceclaims", attempt(0))
    lab.server.delete("resourceclaims", "idle", "lab")  # the number of claims stays the same

    assert await lab.create(attempt(1)) == ()
    assert await lab.create(share("next", 21)) == (Mentions("a-gpu-0 40Gi, a-gpu-1 40Gi"),)


async def test_attempt_that_has_timed_out_does_not_void_its_retry(bench: Bench, lab: Lab) -> None:
    """The slow replica still decides it, together with the claim of another pod."""
    slow = Lab(bench)
    slow.validator = await start_replica(bench, bench.slow_api(lambda: 1))
    for name in ("a", "b"):
        lab.server.put("pods", pending_pod(name, "gpu"))
    other = asyncio.create_task(slow.review_creation(generated("b", "gpu", 61)))
    await asyncio.sleep(0)
    with pytest.raises(TimeoutError):
        async with waiting.deadline(1.5):
            await slow.review_creation(attempt(0))

    assert await lab.review_creation(attempt(1)) == ()

    assert await other == (Mentions("its claims have 40Gi (a-gpu-1 40Gi)"),)


@pytest.mark.parametrize("phase", ["Succeeded", "Failed"])
async def test_claim_that_kubernetes_generates_again_for_a_finished_pod_is_admitted_but_not_allocated(
    lab: Lab, phase: str
) -> None:
    await lab.create(share("running", 100))
    pod = pending_pod("done", "gpu")
    lab.server.put("pods", pod | {"spec": pod["spec"] | {"nodeName": "node-a"}, "status": {"phase": phase}})

    assert await lab.review_creation(generated("done", "gpu", 10), user="alice") == (Mentions("limited to 100Gi"),)
    assert await lab.create(generated("done", "gpu", 10)) == ()
    assert await lab.allocate("done-gpu", "done") == (Mentions("limited to 100Gi"),)
