"""What the running pods of a template hold beyond it, and what else speaks against an edit that replaces them."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from vgpu_kube.max_memory import MAX_MEMORY
from vgpu_kube.pods.short_form import written_limits
from vgpu_kubectl.advice.changes import Controller
from vgpu_kubectl.extensions.target import Share, Target
from vgpu_kubectl.model.cluster import WHOLE_PERCENT
from vgpu_kubectl.model.sizes import MINIMUM, UNCHANGED, ZERO, RequestedTotals, Size
from vgpu_state.claims import ComputePolicy
from vgpu_state.usage import NEAR_LIMIT_PERCENT


@dataclass(frozen=True, slots=True, kw_only=True)
class Replicas:
    """The pods that one edit of a manifest changes.

    `targets` are the containers with GPUs of those that run. `waiting` names those that do not run yet.
    """

    controller: Controller | None
    targets: Sequence[Target] = ()
    waiting: Sequence[str] = ()

    def shares_of(self, container: str) -> list[tuple[Target, Share]]:
        """Returns the container's shares that the manifest sizes. An attached GPU is none of them."""
        targets = (target for target in self.targets if target.container == container)
        return [(target, share) for target in targets for share in target.shares if share.own != ZERO]


def usable(share: Share) -> Size:
    """Returns what the container can use. Unless its policy is `fixed`, that is all idle compute."""
    return share.limit if share.policy is ComputePolicy.FIXED else Size(share.limit.memory_bytes, WHOLE_PERCENT)


def added_totals(own: Size, limit: Size, extensions: int) -> RequestedTotals:
    """Returns the totals that these extensions have raised.

    The minimum that each takes does not count. One more core would give a short form a compute limit.
    """
    has_cores = limit.cores_percent > own.cores_percent + extensions * MINIMUM.cores_percent
    has_memory = limit.memory_bytes > own.memory_bytes + extensions * MINIMUM.memory_bytes
    keeps_memory = has_memory or (extensions and not has_cores)
    return RequestedTotals(limit.memory_bytes if keeps_memory else None, limit.cores_percent if has_cores else None)


def explain_objections(replicas: Replicas, target: Target, edited: RequestedTotals) -> Iterator[str]:
    """Yields a clause for each reason why an edit of these totals of the target's container must not be a command."""
    if not all(edited.applied_to(usable(share)).fits_in(usable(share)) for _, share in replicas.shares_of(target.container)):
        yield "no pod holds this size yet, so a new one may not start"
    losing = (
        replica.container
        for replica in replicas.targets
        if any(_is_lost(share, edited if replica.container == target.container else UNCHANGED) for share in replica.shares)
    )
    for name in dict.fromkeys(losing):
        yield f"new pods lack what a resize has added to container {name}, so put that into the same edit"
    is_exceeded = any(0 < (share.max_memory_bytes or 0) < (edited.memory_bytes or 0) for share in target.shares)
    if is_exceeded and target.container not in written_limits(target.pod):  # `plan_change` raises that of the short form.
        yield f"a maximum below the share is rejected, so raise or remove the copy's annotation {MAX_MEMORY}"


def has_outgrown(share: Share, peak_bytes: int | None, manifest_bytes: int | None = None) -> bool:
    """Returns whether the share was resized, and its peak would fill the one in its manifest. That defaults to its own claim."""
    added = added_totals(share.own, share.limit, len(share.extensions))
    manifest_bytes = manifest_bytes or share.own.memory_bytes
    is_resized = share.own != ZERO and manifest_bytes < (added.memory_bytes or 0)
    return is_resized and (peak_bytes or 0) * 100 >= manifest_bytes * NEAR_LIMIT_PERCENT


def _is_lost(share: Share, edited: RequestedTotals) -> bool:
    added = added_totals(share.own, share.limit, len(share.extensions))
    loses_memory = added.memory_bytes and not edited.memory_bytes
    loses_cores = added.cores_percent and not edited.cores_percent
    return bool(share.own == ZERO or loses_memory or loses_cores)
