"""`BudgetValidator` with real claims, GPU sizes and Leases. `test_validator` covers races between replicas."""

import pytest

from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.budgets import listing_validator
from vgpu_testkit.webhook.objects import allocated, claim, creation, devices, template_of
from vgpu_testkit.webhook.slices import L4, gpu, slice_of
from vgpu_webhook.admission import AdmissionResponse
from vgpu_webhook.budgets.reservations import Reservations
from vgpu_webhook.budgets.validator import BudgetValidator

BUDGET = {"manager.nvidia.com/gpu-memory-budget": "40Gi", "manager.nvidia.com/gpu-cores-budget": "150"}


@pytest.fixture
async def validator(bench: Bench) -> BudgetValidator:
    bench.server.put("namespaces", {"metadata": {"name": "lab", "uid": "lab-uid", "labels": BUDGET}})
    bench.server.put("resourceslices", slice_of("node-a", gpu(0), gpu(1, L4)))
    await bench.start_view()
    reservations = Reservations(bench.api, "vgpu-manager", lambda: bench.time.now_s)
    return listing_validator(bench, reservations)


async def admits(validator: BudgetValidator, name: str, memory: str, cores: str = "10") -> bool:
    return await validator(creation("resourceclaims", claim(name, a=devices(memory=memory, cores=cores)))) == AdmissionResponse()


async def test_memory_and_cores_can_be_used_exactly_up_to_the_budget(validator: BudgetValidator) -> None:
    assert await admits(validator, "first", "30Gi", "100")

    assert not await admits(validator, "second", "11Gi", "50")
    assert not await admits(validator, "second", "10Gi", "51")
    assert await admits(validator, "second", "10Gi", "50")


async def test_whole_gpu_counts_as_the_largest_until_it_is_allocated(bench: Bench, validator: BudgetValidator) -> None:
    whole = await bench.put("resourceclaims", claim(a=devices("gpu-manager")))
    assert not await admits(validator, "share", "17Gi")

    await bench.put("resourceclaims", allocated(whole, {"a": "gpu-1"}))

    assert not await admits(validator, "share", "18Gi")
    assert await admits(validator, "share", "17Gi")


async def test_deleted_claim_frees_its_reservation_at_once(bench: Bench, validator: BudgetValidator) -> None:
    assert await admits(validator, "first", "40Gi")
    await bench.put("resourceclaims", claim("first", a=devices(memory="40Gi", cores="10")))

    bench.server.delete("resourceclaims", "first", "lab")

    assert await admits(validator, "second", "40Gi")


async def test_reservation_of_a_claim_that_was_never_stored_expires(bench: Bench, validator: BudgetValidator) -> None:
    assert await admits(validator, "first", "40Gi")

    await bench.time.advance(60)
    assert not await admits(validator, "second", "40Gi")
    await bench.time.advance(30)
    assert await admits(validator, "second", "40Gi")


async def test_lease_is_garbage_collected_with_its_namespace(bench: Bench, validator: BudgetValidator) -> None:
    assert await admits(validator, "first", "1Gi")

    lease = bench.server.get("leases", "gpu-budget-lab-uid", "vgpu-manager")

    assert (lease["apiVersion"], lease["kind"]) == ("coordination.k8s.io/v1", "Lease")
    assert lease["metadata"]["ownerReferences"] == [{"apiVersion": "v1", "kind": "Namespace", "name": "lab", "uid": "lab-uid"}]


async def test_everything_is_admitted_once_the_budget_is_removed(bench: Bench, validator: BudgetValidator) -> None:
    await bench.put("namespaces", {"metadata": {"name": "lab"}})

    assert await admits(validator, "large", "70Gi")
    assert await validator(creation("resourceclaimtemplates", template_of(claim(a=devices())))) == AdmissionResponse()
    assert bench.server.names("leases") == []


@pytest.mark.parametrize("failing", ["get namespaces", "get leases", "list resourceclaims", "create leases"])
@pytest.mark.parametrize("status", [403, 503])
async def test_budget_fails_closed(bench: Bench, validator: BudgetValidator, failing: str, status: int) -> None:
    bench.server.failures[failing] = status

    (message,) = (await validator(creation("resourceclaims", claim(a=devices(memory="1Gi", cores="10"))))).errors

    assert "namespace lab" in message
    assert f"cannot {failing}" in message


async def test_device_class_for_small_gpus_counts_as_a_small_gpu(bench: Bench, validator: BudgetValidator) -> None:
    ours = "device.attributes['manager.nvidia.com']"
    selector = {"cel": {"expression": f"{ours}.type == 'gpu' && {ours}.productName == '{L4}'"}}
    await bench.put("deviceclasses", {"metadata": {"name": "l4"}, "spec": {"selectors": [selector]}})

    assert await validator(creation("resourceclaims", claim(a=devices("l4")))) == AdmissionResponse()
    assert not await admits(validator, "share", "18Gi")
