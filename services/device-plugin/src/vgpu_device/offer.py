"""What this node offers kubelet now, and how it answers for it: settings, GPUs, their health and the files of the node together.

An offer never changes: when something does, a new one takes its place.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from vgpu_device.answers.container import ContainerAnswer, plan_answer, why_unusable
from vgpu_device.answers.host_files import HostFiles
from vgpu_device.kubelet.device_list import ListedDevice
from vgpu_device.preference.preferred import Question, prefer
from vgpu_device.resources.plan import Plan
from vgpu_device.resources.values import Device, Resource
from vgpu_device.settings.values import GPU, Settings
from vgpu_gpus.topology import PairScores
from vgpu_state.errors import NotReady, PreconditionFailed
from vgpu_state.ids import GpuUuid, MigUuid


@dataclass(frozen=True, slots=True, kw_only=True)
class Offer:
    """The resources of `plan`, and what the answers depend on. `withheld` says of shared resources why they cannot be used."""

    plan: Plan
    settings: Settings
    files: HostFiles
    scores: PairScores = field(default_factory=PairScores)
    withheld: Mapping[str, str] = field(default_factory=dict)

    def missing_files(self) -> dict[GpuUuid | MigUuid, str]:
        """The devices that cannot be allocated because the node lacks a file, each with the reason."""
        devices = (device for resource in self.plan.resources for device in resource.devices)
        return {one.uuid: why for one in devices if (why := why_unusable(one, settings=self.settings, files=self.files))}

    def listing(self, *, unusable: Collection[GpuUuid | MigUuid]) -> dict[str, tuple[ListedDevice, ...]]:
        """The devices of each resource, as kubelet is told of them. `unusable` ones are ill or lost, or claims have them.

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


class ResourceAnswers:
    """Answers for the resource `name`, by the offer of this moment. `claimed` returns the GPUs that claims have."""

    def __init__(self, offer: Offer | None, name: str, *, claimed: Callable[[], frozenset[GpuUuid]]) -> None:
        self._offer = offer
        self._name = name
        self._claimed = claimed

    def allocate(self, device_ids: Sequence[str]) -> ContainerAnswer:
        """What a container gets for these devices.

        Raises:
            VgpuError: it cannot have them.
        """
        offer, resource = self._known()
        answer = plan_answer(resource, device_ids, settings=offer.settings, files=offer.files)
        claimed = self._claimed()
        for gpu in (resource.device_of[one].gpu for one in device_ids):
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
        question = Question(available=available, required=required, size=size)
        return prefer(resource, question, scores=lambda: offer.scores, policy=offer.settings.shared_policy)

    def _known(self) -> tuple[Offer, Resource]:
        offer = self._offer
        resources = () if offer is None else offer.plan.resources
        resource = next((one for one in resources if one.name == self._name), None)
        if offer is None or resource is None:
            raise NotReady(f"{self._name} is no longer advertised on this node; delete the pod to have it rescheduled")
        return offer, resource
