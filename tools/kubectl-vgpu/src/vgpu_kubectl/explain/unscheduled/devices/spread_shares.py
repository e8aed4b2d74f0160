"""Explains that a pod waits because other shares have spread over the GPUs that it needs. Pure."""

from collections.abc import Iterator
from itertools import islice

from vgpu_kube.requests import spreading
from vgpu_kube.scheduling.allocator import Usage
from vgpu_kube.scheduling.claims import DeviceUse
from vgpu_kube.scheduling.devices import PoolDevice
from vgpu_kubectl.explain.reasons import Cause, Reason
from vgpu_kubectl.explain.unscheduled.placement import Placement, allocations_on
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.snapshot import AllocatedClaim, Node
from vgpu_kubectl.output.lists import listed
from vgpu_state import driver

_MAX_NODES = 20  # Only this many of the nodes with such shares are tried.
_MODEL = f"{driver.NAME}/productName"


def explain_spreading(placement: Placement) -> Iterator[Reason]:
    """Names the pods whose shares are in the way only because they spread, on the first node that has such pods."""
    candidates = (node for node in placement.eligible if any(map(_spreads, node.holdings)) and not placement.lacking(node))
    for node in islice(candidates, _MAX_NODES):
        allocations = allocations_on(node)
        moved: set[str] = set()
        for holding in _move_to_first_fit(node, allocations):
            moved |= holding.holders
            if placement.fits_beside(node, allocations):
                yield Reason(
                    Cause.SPREADING,
                    f"it would fit on {node.name} if the shares of {listed(sorted(moved))} had not spread to further GPUs",
                    markup(t"annotate their pod templates with `{spreading.GPU_POLICY}: none`, and recreate the pods"),
                    "for all new shares, set the Helm value webhook.gpuPolicy=none",
                )
                return


def _spreads(holding: AllocatedClaim) -> bool:
    """Whether the claim has a spreading level, and only one device."""
    uses = holding.allocations
    return any(use.consumed.get(spreading.CAPACITY) for use in uses) and len({use.device for use in uses}) == 1


def _move_to_first_fit(node: Node, allocations: list[DeviceUse]) -> Iterator[AllocatedClaim]:
    """Moves each spreading claim in `allocations` to the first earlier GPU with room, the last GPU's first, and yields it.

    It keeps to the GPU's model, which the claim may select.
    """
    holdings = list(filter(_spreads, node.holdings))
    for position, device in reversed(list(enumerate(node.devices))):
        for holding in (holding for holding in holdings if holding.allocations[0].device == device.id):
            usage, model = Usage(allocations), device.known.attribute(_MODEL)
            alike = (other for other in node.devices[:position] if other.known.attribute(_MODEL) == model)
            if target := next((other for other in alike if _has_room(other, holding, usage)), None):
                for use in holding.allocations:
                    allocations[allocations.index(use)] = use._replace(device=target.id)
                yield holding


def _has_room(device: PoolDevice, holding: AllocatedClaim, usage: Usage) -> bool:
    needed = {name: sum(use.consumed.get(name, 0) for use in holding.allocations) for name in device.capacities}
    is_open = device.is_shared and "memory" in needed and not device.blocking_taints(())
    return is_open and all(amount <= usage.available(device, name) for name, amount in needed.items())
