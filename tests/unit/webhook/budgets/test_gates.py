"""Claims of pods with a scheduling gate are charged at their allocation. `test_gate_races` has random sequences."""

import pytest

from vgpu_kube.extension import config_entry
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.budgets import Lab
from vgpu_testkit.webhook.objects import allocated, claim, devices, metadata
from vgpu_testkit.webhook.queues import budget_namespace, gated, generated, pending_pod, released, share
from vgpu_testkit.webhook.slices import Object


async def test_gated_pods_leave_the_whole_budget_to_an_ungated_pod(lab: Lab) -> None:
    for name in ("a", "b", "c"):
        await lab.queue(name, gpu=60)
    lab.server.put("pods", pending_pod("direct", "gpu"))

    assert await lab.create(generated("direct", "gpu", 100)) == ()
    assert await lab.allocate("direct-gpu", "direct") == ()


async def test_claim_of_a_gated_pod_costs_one_request_and_is_admitted_into_a_full_budget(lab: Lab) -> None:
    await lab.create(share("full", 100))
    lab.server.requests.clear()

    await lab.queue("a", gpu=60)

    assert lab.server.requests == ["get pods"]


async def test_only_an_extension_is_told_that_the_advice_is_not_a_total(lab: Lab) -> None:
    await lab.create(share("own", 80))
    extension = share("more", 40)
    extension["spec"]["devices"]["config"] = [config_entry(pod="notebook", pod_uid="1", container="main")]

    plain, extended = await lab.create(share("other", 40)), await lab.create(extension)

    assert plain == (Mentions("request at most 20Gi"),)
    assert extended == (*plain, Mentions("added to the container's size", "kubectl vgpu resize"))


async def test_claim_is_admitted_if_the_gate_opens_before_it_is_created(lab: Lab) -> None:
    """The scheduler then retries within seconds. kube-controller-manager would back off for minutes."""
    await lab.create(share("full", 100))
    lab.server.put("pods", released(pending_pod("a", "gpu")))

    assert await lab.create(generated("a", "gpu", 60)) == ()
    assert await lab.allocate("a-gpu", "a")


async def test_released_pod_waits_for_allocations_but_not_for_other_released_pods(lab: Lab) -> None:
    await lab.queue("a", gpu=60)
    await lab.queue("b", gpu=60)
    lab.open_gates("a", "b")

    assert await lab.allocate("b-gpu", "b") == ()
    assert await lab.allocate("a-gpu", "a") == (Mentions("100Gi", "b-gpu 60Gi", "this one requests 60Gi"),)

    lab.server.delete("resourceclaims", "b-gpu", "lab")
    assert await lab.allocate("a-gpu", "a") == ()


async def test_pending_claim_of_an_ungated_pod_keeps_its_room(lab: Lab) -> None:
    await lab.queue("a", gpu=60)
    lab.server.put("pods", pending_pod("direct", "gpu"))
    await lab.create(generated("direct", "gpu", 60))
    lab.open_gates("a")

    assert await lab.allocate("a-gpu", "a") == (Mentions("direct-gpu 60Gi"),)
    assert await lab.create(share("more", 41))
    assert await lab.allocate("direct-gpu", "direct") == ()


async def test_allocation_in_flight_counts_until_it_expires(bench: Bench, lab: Lab) -> None:
    await lab.queue("a", gpu=60)
    await lab.queue("b", gpu=60)
    lab.open_gates("a", "b")

    assert await lab.review_allocation(generated("a", "gpu", 60), "a") == ()
    assert await lab.create(share("small", 1)) == ()  # rewrites the Lease
    assert await lab.allocate("b-gpu", "b")
    await bench.time.advance(91)
    assert await lab.allocate("b-gpu", "b") == ()


async def test_larger_of_two_allocations_of_one_claim_in_flight_counts(lab: Lab) -> None:
    await lab.queue("a", gpu=60)
    lab.open_gates("a")

    await lab.review_allocation(generated("a", "gpu", 60), "a")
    await lab.review_allocation(generated("a", "gpu", 10), "a")

    assert await lab.create(share("more", 41))


