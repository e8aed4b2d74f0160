"""Queries kubelet's podresources service for the devices of all containers on the node.

Source: kubelet pkg/kubelet/apis/podresources/server_v1.go.
"""

from typing import Final

from google.protobuf.message import DecodeError

from vgpu_daemon.grpc.client import PeerSocket
from vgpu_kube.kubelet.device_lists import ContainerDevices, ListedDevice
from vgpu_proto import podresources
from vgpu_state.errors import NotReady, VgpuError

SOCKET: Final = "pod-resources/kubelet.sock"  # below kubelet's root directory

_LIST: Final = "/v1.PodResourcesLister/List"
_GET: Final = "/v1.PodResourcesLister/Get"
_ALLOCATABLE: Final = "/v1.PodResourcesLister/GetAllocatableResources"


async def list_containers(kubelet: PeerSocket, *, deadline_s: float) -> tuple[ContainerDevices, ...]:
    """The containers of all pods on the node, also those without devices.

    Raises:
        VgpuError: kubelet is unavailable, timed out, or rejected the call.
    """
    request, answer_type = podresources.ListPodResourcesRequest(), podresources.ListPodResourcesResponse
    try:
        answer = await kubelet.call(_LIST, request, answer_type, deadline_s=deadline_s)
    except DecodeError as exc:
        raise NotReady("cannot parse kubelet's response") from exc
    return tuple(container for pod in answer.pod_resources for container in _containers(pod))


async def get_containers(kubelet: PeerSocket, *, namespace: str, pod: str, deadline_s: float) -> tuple[ContainerDevices, ...]:
    """Returns the containers of one pod, or none if kubelet does not know it.

    Unlike `list_containers`, it cannot make a kubelet before 1.38 allocate a device plugin's device twice. That needs
    another pod's exit and a List during one Allocate call, and ends when one of the two pods is recreated.
    Source: kubernetes#137534.

    Raises:
        VgpuError: kubelet is unavailable, timed out, or rejected the call.
    """
    request = podresources.GetPodResourcesRequest(pod_name=pod, pod_namespace=namespace)
    try:
        answer = await kubelet.call(_GET, request, podresources.GetPodResourcesResponse, deadline_s=deadline_s)
    except DecodeError as exc:
        raise NotReady("cannot parse kubelet's response") from exc
    except VgpuError as exc:
        if str(exc).endswith("not found"):  # kubelet returns a plain Go error, which has no status code.
            return ()
        raise
    return _containers(answer.pod_resources)


async def list_advertised(kubelet: PeerSocket, *, deadline_s: float) -> frozenset[str]:
    """The ids of the healthy devices that device plugins advertise as nvidia.com resources.

    Raises:
        VgpuError: kubelet is unavailable, timed out, or rejected the call.
    """
    request, answer_type = podresources.AllocatableResourcesRequest(), podresources.AllocatableResourcesResponse
    try:
        answer = await kubelet.call(_ALLOCATABLE, request, answer_type, deadline_s=deadline_s)
    except DecodeError as exc:
        raise NotReady("cannot parse kubelet's response") from exc
    return frozenset(
        device_id
        for devices in answer.devices
        if devices.resource_name.startswith("nvidia.com/")
        for device_id in devices.device_ids
    )


def claimed_devices(container: podresources.ContainerResources) -> frozenset[ListedDevice]:
    """The devices of the container's ResourceClaims."""
    return frozenset(
        ListedDevice(
            claim_namespace=claim.claim_namespace,
            claim_name=claim.claim_name,
            driver=device.driver_name,
            pool=device.pool_name,
            device=device.device_name,
            share_id=device.share_id if device.HasField("share_id") else None,
        )
        for claim in container.dynamic_resources
        for device in claim.claim_resources
    )


def _containers(pod: podresources.PodResources) -> tuple[ContainerDevices, ...]:
    return tuple(
        ContainerDevices(
            namespace=pod.namespace,
            pod=pod.name,
            container=container.name,
            claimed=claimed_devices(container),
            plugin_devices=_plugin_devices(container),
        )
        for container in pod.containers
    )


def _plugin_devices(container: podresources.ContainerResources) -> dict[str, frozenset[str]]:
    by_resource: dict[str, frozenset[str]] = {}
    for devices in container.devices:  # kubelet has an entry for each NUMA node
        by_resource[devices.resource_name] = by_resource.get(devices.resource_name, frozenset()).union(devices.device_ids)
    return by_resource
