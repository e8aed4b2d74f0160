"""Every GPU model fits Kubernetes' limits for ResourceSlices, and a device that does not is withheld alone."""

from dataclasses import replace
from typing import Any

import pytest

from vgpu_dra.settings import PublishSettings
from vgpu_dra.slices.policy import devices, slice_limits
from vgpu_dra.slices.policy.features import Features
from vgpu_gpus.inventory import Gpu
from vgpu_simulator.node import gpu_models
from vgpu_testkit.api import slice_rules
from vgpu_testkit.dra.values import INVENTORY, MIG, h100
from vgpu_testkit.dynamic_mig import dynamic_gpu, nodes_by_mode, pool_settings, with_instance
from vgpu_testkit.kubectl.scheduling import published
from vgpu_testkit.messages import Mentions

ALL = Features(has_counters=True, has_taints=True, has_informing_taints=True)
RTX = dynamic_gpu(1, "rtx-pro-6000")


def offer(*gpus: Gpu, settings: PublishSettings | None = None) -> devices.PublishedDevices:
    return devices.plan_devices(
        replace(INVENTORY, gpus=gpus), settings=settings or PublishSettings(), features=ALL, taints={}, used=()
    )


def by_name(found: devices.PublishedDevices) -> dict[str, Any]:
    return {device["name"]: device for group in found.gpus for device in group}


def counter_counts(found: devices.PublishedDevices) -> list[int]:
    return [len(counter_set["counters"]) for counter_set in found.counter_sets]


@pytest.mark.parametrize("model", gpu_models.NAMES)
def test_nothing_of_a_gpu_model_is_withheld_or_invalid(model: str) -> None:
    for gpus, settings in nodes_by_mode(model).values():
        rejections = [
            slice_rules.rejections(resource_slice, release=(1, 37))
            for resource_slice in published("node", *gpus, settings=settings)
        ]

        assert (offer(*gpus, settings=settings).withheld, [reasons for reasons in rejections if reasons]) == ((), [])


@pytest.mark.parametrize(
    ("gpu", "count"),
    [
        (RTX, 12),
        (replace(with_instance(RTX, "1g.24gb", 9), mig_placements=()), 12),
        (replace(with_instance(RTX, "1g.24gb", 0), mig_placements=()), 8),
        (dynamic_gpu(1, "a30x1"), 8),
    ],
)
def test_counters_cover_the_highest_memory_slice_and_at_least_eight(gpu: Gpu, count: int) -> None:
    assert counter_counts(offer(h100(0), gpu)) == [8, count]


@pytest.mark.parametrize(("profile", "count"), [("2g.48gb", 6), ("4g.96gb", 0)])
def test_memory_slice_capacities_are_omitted_where_they_exceed_the_limit(profile: str, count: int) -> None:
    [device] = by_name(offer(with_instance(RTX, profile, 0))).values()

    assert sum(name.startswith("memorySlice") for name in device["capacity"]) == count


def test_device_beyond_the_last_counter_is_withheld_alone() -> None:
    odd = replace(h100(1), is_mig=True, mig_devices=(replace(MIG, start=0, size=20), replace(MIG, start=20, size=20)))

    found = offer(h100(0), odd)

    assert (sorted(by_name(found)), counter_counts(found)) == (["gpu-0", "gpu-1-mig-19-0-20", "vgpu-0"], [8, 32])
    assert found.withheld == (Mentions("gpu-1-mig-19-20-20", "memory-slice-32", "docs/reference/device-attributes.md"),)


def test_withheld_placement_is_not_published_and_media_engines_keep_their_counter() -> None:
    small, media = (
        next(placement for placement in RTX.mig_placements if placement.profile == name) for name in ("1g.24gb", "1g.24gb+me")
    )
    odd = replace(RTX, mig_placements=(media, replace(small, start=28), replace(small, start=29)))

    found = offer(odd, settings=pool_settings("mig: instances\nmigProfiles: [1g.24gb, 1g.24gb+me]"))

    assert (found.placements, counter_counts(found)) == ({"gpu-1-mig-21-0-3", "gpu-1-mig-14-28-3"}, [32])


def test_gpus_with_the_same_minor_are_both_withheld() -> None:
    found = offer(h100(0), h100(1), replace(h100(2), minor=1))

    assert (sorted(by_name(found)), counter_counts(found)) == (["gpu-0", "vgpu-0"], [8])
    assert found.withheld == (Mentions("vgpu-1", "same name"), Mentions("gpu-1", "same name"))


@pytest.mark.parametrize(("count", "withheld"), [(32, ()), (33, (Mentions("odd", "33 attributes and capacities", "32"),))])
def test_device_with_too_many_entries_is_withheld(count: int, withheld: tuple[object, ...]) -> None:
    odd = {"name": "odd", "attributes": {f"a{i}": {"int": i} for i in range(count - 1)}, "capacity": {"memory": {"value": "1"}}}

    found = slice_limits.validate_devices([({"name": "usual"}, odd)], [])

    assert (len(found.gpus[0]), found.withheld) == (2 - len(withheld), withheld)


@pytest.mark.parametrize(
    ("profile", "open_starts"), [("1g.24gb+gfx", [3, 6, 9]), ("1g.24gb-me", [3, 6, 9]), ("1g.24gb+me.all", [])]
)
def test_static_instance_with_all_media_engines_blocks_placements_that_need_one(profile: str, open_starts: list[int]) -> None:
    found = by_name(offer(with_instance(RTX, profile, 0), settings=pool_settings("mig: instances\nmigProfiles: [1g.24gb]")))

    assert [start for start in (0, 3, 6, 9) if "taints" not in found[f"gpu-1-mig-14-{start}-3"]] == open_starts
    assert [device["attributes"]["profile"]["string"] for device in found.values() if "taints" not in device].count(profile) == 1


def test_placement_without_media_engines_stays_open_beside_an_instance_that_has_them_all() -> None:
    plain = next(placement for placement in RTX.mig_placements if (placement.profile, placement.start) == ("1g.24gb", 3))
    plain = replace(plain, decoders=0, encoders=0, jpeg_engines=0, ofa_engines=0)
    gpu = replace(with_instance(RTX, "1g.24gb+me.all", 0), mig_placements=(plain,))

    assert "taints" not in by_name(offer(gpu, settings=pool_settings()))["gpu-1-mig-14-3-3"]