async def test_claims_of_a_pod_are_allocated_together_or_not_at_all(lab: Lab) -> None:
    await lab.queue("a", x=40, y=40)
    await lab.queue("b", x=40, y=40)
    lab.open_gates("a", "b")

    assert await lab.allocate("a-x", "a") == ()
    assert await lab.allocate("b-x", "b") == (
        "namespace lab is limited to 100Gi of GPU memory; its claims have 80Gi (a-x 40Gi, a-y 40Gi), and the 2 claims of "
        "this pod request 80Gi; delete one, or request at most 20Gi",
    )
    assert await lab.allocate("a-y", "a") == ()


async def test_claim_is_allocated_although_another_claim_of_its_pod_does_not_exist(lab: Lab) -> None:
    lab.server.put("pods", released(pending_pod("a", "gpu", uses="deleted")))
    assert await lab.create(generated("a", "gpu", 60)) == ()

    assert await lab.allocate("a-gpu", "a") == ()


async def test_pod_whose_claims_together_exceed_the_budget_gets_none(lab: Lab) -> None:
    await lab.queue("a", x=60, y=60)
    lab.open_gates("a")

    assert await lab.allocate("a-x", "a") == (Mentions("the 2 claims of this pod alone request 120Gi"),)


async def test_ungated_pods_do_not_deadlock_with_one_of_two_claims_each(lab: Lab) -> None:
    for name in ("a", "b"):
        lab.server.put("pods", pending_pod(name, "x", "y"))
        assert await lab.create(generated(name, "x", 40)) == ()

    assert await lab.create(generated("a", "y", 40)) == ()
    assert await lab.create(generated("b", "y", 10))


def without_gpus(pod: str, entry: str) -> Object:
    """A generated claim that takes nothing of the budget."""
    return {**generated(pod, entry, 1), "spec": claim(nic=devices("nic"))["spec"]}


async def test_last_claim_of_a_pod_is_validated_with_the_others_even_without_gpus(lab: Lab) -> None:
    for name in ("a", "b"):
        lab.server.put("pods", pending_pod(name, "gpu", "nic"))
        assert await lab.create(generated(name, "gpu", 80)) == ()

    assert await lab.create(without_gpus("a", "nic")) == ()
    assert await lab.create(without_gpus("b", "nic")) == (Mentions("a-gpu 80Gi", "the 2 claims of this pod request 80Gi"),)
    assert await lab.create(share("small", 20)) == ()


@pytest.mark.parametrize("entries", [("x",), ("x", "y")])
async def test_pod_without_gpus_is_admitted_above_a_lowered_budget(lab: Lab, entries: tuple[str, ...]) -> None:
    await lab.create(share("full", 100))
    lab.server.put("namespaces", budget_namespace(60))
    lab.server.put("pods", pending_pod("a", *entries))

    for entry in entries:
        assert await lab.create(without_gpus("a", entry)) == ()


async def test_only_claim_of_a_pod_without_gpus_costs_one_request(lab: Lab) -> None:
    lab.server.put("pods", pending_pod("a", "nic"))
    lab.server.requests.clear()

    assert await lab.create(without_gpus("a", "nic")) == ()
    assert lab.server.requests == ["get pods"]


async def test_pending_claims_above_a_lowered_budget_are_allocated_in_turn(lab: Lab) -> None:
    for name in ("a", "b"):
        lab.server.put("pods", pending_pod(name, "gpu"))
        await lab.create(generated(name, "gpu", 50))
    lab.server.put("namespaces", budget_namespace(60))

    assert await lab.allocate("a-gpu", "a") == ()
    assert await lab.allocate("b-gpu", "b")


async def test_named_claim_is_deferred_while_only_gated_pods_use_it(lab: Lab) -> None:
    await lab.create(share("named", 60))
    assert await lab.create(share("other", 60))

    lab.server.put("pods", gated(pending_pod("a", uses="named")))
    assert await lab.create(share("other", 60)) == ()

    lab.server.put("pods", pending_pod("direct", uses="named"))
    assert await lab.create(share("small", 1))


async def test_named_claim_of_an_existing_gated_pod_is_admitted_into_a_full_budget(lab: Lab) -> None:
    await lab.create(share("full", 100))
    lab.server.put("pods", gated(pending_pod("a", uses="named")))

    assert await lab.create(share("named", 60)) == ()


