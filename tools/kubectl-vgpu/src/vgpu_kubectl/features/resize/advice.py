"""The resize of a share that is too small, and the edit of its manifest, as `why`, `recommend` and `resize` all advise them."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass, replace

from vgpu_kube.max_memory import MAX_MEMORY
from vgpu_kubectl.features.resize.policy import capacity, edits
from vgpu_kubectl.features.resize.policy.edits import Replicas
from vgpu_kubectl.features.resize.policy.target import Share, Target
from vgpu_kubectl.features.resize.suggestion import resize_command
from vgpu_kubectl.features.sizing.changes import LastingChange, is_running, plan_change
from vgpu_kubectl.features.sizing.facts import Facts
from vgpu_kubectl.features.sizing.room import GpuRoom, plan_growth
from vgpu_kubectl.features.sizing.sizes import UNCHANGED, ZERO, RequestedTotals, Size, changed_totals, least_growth_bytes
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.model.cluster import WHOLE_PERCENT
from vgpu_state.objects.borrowing import PAGE
from vgpu_state.usage import NodeUsage


@dataclass(frozen=True, slots=True, kw_only=True)
class Growth:
    """The advice for a share that is too small: the `command` that resizes it to `size`, or else the `edit` for a new pod.

    It has neither if there is no room. `clauses` are the facts.
    """

    size: Size
    clauses: list[str]
    command: str = ""
    edit: LastingChange | None = None

    def with_clause(self, clause: str) -> Growth:
        return replace(self, clauses=[*self.clauses, clause])


@dataclass(frozen=True, slots=True)
class Adviser:
    """Advises on one container of a workload. `use` is the usage of its node."""

    facts: Facts
    replicas: Replicas
    target: Target
    use: NodeUsage | None = None

    def grow(self, share: Share, wanted: Size, least_bytes: int | None) -> Growth:
        """Returns the way to `wanted`, or else to the largest size of at least `least_bytes`, which default to a tenth more."""
        held, budget = share.limit, self.facts.budget(self._namespace)
        least_bytes = min(least_bytes or least_growth_bytes(held.memory_bytes), wanted.memory_bytes)
        room = self.facts.room(self.target.node, share.gpu, self.use)
        clauses = room.describe(f"{self._namespace}/{self.target.name}") if room else []
        if budget and plan_growth(held, wanted, least_bytes=0, room=None, budget=budget) != wanted:
            clauses.append(budget.describe())
        if room and not room.free.cores_percent and share.own.cores_percent < WHOLE_PERCENT:
            clauses.append(capacity.RATIO_ADVICE)
        size = plan_growth(held, wanted, least_bytes=least_bytes, room=room, budget=budget)
        if command := resize_command(self.target, share, size):
            clauses += [] if size == wanted else [f"the most that it can get is {format_quantity(size.memory_bytes)}"]
            return Growth(size=size, clauses=clauses, command=command)
        if least_bytes <= held.memory_bytes:
            return Growth(size=wanted, clauses=clauses)
        clauses += self._explain_borrowing(share, room, least_bytes, wanted)
        return self._with_new_pod(Growth(size=wanted, clauses=clauses), share, room, least_bytes)

    def edit(self, totals: RequestedTotals) -> LastingChange:
        """Returns the edit that gives the container these totals in new pods."""
        memory_bytes, cores_percent = totals.memory_bytes, totals.cores_percent
        pod, controller, container = self.target.pod, self.replicas.controller, self.target.container
        return self.check(plan_change(pod, controller, container, memory_bytes=memory_bytes, cores_percent=cores_percent), totals)

    def check(self, change: LastingChange, totals: RequestedTotals = UNCHANGED) -> LastingChange:
        """Completes any edit of the workload, which sets these totals. It is in words if a fact speaks against it."""
        reasons = list(edits.explain_objections(self.replicas, self.target, totals))
        owned = (share.own.memory_bytes for share in self.target.shares if share.own != ZERO)
        if added_bytes := sum(max((totals.memory_bytes or 0) - own_bytes, 0) for own_bytes in owned):
            reasons += self.facts.explain_larger_template(self.target.pod, self.replicas.controller, added_bytes)
        return edits.in_words(self.facts.complete(self.target.pod, change), reasons)

    def _with_new_pod(self, growth: Growth, share: Share, room: GpuRoom | None, least_bytes: int) -> Growth:
        """Adds the edit if a new pod can have enough. It replaces all replicas, so it takes from none."""
        sizes = (other.limit.memory_bytes for _, other in self.replicas.shares_of(self.target.container))
        if (held_bytes := max(sizes, default=0)) > least_bytes:
            growth = growth.with_clause(f"another replica holds {format_quantity(held_bytes)}, and must not get less")
            least_bytes = held_bytes
        released_bytes = share.limit.memory_bytes if is_running(self.target.pod) else 0
        most_bytes: float = room.free.memory_bytes + released_bytes if room else 0
        if (budget := self.facts.budget(self._namespace)) is None or budget.free_bytes is None:
            allowed_bytes = math.inf
        elif (allowed_bytes := budget.free_bytes + released_bytes) < least_bytes:
            return growth
        if most_bytes < least_bytes:
            most_bytes, clause = self._room_elsewhere(room)
            growth = growth.with_clause(clause)
        if (memory_bytes := int(min(most_bytes, allowed_bytes, max(growth.size.memory_bytes, least_bytes)))) < least_bytes:
            return growth
        size = replace(growth.size, memory_bytes=memory_bytes)
        edit = self.edit(changed_totals(share.limit, size))
        return replace(growth, size=size, edit=replace(edit, command="") if released_bytes else edit)

    def _room_elsewhere(self, own: GpuRoom | None) -> tuple[float, str]:
        """Returns the most free memory of another GPU, with a clause. It is no obstacle for a user who sees no GPU at all."""
        if (other := self.facts.roomiest) and str(other) != str(own):
            return other.free.memory_bytes, f"{other} has the most free memory, {format_quantity(other.free.memory_bytes)}"
        if self.facts.sees_all:
            return 0, "no other GPU has more free"
        return 0 if own else math.inf, "you cannot see whether another GPU has room"

    def _explain_borrowing(self, share: Share, room: GpuRoom | None, least_bytes: int, wanted: Size) -> Iterator[str]:
        """Yields a clause if the memory that the share lacks is idle, although a resize cannot have it."""
        if room is None or room.is_oversubscribed or share.max_memory_bytes:
            return
        reach_bytes = share.limit.memory_bytes + room.free.memory_bytes
        containers = self.use.containers if self.use else ()
        others = (usage for usage in containers if usage.pod_uid != self.target.pod["metadata"]["uid"])
        parts = (part for usage in others for part in usage.parts if part.device == f"vgpu-{share.gpu}")
        unused = ((part.memory_limit_bytes or 0) - part.memory_used_bytes for part in parts if part.memory_used_bytes is not None)
        if least_bytes <= reach_bytes:
            yield f"it could borrow that free memory with `{MAX_MEMORY}: {format_quantity(wanted.memory_bytes)}`: {PAGE}"
        elif wanted.memory_bytes <= reach_bytes + sum(unused):
            yield f"the other shares use less than they hold, so if they take turns, smaller shares could borrow the rest: {PAGE}"

    @property
    def _namespace(self) -> str:
        return str(self.target.pod["metadata"]["namespace"])
