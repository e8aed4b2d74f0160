"""What a budget is charged for MIG instances that are created on demand, and for the device `admin`."""

import pytest

from vgpu_kube.budgets import Amount, claim_amount
from vgpu_testkit.dynamic_mig import dynamic_node
from vgpu_testkit.kubectl.scheduling import published, with_mig
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.budgets import Lab
from vgpu_testkit.webhook.mig import OURS, mig, mig_claim, publish
from vgpu_testkit.webhook.objects import allocated, devices, update
from vgpu_testkit.webhook.queues import share
from vgpu_testkit.webhook.slices import Object
from vgpu_webhook.budgets.gpus import KnownGpus

SMALLEST, WHOLE = "gpu-0-mig-19-6-1", "gpu-0-mig-0-0-8"


@pytest.fixture(autouse=True)
async def _dynamic_h100(bench: Bench) -> None:
    await bench.start_view()
    await publish(bench, dynamic_node("node-a", gpus=2))


def charge(bench: Bench, document: Object) -> tuple[int, int]:
    """MiB and cores."""
    amount = claim_amount(document, KnownGpus(bench.view))
    return amount.memory_bytes >> 20, amount.cores_percent


async def allocate(lab: Lab, document: Object, device: str, node: str = "node-a") -> tuple[str, ...]:
    result = allocated(document, {"r0": device}, node=node)
    return (await lab.validator(update("resourceclaims/status", document, result))).errors


@pytest.mark.parametrize(
    ("wanted", "expected"),
    [
        (mig(), (9984, 14)),
        (mig(memory="19Gi"), (20096, 14)),
        (mig(memory="20Gi"), (40448, 42)),
        (mig("2g.20gb", 3), (60288, 84)),
        (mig("7g.80gb"), (81152, 100)),
        ([mig("1g.10gb"), mig("4g.40gb")], (40448, 57)),
        (mig(memory="90Gi"), (92160, 100)),
        (devices("mig-manager", selector=f"{OURS}.parentUUID.endsWith('1') || {OURS}.profile == '7g.80gb'"), (81152, 100)),
    ],
)
async def test_pending_claim_is_charged_the_smallest_profile_that_it_certainly_matches(
    bench: Bench, wanted: Object, expected: tuple[int, int]
) -> None:
    assert charge(bench, mig_claim(wanted)) == expected


async def test_pending_claim_is_charged_the_gpu_model_on_which_it_gets_the_most(bench: Bench) -> None:
    await publish(bench, dynamic_node("node-b", "a100x4", gpus=1))

    assert charge(bench, mig_claim(mig(memory="4Gi"))) == (9984, 14)
    assert charge(bench, mig_claim(mig(memory="15Gi"))) == (20096, 42)


async def test_pending_claim_is_charged_a_larger_static_device_that_it_can_get(bench: Bench) -> None:
    await publish(bench, published("static", with_mig(0)))

    assert charge(bench, mig_claim(mig(memory="4Gi"))) == (40192, 42)


async def test_allocated_claim_is_charged_its_instance(bench: Bench) -> None:
    assert charge(bench, allocated(mig_claim(mig()), {"r0": "gpu-1-mig-9-4-4"})) == (40448, 42)


async def test_larger_instance_than_was_charged_is_allocated_only_if_it_fits(lab: Lab) -> None:
    """A constraint or a taint can make the scheduler pass over the smallest profile."""
    lab.server.put("resourceclaims", allocated(mig_claim(mig("3g.40gb"), name="other"), {"r0": "gpu-1-mig-9-4-4"}))
    small = mig_claim(mig())
    assert await lab.create(small) == ()

    assert await allocate(lab, small, WHOLE) == (Mentions("100Gi", "other"),)
    assert await allocate(lab, small, SMALLEST) == ()


async def test_instance_on_an_unknown_node_is_charged_the_largest_match(bench: Bench, lab: Lab) -> None:
    small = mig_claim(mig())
    assert await lab.create(small) == ()
    lab.server.put("resourceclaims", allocated(mig_claim(mig("3g.40gb"), name="other"), {"r0": "gpu-1-mig-9-4-4"}))

    assert charge(bench, allocated(small, {"r0": WHOLE}, node="new")) == (81152, 100)
    assert await allocate(lab, small, WHOLE, node="new") == (Mentions("100Gi", "other"),)


async def test_ten_small_claims_fit_into_a_budget_of_100_gib(lab: Lab) -> None:
    for number in range(10):
        assert await lab.create(mig_claim(mig(memory="8Gi"), name=f"small-{number}")) == ()

    assert await lab.create(mig_claim(mig(memory="8Gi"))) == (Mentions("100Gi"),)


@pytest.mark.parametrize("has_admin_access", [True, False])
async def test_admin_device_takes_nothing(bench: Bench, lab: Lab, has_admin_access: bool) -> None:
    await lab.create(share("full", 100))
    monitor = mig_claim(devices("gpu-admin") | {"adminAccess": has_admin_access})

    assert await lab.create(monitor) == ()
    assert await allocate(lab, monitor, "admin") == ()
    assert claim_amount(allocated(monitor, {"r0": "admin"}), KnownGpus(bench.view)) == Amount()
