"""A snapshot of what the node advertises to kubelet, and the responses that follow from it.

An `Advertisement` combines the settings, the GPUs and the node's files. It is immutable: every change produces a new one.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from vgpu_device.answers.container import ContainerResponse, plan_response, why_unusable
from vgpu_device.answers.host_files import HostFiles
from vgpu_device.kubelet.device_list import ListedDevice
from vgpu_device.preference.preferred import PreferenceRequest, prefer
from vgpu_device.resources.plan import Plan
from vgpu_device.resources.values import Device, Resource
from vgpu_device.settings.values import GPU, Settings
from vgpu_gpus.topology import PairScores
from vgpu_state.errors import NotReady, PreconditionFailed
from vgpu_state.ids import GpuUuid, MigUuid


@dataclass(frozen=True, slots=True, kw_only=True)
class Advertisement:
    """The resources of `plan`, and what the responses depend on. `withheld` has the reason for each unusable shared resource."""

    plan: Plan
    settings: Settings
    files: HostFiles
    scores: PairScores = field(default_factory=PairScores)
    withheld: Mapping[str, str] = field(default_factory=dict)

    def missing_files(self) -> dict[GpuUuid | MigUuid, str]:
        """The devices that cannot be allocated because the node lacks a file, each with the reason."""
        devices = (device for resource in self.plan.resources for device in resource.devices)
        return {device.uuid: why for device in devices if (why := why_unusable(device, settings=self.settings, files=self.files))}

    def listing(self, *, unusable: Collection[GpuUuid | MigUuid]) -> dict[str, tuple[ListedDevice, ...]]:
        """Returns the devices of each resource for ListAndWatch. `unusable` ones are unhealthy, lost, or held by claims.

        `nvidia.com/gpu` is always there. If it were left out when the last GPU moves to dra-plugin, the Node would still show the
        GPUs for five minutes, and dra-plugin would wait.
        """
        incomplete = self.missing_files()

        def is_healthy(resource: Resource, device: Device) -> bool:
            if resource.name in self.withheld or device.uuid in incomplete:
                return False
            return device.gpu.uuid not in unusable and device.uuid not in unusable

        return {GPU: ()} | {
            resource.name: tuple(
                ListedDevice(device_id=device_id, is_healthy=is_healthy(resource, device), numa_node=device.gpu.traits.numa_node)
                for device_id, device in resource.device_of.items()
            )
            for resource in self.plan.resources
        }


class ResourceAllocator:
    """Handles the calls for the resource `name` with one snapshot. `claimed` returns the GPUs that claims hold."""

    def __init__(self, offer: Advertisement | None, name: str, *, claimed: Callable[[], frozenset[GpuUuid]]) -> None:
        self._offer = offer
        self._name = name
        self._claimed = claimed

    def allocate(self, device_ids: Sequence[str]) -> ContainerResponse:
        """Returns what a container gets for these devices.

        Raises:
            VgpuError: the devices cannot be allocated.
        """
        offer, resource = self._known()
        answer = plan_response(resource, device_ids, settings=offer.settings, files=offer.files)
        claimed = self._claimed()
        for gpu in (resource.device_of[device_id].gpu for device_id in device_ids):
            if gpu.uuid in claimed:
                raise PreconditionFailed(
                    f"GPU {gpu.uuid} is still allocated to a ResourceClaim; delete this pod so that its replacement gets "
                    "another GPU"
                )
        return answer

    def prefer(self, *, available: Sequence[str], required: Sequence[str], size: int) -> Sequence[str]:
        """The devices that kubelet should choose. Empty if any will do."""
        try:
            offer, resource = self._known()
        except NotReady:
            return ()
        question = PreferenceRequest(available=available, required=required, size=size)
        return prefer(resource, question, scores=lambda: offer.scores, policy=offer.settings.shared_policy)

    def _known(self) -> tuple[Advertisement, Resource]:
        offer = self._offer
        resources = () if offer is None else offer.plan.resources
        resource = next((candidate for candidate in resources if candidate.name == self._name), None)
        if offer is None or resource is None:
            raise NotReady(f"{self._name} is no longer advertised on this node; delete the pod to have it rescheduled")
        return offer, resource
