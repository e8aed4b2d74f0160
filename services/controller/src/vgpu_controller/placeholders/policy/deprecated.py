"""Deprecated: released functions that the controller no longer calls."""

from __future__ import annotations

from collections.abc import Iterable

from vgpu_controller.placeholders.policy.fillers import build_filler
from vgpu_controller.placeholders.policy.new_nodes import Room
from vgpu_controller.placeholders.policy.node_pools import NodePool
from vgpu_kube.documents import Document


def plan_filler(
    room: Room, pool: NodePool, placeholders: Iterable[Document], *, gpu_count: int, starting_gpus: int
) -> Document | None:
    """Deprecated: use `build_filler`, whose result lacks the key `is_filler`."""
    filler = build_filler(room, pool, placeholders, gpu_count=gpu_count, starting_gpus=starting_gpus)
    return None if filler is None else {"is_filler": True, **filler}
