"""How the published devices follow the claims that use the node's GPUs."""

from dataclasses import replace

import pytest

from vgpu_dra.metrics import Metrics
from vgpu_dra.settings import MigSettings, PublishSettings
from vgpu_dra.slices.node_offer import NodeDevices
from vgpu_dra.slices.policy.features import Features
from vgpu_dra.slices.policy.other_stacks import NodeObject
from vgpu_gpus.owners import parse_owners
from vgpu_state.ids import DeviceName
from vgpu_testkit.api.node_view import node_view
from vgpu_testkit.dra.values import INVENTORY, h100
from vgpu_testkit.dynamic_mig import dynamic_gpu


@pytest.mark.parametrize(
    ("has_counters", "before", "beside"),
    [(False, [["vgpu-0"]], [[]]), (True, [["vgpu-0", "gpu-0"]], [["vgpu-0", "gpu-0"]])],
)
def test_without_counters_a_gpu_is_withheld_while_a_claim_uses_it_in_the_other_form(
    has_counters: bool, before: list[list[str]], beside: list[list[str]]
) -> None:
    used: set[DeviceName] = set()
    view = node_view(inventory=lambda: replace(INVENTORY, gpus=INVENTORY.gpus[:1]), used=lambda: frozenset(used))
    offer = NodeDevices(view, PublishSettings(), Metrics())
    features = Features(has_counters=has_counters, has_taints=True, has_informing_taints=True)
    node = NodeObject(uid="1", gpu_resources=())

    def names() -> list[list[str]]:
        return [[device["name"] for device in gpu] for gpu in offer.devices(features, node, ()).gpus]

    assert (offer.is_outdated(), names(), offer.is_outdated()) == (False, before, False)
    used.add(DeviceName("gpu-0"))
    assert (offer.is_outdated(), names(), offer.is_outdated()) == (before != beside, beside, False)
    used.clear()
    assert (offer.is_outdated(), names(), offer.is_outdated()) == (before != beside, before, False)


def test_gpus_without_a_device_are_reported_until_they_are_published() -> None:
    """GPU 3 belongs to device-plugin, and GPU 4 to another stack."""
    inventory = replace(INVENTORY, gpus=(h100(0), dynamic_gpu(1), h100(2), h100(3), h100(4)))
    used, mig, metrics = {DeviceName("gpu-2")}, MigSettings(), Metrics()
    settings = PublishSettings(owners=parse_owners(gpus="0,1,2,3", device_plugin_gpus="3"))
    view = node_view(
        inventory=lambda: inventory, used=lambda: frozenset(used), pool_settings=lambda _: replace(settings, mig=mig)
    )
    offer = NodeDevices(view, settings, metrics)

    def unpublished(*, has_counters: bool) -> list[dict[str, str]]:
        features = Features(has_counters=has_counters, has_taints=True, has_informing_taints=True)
        offer.devices(features, NodeObject(uid="1", gpu_resources=()), ())
        samples = (sample for family in metrics.registry.collect() for sample in family.samples)
        return [sample.labels for sample in samples if sample.name == "vgpu_dra_unpublished_gpus"]

    assert unpublished(has_counters=False) == [{"minor": "1", "reason": "mig-mode"}, {"minor": "2", "reason": "withheld"}]
    mig = MigSettings(is_dynamic=True)
    assert unpublished(has_counters=True) == []
