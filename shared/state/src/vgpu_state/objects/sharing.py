"""Time slices and MPS control daemons as values, and their JSON form in claim.json and in the MPS plans."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from vgpu_state import jsonshape
from vgpu_state.ids import GpuUuid, parse_gpu_uuid


@dataclass(frozen=True, slots=True, kw_only=True)
class DaemonPlan:
    """One MPS control daemon. `memory_mib` has what a client may use of each of `gpus`, in the same order; 0 means no limit.

    `is_multi_user`: processes of different UIDs are served at the same time.
    """

    gpus: tuple[GpuUuid, ...]
    memory_mib: tuple[int, ...]
    thread_percent: int
    is_multi_user: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ClaimSharing:
    """How the processes of one claim share its whole GPUs. `time_slices` has each GPU whose interval is not the default."""

    time_slices: tuple[tuple[GpuUuid, str], ...] = ()
    mps: tuple[DaemonPlan, ...] = ()

    def __bool__(self) -> bool:
        return bool(self.time_slices or self.mps)


def encode_plans(plans: Mapping[str, DaemonPlan]) -> bytes:
    """The plans as JSON. The same plans give the same bytes."""
    return json.dumps({name: _encode_plan(plan) for name, plan in plans.items()}, indent=1, sort_keys=True).encode() + b"\n"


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
    return {name: _decode_plan(jsonshape.mapping(document, name)) for name in document}


def encode_sharing(sharing: ClaimSharing) -> dict[str, Any]:
    return {
        "time_slices": [{"gpu_uuid": gpu, "interval": interval} for gpu, interval in sharing.time_slices],
        "mps": [_encode_plan(plan) for plan in sharing.mps],
    }


def decode_sharing(doc: Mapping[str, Any]) -> ClaimSharing:
    """Raises as `decode_plans`."""
    return ClaimSharing(
        time_slices=tuple(
            (parse_gpu_uuid(jsonshape.text(entry, "gpu_uuid")), jsonshape.text(entry, "interval"))
            for entry in jsonshape.mappings(doc, "time_slices")
        ),
        mps=tuple(map(_decode_plan, jsonshape.mappings(doc, "mps"))),
    )


def _encode_plan(plan: DaemonPlan) -> dict[str, Any]:
    doc = {"gpus": plan.gpus, "memory_mib": plan.memory_mib, "thread_percent": plan.thread_percent}
    return doc | {"multi_user": True} if plan.is_multi_user else doc


def _decode_plan(plan: Mapping[str, Any]) -> DaemonPlan:
    memory = plan.get("memory_mib")
    gpus = tuple(parse_gpu_uuid(uuid) for uuid in jsonshape.texts(plan, "gpus"))
    if not isinstance(memory, list) or len(memory) != len(gpus) or not all(isinstance(mib, int) for mib in memory):
        raise jsonshape.FieldError("memory_mib", "is not a list with one integer per GPU")
    return DaemonPlan(
        gpus=gpus,
        memory_mib=tuple(memory),
        thread_percent=jsonshape.whole(plan, "thread_percent"),
        is_multi_user="multi_user" in plan and jsonshape.flag(plan, "multi_user"),
    )
