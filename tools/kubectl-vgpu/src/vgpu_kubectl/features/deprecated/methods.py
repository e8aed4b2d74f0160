"""Deprecated: released methods that no command calls. Each function becomes a method of its first parameter's class."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from vgpu_kube.budgets import Amount
from vgpu_kube.scheduling.allocator import allocate_uses
from vgpu_kubectl.features.resize.policy.choice import StepChooser
from vgpu_kubectl.features.resize.policy.obstacles import least
from vgpu_kubectl.features.resize.policy.steps import smaller_sizes
from vgpu_kubectl.features.sizing.sizes import RequestedTotals, Size
from vgpu_kubectl.features.why.placement import NO_HOLDERS, Names, Placement, allocations_on
from vgpu_kubectl.features.why.snapshot import AllocatedClaim, Node
from vgpu_kubectl.model.amounts import format_quantity

_REPLICA = "a replica"  # the name of the simulated pods, which no real pod has
_MAX_SIZES = 8


def as_amount(size: Size) -> Amount:
    """Deprecated: returns the size's charge against a budget."""
    return Amount(memory_bytes=size.memory_bytes, cores_percent=size.cores_percent)


amount = property(as_amount)


def only_on(placement: Placement, node: Node) -> Placement:
    """Deprecated: returns the placement in a cluster of this one node."""
    return Placement(placement.document, placement.claim_documents, replace(placement.snapshot, nodes=[node]))


def fill(placement: Placement, node: Node, gone: Names = NO_HOLDERS) -> Iterator[Node]:
    """Deprecated: adds replicas of the pod to a copy of the node while one fits, and yields the node for each."""
    node, replica = replace(node, holdings=list(node.holdings), pods=list(node.pods)), replace(placement.pod, name=_REPLICA)
    while not placement.lacking(node, gone) and (
        uses := allocate_uses(placement.claims_on(node), node.devices, allocations_on(node, gone))
    ):
        node.holdings.append(AllocatedClaim(claim=_REPLICA, holders=frozenset((_REPLICA,)), allocations=tuple(uses)))
        node.pods.append(replica)
        yield node


def detour(choice: StepChooser, goal: Size) -> Size | None:
    """Deprecated: returns a smaller size that fits the usage, and frees room for a second resize to `goal`.

    It prefers one above `goal`. If the second resize fails, the share can stay below its peak.
    """
    sizes = [size for size in smaller_sizes(choice.share) if not choice.use.forbids(choice.share, size)]
    above = [size for size in sizes if goal.fits_in(size)]
    below = [size for size in reversed(sizes) if not goal.fits_in(size)]
    return next((size for size in (*above[:_MAX_SIZES], *below[:_MAX_SIZES]) if _leads_to(choice, size, goal)), None)


def explain_detour(choice: StepChooser, goal: Size) -> Iterator[str]:
    """Deprecated: yields the two resizes of `detour`, if there are any."""
    if (first := detour(choice, goal)) is not None:
        is_blind = choice.use.used_bytes is None and first.memory_bytes < goal.memory_bytes
        condition = f"if the container uses at most {format_quantity(first.memory_bytes)}, " if is_blind else ""
        yield (
            f"{condition}resize twice: first `{_flags(first)}`, then `{_flags(goal)}`; "
            "the second fails if another pod takes the released capacity"
        )


def _leads_to(choice: StepChooser, first: Size, goal: Size) -> bool:
    removed = replace(choice, wanted=_flags(first)).steps()[0].remove
    room = sum((extension.size for extension in removed), least(obstacle.spare for obstacle in choice.obstacles))
    share = replace(
        choice.share, extensions=tuple(extension for extension in choice.share.extensions if extension not in removed)
    )
    return any(step.add.fits_in(room) for step in StepChooser(share=share, wanted=_flags(goal)).steps())


def _flags(size: Size) -> RequestedTotals:
    return RequestedTotals(size.memory_bytes, size.cores_percent)
