"""Keeps a resize out of the memory that other containers have borrowed. A tenant sees only those of the same namespace."""

from collections import Counter
from dataclasses import replace

from vgpu_kubectl.advice.facts import Facts
from vgpu_kubectl.extensions.obstacles import UNLIMITED, Obstacle
from vgpu_kubectl.extensions.plan import Plan
from vgpu_kubectl.extensions.target import Target
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.output.lists import listed
from vgpu_kubectl.transport.api import Api


class Borrowers:
    """The loans when a command starts. It counts the command's own resizes itself, because a claim's status lags behind them."""

    def __init__(self, api: Api) -> None:
        self._facts = Facts(api, api.namespace)
        self._added_bytes = Counter[tuple[str, int | None]]()

    def obstacles(self, target: Target, gpu: int) -> tuple[Obstacle, ...]:
        """Returns what limits an extension on this GPU of the target, if another container has a loan there."""
        room = self._facts.lending_room(target.node, gpu)
        room = room and room.for_growth_of(f"{target.namespace}/{target.name}", target.container)
        if room is None or not room.lent_bytes:
            return ()
        lent = format_quantity(room.lent_bytes)
        cause = (
            f"borrowers use {lent} of the unallocated memory of GPU {gpu} ({listed(room.borrowers)}); "
            "wait until they have freed it, or add --force: a borrower is then killed when a share needs its memory"
        )
        unlent_bytes = max(room.unlent.memory_bytes - self._added_bytes[target.node, gpu], 0)
        return (Obstacle(cause=cause, room=replace(UNLIMITED, memory_bytes=unlent_bytes)),)

    def count(self, target: Target, plan: Plan) -> None:
        """Counts the memory that an applied plan has added."""
        for change in plan.changes:
            self._added_bytes[target.node, change.gpu] += max(change.after.memory_bytes - change.before.memory_bytes, 0)
