"""Which pods hold the GPUs of one node, and whether a waiting pod's claims can be allocated once some of them are gone."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from decimal import Decimal
from functools import cached_property

from vgpu_controller.preemption.policy.demands import Demand
from vgpu_controller.preemption.policy.inventory import Inventory, Node
from vgpu_controller.preemption.policy.neighbors import Uids
from vgpu_controller.preemption.policy.objects import Claim
from vgpu_kube import fields
from vgpu_kube.scheduling import holds
from vgpu_kube.scheduling.allocator import Undecided, allocate_uses
from vgpu_kube.scheduling.capacity import ZERO
from vgpu_kube.scheduling.claims import DeviceUse, read_allocations
from vgpu_kube.scheduling.devices import DeviceId, PoolDevice
from vgpu_kube.scheduling.nodes import untolerated

Gpu = object
"""A GPU's UUID, or None for a device that is no GPU."""

_FOREVER: Uids = frozenset(("",))  # the holders of a device that no deletion releases
_HOLD = {"key": holds.KEY, "value": "a pod's UID", "effect": "NoSchedule"}


class GpuRoom:
    """The GPUs of one node for one waiting pod. The `planned` uses are those of more important pods."""

    def __init__(self, demand: Demand, node: Node, inventory: Inventory, planned: Sequence[DeviceUse]) -> None:
        self.devices = inventory.devices(node)
        self._demand = demand
        self._node = node
        self._inventory = inventory
        self._planned = planned
        self._undecided = ""  # why an allocation was given up

    @cached_property
    def selected(self) -> list[Gpu]:
        """The GPUs that a request selects."""
        requests = self._demand.requests
        devices = (device for device in self.devices if any(request.consumption(device) is not None for request in requests))
        return sorted({_gpu(device) for device in devices} - {None}, key=str)

    def allocate(self, gone: Uids, devices: Sequence[PoolDevice]) -> list[DeviceUse] | None:
        """Allocates the claims without the pods that are `gone`, and without the claims of pods that no longer exist."""
        return self._allocate((use for holders, use in self._held if not holders <= gone), devices)

    def allocate_now(self, devices: Sequence[PoolDevice]) -> list[DeviceUse] | None:
        """Allocates the claims beside all present allocations."""
        return self._allocate((use for _, use in self._held), devices)

    def explain_doubt(self) -> str:
        """Returns why the scheduler may allocate claims that did not fit here, or ""."""
        for request in self._demand.requests:
            if reason := request.unknown_reason(self.devices):
                return f"the controller cannot evaluate a selector of {request.asked.who} or of its DeviceClass: {reason}"
        return f"the controller cannot predict the scheduler: {self._undecided}" if self._undecided else ""

    def all_holders(self) -> Uids:
        """Returns the pods that hold any of the GPUs."""
        return frozenset().union(*(holders for holders, _ in self._held))

    def holders_by_gpu(self, removable: Uids) -> dict[Gpu, Uids]:
        """Returns the pods on each GPU that a request selects. It omits those whose claim another pod would keep."""
        found: dict[Gpu, Uids] = dict.fromkeys(self.selected, frozenset())
        for holders, use in self._held:
            if (gpu := self._gpu_of.get(use.device)) in found and holders <= removable:
                found[gpu] |= holders
        return found

    def gpus_of(self, devices: Iterable[DeviceId]) -> set[Gpu]:
        """Returns those GPUs of this node to which the devices belong."""
        return {self._gpu_of.get(device) for device in devices} - {None}

    def devices_of(self, gpus: Collection[Gpu]) -> list[PoolDevice]:
        """Returns the devices of these GPUs, and those that belong to no GPU."""
        return [device for device in self.devices if (gpu := self._gpu_of[device.id]) is None or gpu in gpus]

    def overlapping(self, uses: Sequence[DeviceUse]) -> tuple[DeviceId, ...]:
        """Returns all devices of the GPUs that are used, including their MIG placements."""
        gpus = self.gpus_of(use.device for use in uses)
        found = [device for device, gpu in self._gpu_of.items() if gpu in gpus]
        placements = (name for names in self._node.placements.values() for gpu in gpus for name in names.get(str(gpu), ()))
        return tuple(sorted({*found, *(found[0]._replace(device=name) for name in placements)}))

    def escapes_hold(self, gone: Uids) -> bool:
        """Returns whether a replacement of these pods could get their GPU in spite of a device taint.

        It can join a claim that does not end with its pod, and its own claim tolerates what its predecessor's did.
        """
        for claim in self._node.claims.values():
            if (holders := self._holders(claim)) and holders <= gone:
                if not claim.target and claim.origin.owner not in holders:
                    return True
                results = fields.allocation_results(claim.document)
                if any(not untolerated([_HOLD], result.get("tolerations") or ()) for result in results):
                    return True
        return False

    @cached_property
    def sizes(self) -> dict[str, Decimal]:
        """How many GPUs each pod holds, by the mean of its capacities."""
        capacities, sizes = {device.id: device.capacities for device in self.devices}, defaultdict[str, Decimal](Decimal)
        for holders, use in self._held:
            totals = capacities.get(use.device, {})
            parts = [use.consumed.get(name, ZERO) / total.total for name, total in totals.items() if use.consumed and total.total]
            for uid in holders:
                sizes[uid] += sum(parts, ZERO) / len(parts) if parts else 1
        return sizes

    @cached_property
    def _gpu_of(self) -> dict[DeviceId, Gpu]:
        return {device.id: _gpu(device) for device in self.devices}

    @cached_property
    def _held(self) -> list[tuple[Uids, DeviceUse]]:
        """Each allocated device, with the pods that must all be gone to release it."""
        held = [(self._holders(claim), use) for claim in self._node.claims.values() for use in read_allocations(claim.document)]
        return [*held, *((_FOREVER, use) for use in self._planned)]

    def _holders(self, claim: Claim) -> Uids:
        """Returns the pods that keep the claim allocated. An extension's companion pod is deleted after its target."""
        pods = self._inventory.pods
        if claim.target in pods:
            return frozenset((claim.target,))
        users = [pods[uid] for uid in claim.users if uid in pods]
        if claim.target:
            return frozenset(companion.uid for companion in users if companion.deadline_s)
        return frozenset(pod.uid for pod in users) if claim.users and all(claim.users) else _FOREVER

    def _allocate(self, uses: Iterable[DeviceUse], devices: Sequence[PoolDevice]) -> list[DeviceUse] | None:
        try:
            return allocate_uses(self._demand.claims, devices, uses)
        except Undecided as reason:
            self._undecided = str(reason)
            return None


def _gpu(device: PoolDevice) -> Gpu:
    return device.known.attribute("uuid")
