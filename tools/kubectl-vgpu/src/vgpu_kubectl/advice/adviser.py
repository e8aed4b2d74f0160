"""The resize of a share that is too small, and the edit of its manifest, as `why`, `recommend` and `resize` all advise them."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from vgpu_kube.max_memory import MAX_MEMORY
from vgpu_kube.quantity import round_up_to_mib
from vgpu_kube.share_size import MIN_MEMORY_BYTES
from vgpu_kubectl.advice import edits
from vgpu_kubectl.advice.changes import LastingChange, in_words, is_running, plan_change, replaces_running_pods
from vgpu_kubectl.advice.edits import Replicas
from vgpu_kubectl.advice.facts import Facts
from vgpu_kubectl.advice.room import Allowance, GpuRoom, plan_growth, portion
from vgpu_kubectl.advice.suggestion import resize_command
from vgpu_kubectl.extensions import capacity
from vgpu_kubectl.extensions.target import Share, Target
from vgpu_kubectl.markup import Link, markup
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.model.cluster import WHOLE_PERCENT
from vgpu_kubectl.model.sizes import UNCHANGED, ZERO, RequestedTotals, Size, changed_totals, least_growth_bytes
from vgpu_state.objects.borrowing import PAGE
from vgpu_state.usage import NodeUsage

_Gpu = tuple[str, int]
"""A node, and the number of one of its GPUs."""


class Shortfall(NamedTuple):
    """A replica's share that must grow, with the arguments of `Adviser.grow`. `use` is the usage of its node."""

    target: Target
    share: Share
    wanted: Size
    least_bytes: int | None
    use: NodeUsage | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Growth:
    """The advice for a share that is too small: the `command` that resizes it to `size`, or the `edit` of a pod that has ended.

    `clauses` are the facts. Without a command, `remedies` say in words how it can get the room, or, unless it
    `lacks_room`, the permission.
    """

    size: Size
    clauses: list[str]
    command: str = ""
    edit: LastingChange | None = None
    remedies: Sequence[str] = ()
    lacks_room: bool = True

    def with_clause(self, clause: str) -> Growth:
        return replace(self, clauses=[*self.clauses, clause])


