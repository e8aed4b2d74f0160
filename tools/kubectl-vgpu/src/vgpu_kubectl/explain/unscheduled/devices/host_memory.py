"""Explains the memory that dra-plugin holds back for processes outside pods. Pure."""

from collections.abc import Iterable, Iterator
from itertools import product

from vgpu_kube.cel.gpu_size import MOSTLY_PUBLISHED
from vgpu_kube.cel.matching import evaluate
from vgpu_kube.requests.asked import Kind
from vgpu_kube.scheduling.claims import Request
from vgpu_kube.scheduling.devices import PoolDevice
from vgpu_kubectl.explain.reasons import Cause, Reason
from vgpu_kubectl.explain.unscheduled.placement import NO_HOLDERS, Placement, free_shares
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.model.snapshot import shown_place
from vgpu_kubectl.output.lists import listed
from vgpu_state.units import MIB


def explain_host_memory(placement: Placement) -> Iterator[Reason]:
    """Names the GPUs that would have enough memory for a share if none were held back."""
    amounts: dict[str, int] = {}
    for node, request, device in placement.matches():
        held_bytes, wanted_bytes = device.known.held_back_mib * MIB, request.asked.memory_bytes
        if request.asked.kind is Kind.SHARE and wanted_bytes and held_bytes:
            rooms = free_shares(node, [device], NO_HOLDERS, request.tolerations)
            if 0 < wanted_bytes - max((free.memory_bytes for free in rooms), default=0) <= held_bytes:
                amounts[shown_place(device)] = held_bytes
    for node, request in product(placement.eligible, placement.requests):
        amounts |= {shown_place(device): device.known.held_back_mib * MIB for device in find_too_busy(request, node.devices)}
    if places := [f"{place}: {format_quantity(amount)}" for place, amount in amounts.items()]:
        fact = f"memory is held back for processes outside pods, such as a desktop ({listed(places, '; ')})"
        yield Reason(Cause.HOST_MEMORY, fact, markup("it returns a while after they have freed it: docs/operate/overruns.md"))


def find_too_busy(request: Request, devices: Iterable[PoolDevice]) -> list[PoolDevice]:
    """Returns the devices that a request for 100 % of the memory rejects only because they hold back too much."""
    if MOSTLY_PUBLISHED not in request.selectors:
        return []
    others = [selector for selector in request.selectors if selector != MOSTLY_PUBLISHED]
    return [device for device in devices if request.evaluate(device) is False and evaluate(others, device.known) is True]
