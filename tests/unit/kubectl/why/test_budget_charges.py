"""What `top` charges to a budget for a claim."""

import pytest

from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_kubectl.advice.budgets import sum_charges
from vgpu_kubectl.model.cluster import read_cluster
from vgpu_kubectl.model.requests import read_listed_classes
from vgpu_kubectl.model.source import BudgetUse
from vgpu_testkit.dra.values import gpu_uuid, h100
from vgpu_testkit.kubectl.documents import CLASSES, Object, claim, device_class
from vgpu_testkit.kubectl.scheduling import (
    ATTRIBUTES,
    claim_for,
    l4,
    published,
    request,
    with_mig,
)
from vgpu_testkit.messages import Mentions

SLICES = [*published("node-a", h100(0), with_mig(1)), *published("node-b", l4(4), l4(5))]
IS_L4 = f"{ATTRIBUTES}.productName == 'NVIDIA L4'"


def charged(document: Object) -> BudgetUse:
    classes = read_listed_classes([*CLASSES, device_class("gpu.nvidia.com", "gpu")])
    gpus = read_cluster(SLICES, [document]).gpus
    return sum_charges([GpuBudget(namespace="default")], [document], gpus, classes, SLICES)[0]


@pytest.mark.parametrize(
    ("document", "mib", "cores"),
    [
        (claim_for(request("gpu-manager")), 81559, 100),
        (claim_for(request("vgpu-manager", IS_L4)), 22554, 100),
        (claim_for(request("gpu.nvidia.com", IS_L4)), 23034, 100),
        (claim_for(request("gpu-manager", IS_L4, allocationMode="All")), 46068, 200),
        (claim_for(request("gpu-manager", f"{ATTRIBUTES}.uuid == '{gpu_uuid(5).lower()}'")), 23034, 100),
        (claim_for(request("gpu-manager", f"{ATTRIBUTES}.uuid in {[gpu_uuid(0).lower(), gpu_uuid(5).lower()]}")), 81559, 100),
        (claim_for(request("gpu-manager", f"{IS_L4} && {ATTRIBUTES}.uuid != 'gpu-1'")), 23034, 100),
        (claim_for(request("mig-manager")), 40192, 42),
        (claim_for(request("mig-manager", f"{ATTRIBUTES}.profile == '1g.10gb'")), 9856, 14),
        (claim("a", node="node-b", device="gpu-4"), 23034, 100),
        (claim("a", device="gpu-1-mig-19-2-1"), 9856, 14),
    ],
)
def test_claim_is_charged_for_the_largest_device_that_it_can_get(document: Object, mib: int, cores: int) -> None:
    found = charged(document)

    assert (found.taken, found.note) == (Amount(memory_bytes=mib << 20, cores_percent=cores), "")


def test_selector_that_cannot_be_evaluated_gives_an_upper_bound() -> None:
    found = charged(claim_for(request("gpu-manager", "ip('10.0.0.1').family() == 4")))

    assert (found.taken.memory_bytes >> 20, found.note) == (81559, Mentions("default/waiting", "upper bound"))


@pytest.mark.parametrize(
    ("selector", "fields", "mib"),
    [
        (f"{ATTRIBUTES}.uuid.endsWith('5')", {}, 81559),
        (f"{ATTRIBUTES}.uuid != '{gpu_uuid(0).lower()}'", {}, 81559),
        (f"{ATTRIBUTES}.uuid in ['{gpu_uuid(5).lower()}', 'gpu-future']", {}, 81559),
        (f"['{gpu_uuid(5).lower()}'].exists(word, {ATTRIBUTES}.uuid.lowerAscii() == word)", {}, 81559),
        ("device.attributes['resource.kubernetes.io'].pciBusID.startsWith('0000:9')", {}, 81559),
        (f"{IS_L4} && {ATTRIBUTES}.uuid.endsWith('5')", {"allocationMode": "All"}, 46068),
    ],
)
def test_selector_on_a_uuid_that_does_not_narrow_the_charge_gives_an_upper_bound(selector: str, fields: Object, mib: int) -> None:
    found = charged(claim_for(request("gpu-manager", selector, **fields)))

    assert found.taken.memory_bytes >> 20 == mib
    assert found.note == (
        "The charge for claim default/waiting is an upper bound, because a selector on a UUID or PCI address narrows it only "
        "with `==` or `in` and known values."
    )
