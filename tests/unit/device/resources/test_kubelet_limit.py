"""The computed size of a device list agrees with protobuf's encoding."""

from dataclasses import replace

import pytest

from vgpu_device.resources.kubelet_limit import why_too_large
from vgpu_device.resources.values import Device, Resource
from vgpu_device.settings.values import GPU, SharingKind
from vgpu_proto import deviceplugin as api
from vgpu_testkit.dra.values import INVENTORY


@pytest.mark.parametrize(("numa_node", "most"), [(0, 65709), (1, 63718), (252, 62767)])
def test_the_limit_counts_the_numa_node(numa_node: int, most: int) -> None:
    gpu = replace(INVENTORY.gpus[0], traits=replace(INVENTORY.gpus[0].traits, numa_node=numa_node))
    resource = Resource(name=GPU, devices=(Device(gpu=gpu, index="0"),), replicas=most + 1, shared_by=SharingKind.TIME_SLICING)
    topology = api.TopologyInfo(nodes=[api.NUMANode(ID=numa_node)])
    message = api.ListAndWatchResponse(
        devices=(api.Device(ID=device_id, health="Healthy", topology=topology) for device_id in resource.device_of)
    )

    assert message.ByteSize() > 4_194_304
    assert (why_too_large(resource) or "").endswith(f" {most}")
    del message.devices[-1]
    assert message.ByteSize() <= 4_194_304
    assert why_too_large(replace(resource, replicas=most)) is None
