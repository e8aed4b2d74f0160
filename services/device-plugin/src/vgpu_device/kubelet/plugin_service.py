"""The gRPC service DevicePlugin for one resource: it lists the devices, and allocates them to containers."""

from collections.abc import Callable, Sequence
from contextlib import aclosing
from typing import Any, Protocol

import structlog
from grpclib.const import Cardinality, Handler
from grpclib.server import Stream

from vgpu_daemon.grpc.server import unary
from vgpu_device.answers.container import ContainerResponse
from vgpu_device.kubelet.device_list import DeviceList, ListedDevice
from vgpu_device.kubelet.registration import OPTIONS
from vgpu_device.resources.kubelet_limit import MAX_MESSAGE_BYTES
from vgpu_proto import deviceplugin as api
from vgpu_state.errors import MalformedInput, VgpuError

_log = structlog.get_logger()

_SERVICE = "/v1beta1.DevicePlugin"
# kubelet makes one call per container, so a request with more than this does not come from kubelet.
_MAX_CONTAINERS = 64


class AllocationHandler(Protocol):
    """Handles Allocate and GetPreferredAllocation for one resource. Equal requests get equal responses."""

    def allocate(self, device_ids: Sequence[str]) -> ContainerResponse:
        """Returns what a container gets for these devices.

        Raises:
            VgpuError: the devices cannot be allocated.
        """

    def prefer(self, *, available: Sequence[str], required: Sequence[str], size: int) -> Sequence[str]:
        """The devices that kubelet should choose. Empty if any will do."""


class PluginService:
    """Serves one resource. `answers` returns its current handler."""

    def __init__(self, resource: str, devices: DeviceList, answers: Callable[[], AllocationHandler]) -> None:
        self._resource = resource
        self._devices = devices
        self._answers = answers

    def __mapping__(self) -> dict[str, Handler]:
        """The methods by their paths, as grpclib expects them."""
        return {
            f"{_SERVICE}/GetDevicePluginOptions": unary(self._get_options, api.Empty, api.DevicePluginOptions),
            f"{_SERVICE}/ListAndWatch": Handler(self._watch, Cardinality.UNARY_STREAM, api.Empty, api.ListAndWatchResponse),
            f"{_SERVICE}/GetPreferredAllocation": unary(
                self._prefer, api.PreferredAllocationRequest, api.PreferredAllocationResponse
            ),
            f"{_SERVICE}/Allocate": unary(self._allocate, api.AllocateRequest, api.AllocateResponse),
            f"{_SERVICE}/PreStartContainer": unary(self._pre_start, api.PreStartContainerRequest, api.PreStartContainerResponse),
        }

    async def _get_options(self, _: api.Empty) -> api.DevicePluginOptions:
        return OPTIONS

    async def _allocate(self, request: api.AllocateRequest) -> api.AllocateResponse:
        answers = self._answers()
        containers = [list(container_request.devices_ids) for container_request in _within_limit(request.container_requests)]
        try:
            allocations = [answers.allocate(device_ids) for device_ids in containers]
        except VgpuError as exc:
            _log.warning("container rejected", resource=self._resource, device=containers, reason=str(exc))
            raise
        _log.info("devices allocated", resource=self._resource, device=containers)
        return api.AllocateResponse(container_responses=[_response(answer) for answer in allocations])

    async def _prefer(self, request: api.PreferredAllocationRequest) -> api.PreferredAllocationResponse:
        answers = self._answers()
        preferred = (
            answers.prefer(
                available=list(container_request.available_deviceIDs),
                required=list(container_request.must_include_deviceIDs),
                size=container_request.allocation_size,
            )
            for container_request in _within_limit(request.container_requests)
        )
        return api.PreferredAllocationResponse(
            container_responses=[api.ContainerPreferredAllocationResponse(deviceIDs=device_ids) for device_ids in preferred]
        )

    async def _pre_start(self, _: api.PreStartContainerRequest) -> api.PreStartContainerResponse:
        return api.PreStartContainerResponse()  # our options do not request this call

    async def _watch(self, stream: Stream[Any, Any]) -> None:
        await stream.recv_message()
        async with aclosing(self._devices.follow()) as lists:
            async for devices in lists:
                await stream.send_message(_listing(devices))


def _within_limit[T](requests: Sequence[T]) -> Sequence[T]:
    if len(requests) > _MAX_CONTAINERS:
        raise MalformedInput(f"the request has {len(requests)} containers; at most {_MAX_CONTAINERS} are allowed")
    return requests


def _listing(devices: Sequence[ListedDevice]) -> api.ListAndWatchResponse:
    """Builds the message. It omits unhealthy devices if the longer word "Unhealthy" would exceed kubelet's size limit."""
    message = api.ListAndWatchResponse(devices=map(_device, devices))
    if message.ByteSize() <= MAX_MESSAGE_BYTES:
        return message
    return api.ListAndWatchResponse(devices=(_device(device) for device in devices if device.is_healthy))


def _device(device: ListedDevice) -> api.Device:
    topology = None if device.numa_node is None else api.TopologyInfo(nodes=[api.NUMANode(ID=device.numa_node)])
    return api.Device(ID=device.device_id, health="Healthy" if device.is_healthy else "Unhealthy", topology=topology)


def _response(answer: ContainerResponse) -> api.ContainerAllocateResponse:
    return api.ContainerAllocateResponse(
        envs=answer.env,
        mounts=[
            api.Mount(container_path=mount.container_path, host_path=mount.host_path, read_only=mount.is_read_only)
            for mount in answer.mounts
        ],
        devices=[
            api.DeviceSpec(container_path=node.path, host_path=node.host_path, permissions="rw") for node in answer.device_nodes
        ],
        annotations=answer.annotations,
        cdi_devices=[api.CDIDevice(name=name) for name in answer.cdi_devices],
    )