@pytest.mark.parametrize("keeps_owner", [True, False])
async def test_claim_of_a_gated_pod_is_charged_when_another_pod_uses_it(lab: Lab, keeps_owner: bool) -> None:
    await lab.create(share("train", 60))
    await lab.allocate("train", "trainer")
    await lab.queue("decoy", gpu=60)
    lab.server.put("pods", pending_pod("direct", uses="decoy-gpu"))
    if not keeps_owner:
        lab.server.put("resourceclaims", share("decoy-gpu", 60))

    assert await lab.allocate("decoy-gpu", "direct") == (Mentions("train 60Gi"),)


@pytest.mark.parametrize("owner", ["missing", "recreated", "scheduled"])
async def test_new_claim_is_not_deferred_for_an_owner_that_is_not_queued(lab: Lab, owner: str) -> None:
    await lab.create(share("full", 100))
    pod = released(pending_pod("a", "gpu"))
    if owner == "recreated":
        lab.server.put("pods", {**pod, "metadata": {**pod["metadata"], "uid": "another"}})
    if owner == "scheduled":
        lab.server.put("pods", {**pod, "spec": {"nodeName": "node-a"}})

    assert await lab.create(generated("a", "gpu", 60)) == (Mentions("full 100Gi"),)


async def test_claims_of_a_deleted_queue_take_nothing_until_they_are_collected(lab: Lab) -> None:
    await lab.queue("a", gpu=60)
    lab.server.delete("pods", "a", "lab")

    assert await lab.create(share("next", 100)) == ()


async def test_deferred_claim_of_unknown_size_blocks_no_other_claim(lab: Lab) -> None:
    lab.server.put("pods", gated(pending_pod("a", "gpu")))
    whole = {**generated("a", "gpu", 1), "spec": claim(gpu=devices("gpu-manager"))["spec"]}

    assert await lab.create(whole) == ()
    assert await lab.create(share("next", 100)) == ()


@pytest.mark.parametrize("is_allocated", [False, True])
async def test_claim_of_unknown_size_blocks_a_charged_allocation_only_if_it_is_allocated(lab: Lab, is_allocated: bool) -> None:
    await lab.create(share("small", 10))
    whole = claim("whole", gpu=devices("gpu-manager"))
    lab.server.put("resourceclaims", allocated(whole, {"gpu": "gpu-0"}, "other") if is_allocated else whole)

    assert await lab.allocate("small", "a") == ((Mentions("cannot be evaluated: claim whole"),) if is_allocated else ())


async def test_second_claim_of_a_pod_is_validated_without_its_allocated_one(lab: Lab) -> None:
    await lab.queue("a", x=40, y=40)
    lab.open_gates("a")
    assert await lab.allocate("a-x", "a") == ()
    lab.server.put("namespaces", budget_namespace(60))

    assert await lab.allocate("a-y", "a") == (Mentions("(a-x 40Gi), and this one requests 40Gi"),)


async def test_nothing_is_deferred_with_manifests_that_send_no_allocations(lab: Lab) -> None:
    lab.has_allocation_entries = False
    lab.server.requests.clear()
    await lab.queue("a", gpu=60)
    lab.server.put("pods", gated(pending_pod("b", "gpu")))

    assert await lab.create(generated("b", "gpu", 60)) == (Mentions("a-gpu 60Gi"),)
    assert not [request for request in lab.server.requests if request.endswith("pods")]


async def test_reservation_of_an_allocation_has_a_key_of_its_own(lab: Lab) -> None:
    await lab.queue("a", gpu=60)
    await lab.allocate("a-gpu", "a")

    lease = lab.server.get("leases", "gpu-budget-lab-uid", "vgpu-manager")

    expected = f'{{"{metadata("a-gpu")["uid"]}/allocation": {{"name": "a-gpu", "memory": 64424509440, "cores": 1, "end": '
    assert lease["metadata"]["annotations"]["manager.nvidia.com/reservations"].startswith(expected)


@pytest.mark.parametrize("failing", ["get namespaces", "get leases", "list resourceclaims", "get pods", "create leases"])
async def test_allocation_fails_closed(lab: Lab, failing: str) -> None:
    await lab.queue("a", gpu=60)
    lab.server.failures[failing] = 503

    assert await lab.allocate("a-gpu", "a") == (Mentions("namespace lab cannot be evaluated", f"cannot {failing}"),)
