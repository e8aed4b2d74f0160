"""The messages that kubelet receives from the DevicePlugin service."""

from collections.abc import AsyncIterator
from typing import Any

import pytest
from grpclib.client import Channel, UnaryStreamMethod, UnaryUnaryMethod
from grpclib.testing import ChannelFor

from vgpu_device.answers.host_files import HostFiles
from vgpu_device.kubelet.device_list import DeviceList, ListedDevice
from vgpu_device.kubelet.plugin_service import PluginService
from vgpu_device.offer import Advertisement, ResourceAllocator
from vgpu_device.resources.plan import Plan, whole_gpu
from vgpu_device.resources.values import Resource
from vgpu_device.settings.values import IdStrategy, ListStrategy, Settings
from vgpu_gpus.edits import DeviceNode, NodeFiles
from vgpu_proto import deviceplugin as api
from vgpu_testkit.dra.values import gpu_uuid, h100
from vgpu_testkit.virtual_time import VirtualTime

pytestmark = pytest.mark.usefixtures("virtual_time")

GPUS = Resource(name="nvidia.com/gpu", devices=tuple(whole_gpu(h100(index)) for index in range(3)))
NODE = DeviceNode(path="/dev/nvidia0", host_path="/driver/dev/nvidia0")
OFFER = Advertisement(
    plan=Plan(resources=(GPUS,)),
    settings=Settings(list_strategies=tuple(ListStrategy), id_strategy=IdStrategy.INDEX, passes_device_nodes=True),
    files=HostFiles(
        driver=NodeFiles(control_nodes=(), node_by_gpu={gpu_uuid(0): NODE}),
        why_cuda_fails=None,
        why_nodes_missing=None,
        display_nodes=(),
        extras={},
        imex_channels={},
    ),
)


@pytest.fixture
def devices() -> DeviceList:
    return DeviceList()


@pytest.fixture
async def channel(devices: DeviceList) -> AsyncIterator[Channel]:
    service = PluginService(GPUS.name, devices, lambda: ResourceAllocator(OFFER, GPUS.name, claimed=frozenset))
    async with ChannelFor([service]) as found:
        yield found


async def call(channel: Channel, method: str, request: Any, response: type[Any]) -> Any:
    return await UnaryUnaryMethod(channel, f"/v1beta1.DevicePlugin/{method}", type(request), response)(request)


async def test_allocate_response_has_everything_that_the_container_gets(channel: Channel) -> None:
    request = api.AllocateRequest(container_requests=[{"devices_ids": [gpu_uuid(0)]}])

    (found,) = (await call(channel, "Allocate", request, api.AllocateResponse)).container_responses

    assert dict(found.envs) == {"NVIDIA_VISIBLE_DEVICES": "/var/run/nvidia-container-devices"}
    assert list(found.mounts) == [api.Mount(container_path="/var/run/nvidia-container-devices/0", host_path="/dev/null")]
    assert list(found.devices) == [
        api.DeviceSpec(container_path="/dev/nvidia0", host_path="/driver/dev/nvidia0", permissions="rw")
    ]
    assert (
        [device.name for device in found.cdi_devices]
        == list(found.annotations.values())
        == ["k8s.device-plugin.nvidia.com/gpu=0"]
    )


async def test_preferred_allocation_includes_the_required_device(channel: Channel) -> None:
    wanted = {"available_deviceIDs": list(GPUS.device_of), "must_include_deviceIDs": [gpu_uuid(2)], "allocation_size": 2}
    request = api.PreferredAllocationRequest(container_requests=[wanted])

    (found,) = (await call(channel, "GetPreferredAllocation", request, api.PreferredAllocationResponse)).container_responses

    assert list(found.deviceIDs) == [gpu_uuid(0), gpu_uuid(2)]


async def test_stream_reports_health_and_numa_node_after_each_change(
    channel: Channel, devices: DeviceList, virtual_time: VirtualTime
) -> None:
    watch = UnaryStreamMethod(channel, "/v1beta1.DevicePlugin/ListAndWatch", api.Empty, api.ListAndWatchResponse)
    devices.become((ListedDevice(device_id="a", is_healthy=True, numa_node=1),))

    async with watch.open(timeout=1) as stream:
        await stream.send_message(api.Empty(), end=True)
        first = await stream.recv_message()
        devices.become((ListedDevice(device_id="a", is_healthy=False, numa_node=None),))
        second = await stream.recv_message()
        await stream.cancel()
    await virtual_time.advance(0.1)

    assert first == api.ListAndWatchResponse(devices=[{"ID": "a", "health": "Healthy", "topology": {"nodes": [{"ID": 1}]}}])
    assert second == api.ListAndWatchResponse(devices=[{"ID": "a", "health": "Unhealthy"}])


async def test_kubelet_counts_as_disconnected_when_its_last_stream_closes(devices: DeviceList) -> None:
    old, new = devices.follow(), devices.follow()
    await anext(old)
    await anext(new)

    await old.aclose()
    assert (devices.followed.is_set(), devices.deserted.is_set()) == (True, False)
    await new.aclose()
    assert (devices.followed.is_set(), devices.deserted.is_set()) == (False, True)
