"""What each control daemon serves, and how much of a GPU one client may have.

device-plugin plans the daemons, and the container `mps` runs them. The plans pass between the two as a file, so the settings
are read in one process only.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from vgpu_device.resources.values import Resource
from vgpu_device.settings.values import SharingKind
from vgpu_state import jsonshape
from vgpu_state.ids import GpuUuid, parse_gpu_uuid

_MIB = 1 << 20


@dataclass(frozen=True, slots=True, kw_only=True)
class DaemonPlan:
    """One control daemon. `memory_mib` has what a client may use of each of `gpus`, in the same order."""

    gpus: tuple[GpuUuid, ...]
    memory_mib: tuple[int, ...]
    thread_percent: int


def plan_daemons(resources: Iterable[Resource]) -> dict[str, DaemonPlan]:
    """A daemon for each resource that is shared by MPS, by the resource's name. Each client gets an equal part of a GPU."""
    return {
        resource.name: DaemonPlan(
            gpus=tuple(device.gpu.uuid for device in resource.devices),
            memory_mib=tuple(device.gpu.allocatable_bytes // resource.replicas // _MIB for device in resource.devices),
            thread_percent=100 // resource.replicas,
        )
        for resource in resources
        if resource.shared_by is SharingKind.MPS and resource.devices
    }


def encode_plans(plans: Mapping[str, DaemonPlan]) -> bytes:
    """The plans as JSON. The same plans give the same bytes."""
    document = {
        name: {"gpus": plan.gpus, "memory_mib": plan.memory_mib, "thread_percent": plan.thread_percent}
        for name, plan in plans.items()
    }
    return json.dumps(document, indent=1, sort_keys=True).encode() + b"\n"


def decode_plans(raw: bytes) -> dict[str, DaemonPlan]:
    """The plans that `encode_plans` wrote.

    Raises:
        ShapeError: the bytes are something else.
        MalformedInput: a GPU's UUID is malformed.
    """
    try:
        document = json.loads(raw)
    except ValueError as exc:
        raise jsonshape.ShapeError(f"invalid JSON: {exc}") from exc
    if not isinstance(document, dict):
        raise jsonshape.ShapeError("expected an object")
    return {name: _decode(jsonshape.mapping(document, name)) for name in document}


def _decode(plan: Mapping[str, Any]) -> DaemonPlan:
    memory = plan.get("memory_mib")
    gpus = tuple(parse_gpu_uuid(uuid) for uuid in jsonshape.texts(plan, "gpus"))
    if not isinstance(memory, list) or len(memory) != len(gpus) or not all(isinstance(mib, int) for mib in memory):
        raise jsonshape.FieldError("memory_mib", "is not a list with one integer per GPU")
    return DaemonPlan(gpus=gpus, memory_mib=tuple(memory), thread_percent=jsonshape.whole(plan, "thread_percent"))
