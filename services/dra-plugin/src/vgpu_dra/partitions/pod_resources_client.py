"""Queries kubelet's PodResources API for the devices of containers.

kubelet may be unavailable or slow, so no method raises. One that has just started knows no pod.
"""

from collections.abc import Callable, Collection
from typing import Final

from google.protobuf.message import DecodeError
from grpclib.const import Status
from grpclib.exceptions import GRPCError

from vgpu_daemon.grpc.client import PeerSocket
from vgpu_dra.partitions.policy.kubelet_listing import KubeletConfirmation, KubeletListing, ListingUnavailable
from vgpu_kube.kubelet.pod_resources import claimed_devices, get_containers, list_containers
from vgpu_proto import podresources
from vgpu_state.claims import PodRef
from vgpu_state.errors import VgpuError
from vgpu_state.ids import ContainerName

_ROUTE: Final = "/v1.PodResourcesLister/Get"
_LIST_TIMEOUT_S = 3.0  # a Prepare waits for it
_PLUGIN_TIMEOUT_S = 0.6  # half of the time for a container's check, which may also need the API server
_BY_STATUS: Final = {
    Status.UNIMPLEMENTED: KubeletConfirmation.UNIMPLEMENTED,
    Status.RESOURCE_EXHAUSTED: KubeletConfirmation.BUSY,  # kubelet answers at most a hundred calls a second
    Status.DEADLINE_EXCEEDED: KubeletConfirmation.TIMEOUT,
}

GET_TIMEOUT_S = 0.2  # a fifth of the time that NRI gives nri-plugin for a container
# A hung kubelet delays only one container per pause. A restart of kubelet takes about as long as the pause.
PAUSE_S = 10.0


class PodResourcesClient:
    """A client of kubelet's PodResources API. After a timeout, `get` does not call kubelet for `PAUSE_S` seconds."""

    def __init__(self, peer: PeerSocket, *, clock: Callable[[], float], answer_s: float = GET_TIMEOUT_S) -> None:
        self._peer = peer
        self._answer_s = answer_s
        self._clock = clock
        self._paused_until = float("-inf")

    async def plugin_devices(self) -> dict[str, set[str]] | None:
        """Returns the device IDs that device plugins have allocated to containers, by resource. None if the call fails."""
        try:
            containers = await list_containers(self._peer, deadline_s=_LIST_TIMEOUT_S)
        except VgpuError:
            return None
        by_resource: dict[str, set[str]] = {}
        for resource, ids in (devices for container in containers for devices in container.plugin_devices.items()):
            by_resource.setdefault(resource, set()).update(ids)
        return by_resource

    async def plugin_resources(self, pod: PodRef, container: str) -> Collection[str] | None:
        """Returns the resources of which device plugins have allocated devices to the container.

        None if the call fails, kubelet does not know the pod, or it omits the container, as it does with init containers.
        """
        try:
            containers = await get_containers(self._peer, namespace=pod.namespace, pod=pod.name, deadline_s=_PLUGIN_TIMEOUT_S)
        except VgpuError:
            return None
        return next((listed.plugin_devices.keys() for listed in containers if listed.container == container), None)

    async def get(self, pod: PodRef, container: ContainerName) -> KubeletListing | ListingUnavailable:
        if self._clock() < self._paused_until:
            return ListingUnavailable(
                word=KubeletConfirmation.PAUSED, detail=f"a request to kubelet timed out less than {PAUSE_S:g} s ago"
            )
        request = podresources.GetPodResourcesRequest(pod_name=pod.name, pod_namespace=pod.namespace)
        try:
            response = await self._peer.call(_ROUTE, request, podresources.GetPodResourcesResponse, deadline_s=self._answer_s)
        except VgpuError as exc:
            silence = ListingUnavailable(word=_outcome_of(exc.__cause__), detail=str(exc))
        except DecodeError:
            silence = ListingUnavailable(word=KubeletConfirmation.ERROR, detail="cannot parse kubelet's response")
        else:
            return _listing(response, container)
        if silence.word is KubeletConfirmation.TIMEOUT:
            self._paused_until = self._clock() + PAUSE_S
        return silence


def _outcome_of(cause: BaseException | None) -> KubeletConfirmation:
    match cause:
        case TimeoutError():
            return KubeletConfirmation.TIMEOUT
        # kubelet returns a plain Go error, which gRPC turns into UNKNOWN.
        case GRPCError(status=Status.UNKNOWN, message=str(said)) if said.endswith("not found"):
            return KubeletConfirmation.POD_UNKNOWN
        case GRPCError(status=status):
            return _BY_STATUS.get(status, KubeletConfirmation.ERROR)
        case _:
            return KubeletConfirmation.AWAY


def _listing(answer: podresources.GetPodResourcesResponse, name: ContainerName) -> KubeletListing:
    # Only the requested container is converted: a pod may have a thousand containers, and this runs for each of them.
    return KubeletListing(
        containers={
            container.name: claimed_devices(container) for container in answer.pod_resources.containers if container.name == name
        }
    )
