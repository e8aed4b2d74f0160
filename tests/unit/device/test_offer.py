"""Which devices an `Advertisement` advertises as healthy, and which it allocates."""

from dataclasses import replace

import pytest

from vgpu_device.answers.host_files import HostFiles
from vgpu_device.offer import Advertisement, ResourceAllocator
from vgpu_device.resources.plan import Plan, mig_devices, whole_gpu
from vgpu_device.resources.values import Resource
from vgpu_device.settings.values import Settings, SharedPolicy, SharingKind
from vgpu_gpus.edits import DeviceNode, NodeFiles
from vgpu_state.errors import NotReady, PreconditionFailed
from vgpu_state.ids import GpuUuid, MigUuid
from vgpu_testkit.dra.values import MIG, gpu_uuid, h100

SIBLING = replace(MIG, uuid=MigUuid("MIG-5e5a3bb1-7d0c-4d58-9c1a-0000000000a1"), index=1)
GPUS = Resource(name="nvidia.com/gpu", devices=(whole_gpu(h100(0)), whole_gpu(h100(1))))
SHARED = replace(GPUS, replicas=2, shared_by=SharingKind.TIME_SLICING)
MIGS = Resource(name="nvidia.com/mig-1g.10gb", devices=mig_devices(replace(h100(3), is_mig=True, mig_devices=(MIG, SIBLING))))
FILES = HostFiles(
    driver=NodeFiles(control_nodes=(), node_by_gpu={gpu_uuid(0): DeviceNode(path="/dev/nvidia0", host_path="/dev/nvidia0")}),
    why_cuda_fails=None,
    why_nodes_missing=None,
    display_nodes=(),
    extras={},
    imex_channels={},
)


def offer_of(*resources: Resource) -> Advertisement:
    return Advertisement(plan=Plan(resources=resources), settings=Settings(), files=FILES)


def unhealthy(offer: Advertisement, *unusable: GpuUuid | MigUuid) -> list[str]:
    return [
        device.device_id for devices in offer.listing(unusable=unusable).values() for device in devices if not device.is_healthy
    ]


def test_unhealthy_mig_device_is_advertised_as_such_without_its_sibling() -> None:
    assert unhealthy(offer_of(GPUS, MIGS), MIG.uuid) == [MIG.uuid]


def test_unhealthy_gpu_affects_all_its_mig_devices_and_replicas() -> None:
    assert unhealthy(offer_of(SHARED, MIGS), gpu_uuid(3)) == [MIG.uuid, SIBLING.uuid]
    assert unhealthy(offer_of(SHARED, MIGS), gpu_uuid(1)) == [f"{gpu_uuid(1)}::0", f"{gpu_uuid(1)}::1"]


def test_all_devices_of_a_withheld_resource_are_unhealthy() -> None:
    assert unhealthy(replace(offer_of(GPUS, MIGS), withheld={GPUS.name: "no MPS daemon"})) == [gpu_uuid(0), gpu_uuid(1)]


def test_gpu_without_a_required_device_node_is_unhealthy() -> None:
    assert unhealthy(replace(offer_of(GPUS), settings=Settings(passes_device_nodes=True))) == [gpu_uuid(1)]


def test_gpu_resource_is_advertised_even_without_devices() -> None:
    assert offer_of().listing(unusable=()) == {"nvidia.com/gpu": ()}


def test_gpu_that_a_claim_still_holds_is_not_allocated() -> None:
    answers = ResourceAllocator(offer_of(MIGS, GPUS), GPUS.name, claimed=lambda: frozenset({gpu_uuid(1)}))

    assert answers.allocate([gpu_uuid(0)]).env == {"NVIDIA_VISIBLE_DEVICES": gpu_uuid(0)}
    with pytest.raises(PreconditionFailed, match=gpu_uuid(1)):
        answers.allocate([gpu_uuid(0), gpu_uuid(1)])


@pytest.mark.parametrize("offer", [None, offer_of(MIGS)])
def test_withdrawn_resource_is_neither_allocated_nor_preferred(offer: Advertisement | None) -> None:
    answers = ResourceAllocator(offer, GPUS.name, claimed=frozenset)

    assert answers.prefer(available=[gpu_uuid(0)], required=[], size=1) == ()
    with pytest.raises(NotReady, match=GPUS.name):
        answers.allocate([gpu_uuid(0)])


def test_preferred_allocation_follows_the_policy_and_includes_required_devices() -> None:
    offer = replace(offer_of(SHARED), settings=Settings(shared_policy=SharedPolicy.PACKED))
    answers = ResourceAllocator(offer, GPUS.name, claimed=frozenset)

    found = answers.prefer(available=list(SHARED.device_of), required=[f"{gpu_uuid(1)}::1"], size=2)

    assert list(found) == [f"{gpu_uuid(1)}::0", f"{gpu_uuid(1)}::1"]
