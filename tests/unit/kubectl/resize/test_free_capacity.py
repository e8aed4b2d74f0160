"""`resize` and `attach` offer only capacity that the scheduler would allocate."""

import json

import pytest

from vgpu_dra.settings import PublishSettings
from vgpu_kube.scheduling import holds
from vgpu_kube.scheduling.allocator import Usage
from vgpu_kube.scheduling.claims import read_allocations
from vgpu_kube.scheduling.devices import read_devices
from vgpu_kubectl.extensions.capacity import allocations_in, check_supported, no_room_to_attach, no_room_to_resize, read_free
from vgpu_kubectl.extensions.target import Share
from vgpu_kubectl.model.requests import DEFAULT_CLASSES, DeviceClassIndex
from vgpu_kubectl.model.sizes import MINIMUM, Size
from vgpu_kubectl.transport.errors import Rejected
from vgpu_state.claims import DeviceKind
from vgpu_testkit.kubectl.documents import claim, share_device, slice_of
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, l4, published
from vgpu_testkit.messages import Mentions

DEVICES = read_devices(published("node-a", *map(l4, range(4)), tainted=[l4(0)]))["node-a"]


def test_attach_skips_gpus_that_are_tainted_deselected_or_allocated_whole() -> None:
    classes = DeviceClassIndex(selectors={"vgpu-manager": (f"{ATTRIBUTES}.minor < 3",)}, extended={})

    free = read_free((), DEVICES, Usage(read_allocations(claim("a", device="gpu-1"))), classes)

    assert no_room_to_attach("node-a", None, Size(30 << 30, 1), free) == (
        "no room on another GPU of node node-a for 30Gi and 1 % of the compute; "
        "GPU 0: it has the taint manager.nvidia.com/xid; GPU 3: the "
        "device class vgpu-manager does not select it; the closest sizes that fit: `--gpu 2 --memory 22554Mi --cores 1`"
    )


def test_share_of_a_tainted_gpu_grows_only_with_a_toleration() -> None:
    plain, tolerant = Share(gpu=0), Share(gpu=0, request={"tolerations": [{"operator": "Exists"}]})

    assert no_room_to_resize(plain, read_free([plain], DEVICES, Usage(()), DEFAULT_CLASSES)[0]) == Mentions("taint", "xid")
    assert read_free([tolerant], DEVICES, Usage(()), DEFAULT_CLASSES)[0] == Size(22554 << 20, 100)


def test_retired_shares_can_grow_but_not_be_attached() -> None:
    settings = PublishSettings(kind=DeviceKind.GPU, is_switching=True)
    devices = read_devices(published("node-a", l4(0), l4(1), settings=settings))["node-a"]

    free = read_free([Share(gpu=0)], devices, Usage(()), DEFAULT_CLASSES)

    assert free[0] == Size(22554 << 20, 100)
    assert no_room_to_attach("node-a", 1, MINIMUM, {1: free[1]}) == Mentions("taint", "retired-kind")


def test_only_the_allocations_of_the_targets_node_count() -> None:
    claims = [claim("own", device="vgpu-1"), claim("elsewhere", node="node-b", device="vgpu-2")]

    allocations = allocations_in("node-a", json.dumps({"items": claims}).encode())

    assert [allocation.device.device for allocation in allocations] == ["vgpu-1"]


def test_devices_of_another_driver_are_ignored() -> None:
    foreign = slice_of("node-a", share_device(7))
    foreign["spec"]["driver"] = "gpu.example.com"

    check_supported("node-a", [foreign])
    assert read_free((), read_devices([foreign])["node-a"], Usage(()), DEFAULT_CLASSES) == {}


def test_only_shares_without_the_attribute_show_that_a_node_cannot_resize() -> None:
    check_supported("node-a", [slice_of("node-a", {"name": "gpu-0", "attributes": {}})])

    with pytest.raises(Rejected, match="cannot change running containers"):
        check_supported("node-a", [slice_of("node-a", share_device(0))])


@pytest.mark.parametrize(
    ("cores", "free", "is_blamed"),
    [(100, None, True), (100, Size(1 << 30, 0), True), (100, Size(0, 100), False), (99, Size(1 << 30, 0), False)],
)
def test_own_claim_is_blamed_only_if_it_leaves_no_compute(cores: int, free: Size | None, is_blamed: bool) -> None:
    assert ("own claim" in no_room_to_resize(Share(gpu=0, own=Size(1 << 30, cores)), free)) is is_blamed


def test_share_of_a_held_gpu_is_told_to_retry() -> None:
    held = share_device(0, taints=({"key": holds.KEY, "value": "1234", "effect": "NoSchedule"},))
    devices, share = read_devices([slice_of("node-a", held)])["node-a"], Share(gpu=0)

    free = read_free([share], devices, Usage(()), DEFAULT_CLASSES)[0]

    assert no_room_to_resize(share, free) == Mentions("held for a pod that preempts others", "retry later")
