"""Explains the memory that dra-plugin holds back for processes outside pods. Pure."""

from collections.abc import Iterator

from vgpu_kube.requests.asked import Kind
from vgpu_kubectl.explain.reasons import Cause, Reason
from vgpu_kubectl.explain.unscheduled.placement import NO_HOLDERS, Placement, free_shares
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.model.snapshot import shown_place
from vgpu_kubectl.output.lists import listed
from vgpu_state import driver
from vgpu_state.units import MIB


def explain_host_memory(placement: Placement) -> Iterator[Reason]:
    """Names the GPUs that would have enough memory for a share if none were held back."""
    amounts: dict[str, int] = {}
    for node, request, device in placement.matches():
        held_mib, wanted_bytes = device.known.attribute(f"{driver.NAME}/{driver.HELD_BACK_MIB}"), request.asked.memory_bytes
        if request.asked.kind is Kind.SHARE and wanted_bytes and isinstance(held_mib, int):
            rooms = free_shares(node, [device], NO_HOLDERS, request.tolerations)
            if 0 < wanted_bytes - max((free.memory_bytes for free in rooms), default=0) <= held_mib * MIB:
                amounts[shown_place(device)] = held_mib * MIB
    if places := [f"{place}: {format_quantity(amount)}" for place, amount in amounts.items()]:
        fact = f"memory is held back for processes outside pods, such as a desktop ({listed(places, '; ')})"
        yield Reason(Cause.HOST_MEMORY, fact, "it returns a while after they have freed it: docs/operate/overruns.md")
