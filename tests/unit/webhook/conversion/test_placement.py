"""The values of legacy annotations that constrain the choice of GPUs."""

import pytest

from vgpu_kube.documents import JsonObject
from vgpu_webhook.conversion.policy.placement import Placement, read_placement
from vgpu_webhook.conversion.policy.settings import DEFAULTS


def placement(name: str, value: str) -> Placement:
    return read_placement(JsonObject(doc={"annotations": {f"nvidia.com/{name}": value}}), domain=DEFAULTS.domain)


@pytest.mark.parametrize("value", ["True", "t", "1"])
def test_numa_binding_accepts_each_spelling_of_true(value: str) -> None:
    assert placement("numa-bind", value).same == "resource.kubernetes.io/numaNode"


@pytest.mark.parametrize("value", ["link", "link-strict"])
def test_link_topology_prefers_one_pcie_root(value: str) -> None:
    assert placement("device-topology-mode", value).preferably_same == "resource.kubernetes.io/pcieRoot"


def test_virtual_memory_policy_selects_oversubscribed_gpus() -> None:
    assert placement("memory-scheduler-policy", "virtual").selectors == (
        "device.attributes['manager.nvidia.com'].memoryRatio > 100",
    )


def test_gpu_type_of_a_mig_device_is_its_product_name() -> None:
    annotations = {"nvidia.com/vgpu-mode": "mig", "nvidia.com/use-gputype": "A100"}

    assert read_placement(JsonObject(doc={"annotations": annotations}), domain=DEFAULTS.domain).selectors == (
        "[\"a100\"].exists(word, device.attributes['manager.nvidia.com'].productName.lowerAscii().contains(word))",
    )


def test_domain_of_vgpu_manager_does_not_rename_hamis_annotations() -> None:
    annotations = {"corp.example/use-gputype": "A100", "corp.example/include-gpu-type": "L4"}

    (selector,) = read_placement(JsonObject(doc={"annotations": annotations}), "corp.example").selectors

    assert selector.startswith('["l4"]')


@pytest.mark.parametrize(("has_packing", "count"), [(False, 2), (True, 0)])
def test_scheduler_policies_get_warnings_only_without_packing(has_packing: bool, count: int) -> None:
    annotations = {"hami.io/node-scheduler-policy": "spread", "hami.io/gpu-scheduler-policy": "topology-aware"}

    assert (
        len(read_placement(JsonObject(doc={"annotations": annotations}), has_packing=has_packing, domain=DEFAULTS.domain).remarks)
        == count
    )