@dataclass(frozen=True, slots=True)
class Adviser:
    """Advises on one container of a workload.

    `use` is the usage of its node. `growing` has the GPU of each replica that must grow, including this one. `offered` has the
    bytes that the same advice gives to others of them.
    """

    facts: Facts
    replicas: Replicas
    target: Target
    use: NodeUsage | None = None
    growing: Sequence[_Gpu] = ()
    offered: Mapping[_Gpu, int] = field(default_factory=dict)

    def grow(self, share: Share, wanted: Size, least_bytes: int | None) -> Growth:
        """Returns the way to `wanted`, or else to the largest size of at least `least_bytes`, which default to a tenth more."""
        held, name = share.limit, f"{self.target.namespace}/{self.target.name}"
        least_bytes = min(least_bytes or least_growth_bytes(held.memory_bytes), wanted.memory_bytes)
        need = Shortfall(self.target, share, wanted, least_bytes)
        room, budget = self.facts.room(self.target.node, share.gpu, self.use), self.facts.budget(self.target.namespace)
        room = room and room.for_growth_of(name, self.target.container)
        own_room, own_budget = self._portions(need, room, budget)
        clauses = [*(room.describe(name) if room else ()), *self._explain_limits(need, room, own_budget)]
        size = plan_growth(held, wanted, least_bytes=least_bytes, room=own_room, budget=own_budget)
        if self.growing[1:] and size != plan_growth(held, wanted, least_bytes=least_bytes, room=room, budget=budget):
            clauses.append("other replicas must grow too, so it gets only a part of what is left")
        command = resize_command(self.target, share, size)
        if command and (quota := self.facts.quota_against_resize(self.target.namespace)):
            denial = f"the ResourceQuota {quota} cannot count a resize, which is therefore denied"
            remedy = markup("ask an administrator for a GPU budget, which allows it: docs/operate/webhook.md#resourcequotas")
            return Growth(size=wanted, clauses=[*clauses, denial], remedies=[remedy], lacks_room=False)
        if command:
            clauses += [] if size == wanted else [f"the most that it can get is {changed_totals(held, size).describe()}"]
            return Growth(size=size, clauses=clauses, command=command)
        growth = Growth(size=wanted, clauses=clauses, remedies=list(_explain_making_room(need, own_room, own_budget)))
        if least_bytes <= held.memory_bytes:
            return growth
        growth = replace(growth, remedies=[*growth.remedies, *self._explain_borrowing(share, room, least_bytes, wanted)])
        return self._with_new_pod(growth, share, room, least_bytes)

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
        return in_words(self.facts.complete(self.target.pod, change), reasons)

    def _portions(
        self, need: Shortfall, room: GpuRoom | None, budget: Allowance | None
    ) -> tuple[GpuRoom | None, Allowance | None]:
        """Returns this replica's part of its GPU's room, and of the budget."""
        if not self.growing[1:]:
            return room, budget
        place = self.target.node, need.share.gpu
        least = max(round_up_to_mib(need.least_bytes or 0) - need.share.limit.memory_bytes, MIN_MEMORY_BYTES)
        if room:
            among = self.growing.count(place)
            free_bytes = portion(room.unlent.memory_bytes, among=among, least=least, offered=self.offered.get(place, 0))
            lent_bytes = room.free.memory_bytes - room.unlent.memory_bytes
            free = Size(free_bytes + lent_bytes, portion(room.free.cores_percent, among=among, least=1))
            room = replace(room, free=free, lent_bytes=lent_bytes)
        if budget:
            among, offered = len(self.growing), sum(self.offered.values())
            budget = Allowance(
                free_bytes=budget.free_bytes and portion(budget.free_bytes, among=among, least=least, offered=offered),
                free_percent=budget.free_percent and portion(budget.free_percent, among=among, least=1),
            )
        return room, budget

    def _explain_limits(self, need: Shortfall, room: GpuRoom | None, own_budget: Allowance | None) -> Iterator[str]:
        """Yields a clause if the budget cuts the size, and one if the GPU has no compute for an extension."""
        is_cut = plan_growth(need.share.limit, need.wanted, least_bytes=0, room=None, budget=own_budget) != need.wanted
        if is_cut and (budget := self.facts.budget(self.target.namespace)):
            yield budget.describe()
        if room and not room.free.cores_percent and need.share.own.cores_percent < WHOLE_PERCENT:
            yield capacity.RATIO_ADVICE

    def _with_new_pod(self, growth: Growth, share: Share, room: GpuRoom | None, least_bytes: int) -> Growth:
        """Adds the way to another GPU. No pod holds the size, so that is an edit only if it replaces no running pod.

        Otherwise the rollout would stop a pod or stall. The size takes from no replica.
        """
        sizes = (other.limit.memory_bytes for _, other in self.replicas.shares_of(self.target.container))
        if (held_bytes := max(sizes, default=0)) > least_bytes:
            growth = growth.with_clause(f"another replica holds {format_quantity(held_bytes)}, and must not get less")
            least_bytes = held_bytes
        budget, memory_bytes = self.facts.budget(self.target.namespace), max(growth.size.memory_bytes, least_bytes)
        if budget and budget.free_bytes is not None and budget.free_bytes < memory_bytes:
            growth = growth if budget.describe() in growth.clauses else growth.with_clause(budget.describe())
            if (memory_bytes := budget.free_bytes) < least_bytes:
                return growth
        free_bytes, clause = self._room_elsewhere(room)
        growth = growth.with_clause(clause)
        if free_bytes is not None and (memory_bytes := min(memory_bytes, free_bytes)) < least_bytes:
            return growth
        if replaces_running_pods(self.target.pod, self.replicas.controller):
            trial = f"to use another GPU, start a second pod with {format_quantity(memory_bytes)}"
            return replace(growth, remedies=[*growth.remedies, f"{trial}, and stop this one only once that runs"])
        size = replace(growth.size, memory_bytes=memory_bytes)
        edit = self.edit(changed_totals(share.limit, size))
        return replace(growth, size=size, edit=replace(edit, command="") if is_running(self.target.pod) else edit)

    def _room_elsewhere(self, own: GpuRoom | None) -> tuple[int | None, str]:
        """Returns the most free memory of another GPU, or None if that is hidden, with a clause."""
        if (other := self.facts.roomiest) and str(other) != str(own):
            return other.free.memory_bytes, f"{other} has the most allocatable memory, {format_quantity(other.free.memory_bytes)}"
        if self.facts.sees_all:
            return 0, "no other GPU has more allocatable memory"
        return None, "you cannot see whether another GPU has room"

    def _explain_borrowing(self, share: Share, room: GpuRoom | None, least_bytes: int, wanted: Size) -> Iterator[str]:
        """Yields a clause if the memory that the share lacks is idle, although a resize cannot have it."""
        if room is None or room.is_oversubscribed or share.max_memory_bytes:
            return
        reach_bytes = share.limit.memory_bytes + room.unlent.memory_bytes
        containers = self.use.containers if self.use else ()
        others = (usage for usage in containers if usage.pod_uid != self.target.pod["metadata"]["uid"])
        parts = (part for usage in others for part in usage.parts if part.device == f"vgpu-{share.gpu}")
        unused = ((part.memory_limit_bytes or 0) - part.memory_used_bytes for part in parts if part.memory_used_bytes is not None)
        if least_bytes <= reach_bytes:
            yield markup(t"it could borrow the missing memory with `{MAX_MEMORY}: {format_quantity(wanted.memory_bytes)}`")
        elif wanted.memory_bytes <= reach_bytes + sum(max(amount, 0) for amount in unused):
            yield "the other shares use less than they hold, so if they take turns, smaller shares could borrow the rest"
        else:
            return
        yield markup(
            t"borrowing must be enabled on its node, and a borrower is killed when a share needs its memory: {Link(PAGE)}"
        )


