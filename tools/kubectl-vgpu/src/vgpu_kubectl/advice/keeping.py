"""How a workload keeps a size that a resize has given one of its pods, and when its pods depend on that."""

from collections.abc import Sequence
from dataclasses import dataclass

from vgpu_kubectl.advice import edits
from vgpu_kubectl.advice.adviser import Adviser, Shortfall, grow_replicas
from vgpu_kubectl.advice.changes import LastingChange
from vgpu_kubectl.advice.edits import Replicas
from vgpu_kubectl.advice.facts import Facts
from vgpu_kubectl.advice.suggestion import workload_command
from vgpu_kubectl.extensions.target import Target
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.messages.explanation import Explanation, Part
from vgpu_kubectl.model.sizes import RequestedTotals
from vgpu_kubectl.output.lists import listed


@dataclass(frozen=True, slots=True, kw_only=True)
class Keeping:
    """The next step: the `edit` of the manifest, the `resizes` that must precede it, or else the `obstacles`, as clauses."""

    edit: LastingChange | None = None
    resizes: Sequence[str] = ()
    obstacles: Sequence[Part] = ()


def plan_keeping(facts: Facts, replicas: Replicas, target: Target, totals: RequestedTotals) -> Keeping:
    """Plans the next step towards a manifest with these totals. It is the edit only if all replicas run and hold them."""
    if replicas.waiting:
        obstacle: Part = Explanation(
            "keep its manifest as it is until all replicas run and hold this size",
            f"not running: {listed(replicas.waiting)}",
        )
        return Keeping(
            obstacles=[obstacle, markup(t"`kubectl vgpu why {replicas.waiting[0]} -n {target.namespace}` says what it lacks")]
        )
    shares = replicas.shares_of(target.container)
    sized = ((replica, share, totals.applied_to(share.limit).or_more(share.limit)) for replica, share in shares)
    needs = [Shortfall(replica, share, size, size.memory_bytes) for replica, share, size in sized if size != share.limit]
    if not needs:
        return Keeping(edit=Adviser(facts, replicas, target).edit(totals))
    growths = grow_replicas(facts, replicas, needs)
    for need, growth in zip(needs, growths, strict=True):
        if not growth.command or growth.size != need.wanted:
            obstacle = f"keep its manifest as it is until {need.target.name} can be resized to this size"
            return Keeping(obstacles=[obstacle, *growth.clauses, *growth.remedies])
    is_any_larger = not all(share.limit.fits_in(totals.applied_to(share.limit)) for _, share in shares)
    for_all = "" if is_any_larger else workload_command([replica for replica, _ in shares], totals)
    return Keeping(resizes=[for_all] if for_all else [growth.command for growth in growths])


def totals_to_keep(replicas: Replicas, container: str, memory_bytes: int) -> RequestedTotals:
    """Returns this memory, with the most compute to which a replica was resized."""
    added = (edits.added_totals(share.own, share.limit, len(share.extensions)) for _, share in replicas.shares_of(container))
    return RequestedTotals(memory_bytes, max((totals.cores_percent or 0 for totals in added), default=0) or None)