def grow_replicas(facts: Facts, replicas: Replicas, needs: Sequence[Shortfall]) -> list[Growth]:
    """Returns the advice for each of these replicas of one container. No two are offered the same memory."""
    growths, offered = [], Counter[_Gpu]()
    growing = [(need.target.node, need.share.gpu) for need in needs]
    for target, share, wanted, least_bytes, use in needs:
        growths.append(Adviser(facts, replicas, target, use, growing, offered).grow(share, wanted, least_bytes))
        if growths[-1].command:
            offered[target.node, share.gpu] += growths[-1].size.memory_bytes - share.limit.memory_bytes
    return growths


def _explain_making_room(need: Shortfall, room: GpuRoom | None, budget: Allowance | None) -> Iterator[str]:
    """Yields a clause for each thing that keeps the share from growing, with what to do about it."""
    if need.share.own.cores_percent >= WHOLE_PERCENT:
        yield markup(
            "its claim has all of the compute, which leaves none for a resize, so first recreate the pod with fewer `cores`"
        )
    if room and not _can_grow(need, room):
        if _can_grow(need, replace(room, lent_bytes=0)):
            yield markup("wait until the borrowers have freed that memory, or take it with --force of `resize`, which stops them")
        elif room.holders.keys() - {f"{need.target.namespace}/{need.target.name}"}:
            yield "shrink or stop one of the other shares on its GPU"
    if not _can_grow(need, None, budget):
        yield "shrink or stop another pod of the namespace, or ask an administrator to raise the budget"


def _can_grow(need: Shortfall, room: GpuRoom | None, budget: Allowance | None = None) -> bool:
    held = need.share.limit
    return plan_growth(held, need.wanted, least_bytes=need.least_bytes or 0, room=room, budget=budget) != held
