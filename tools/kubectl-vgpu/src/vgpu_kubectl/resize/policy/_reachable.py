"""The totals that a user asks for, and those that a share is sure to accept. It knows nothing of free capacity or budgets."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from vgpu_kube.extension import target_of_claim
from vgpu_kubectl.cluster import WHOLE_PERCENT, Object
from vgpu_kubectl.errors import Rejected
from vgpu_kubectl.resize.policy.size import MIB, MINIMUM, Size, memory_quantity
from vgpu_kubectl.resize.policy.steps import smaller_sizes
from vgpu_kubectl.resize.policy.target import Phase, Share, read_target


@dataclass(frozen=True, slots=True)
class Wanted:
    """The values of --memory and --cores, which are totals. None leaves one unchanged. Prints as these flags."""

    memory_bytes: int | None
    cores_percent: int | None

    def __str__(self) -> str:
        memory = [f"--memory {memory_quantity(self.memory_bytes)}"] if self.memory_bytes else []
        return " ".join([*memory, *([f"--cores {self.cores_percent}"] if self.cores_percent else [])])

    def applied_to(self, size: Size) -> Size:
        return Size(self.memory_bytes or size.memory_bytes, self.cores_percent or size.cores_percent)


def smallest_reachable(  # noqa: PLR0913 - four are keywords
    pod: Object, claims: Iterable[Object], *, container: str, gpu: int, memory_bytes: int, cores_percent: int = 0
) -> Size | None:
    """The smallest total of at least these amounts that needs no free capacity or budget. It can be the current size.

    `claims` are those of the pod's namespace. None if there is no such total, or the container cannot be resized now.
    """
    share = _find_share(pod, claims, container, gpu)
    sizes = [*smaller_sizes(share), share.limit] if share else []
    return next((one for one in sizes if Size(memory_bytes, cores_percent).fits_in(one)), None)


def smallest_growth(pod: Object, claims: Iterable[Object], *, container: str, gpu: int, memory_bytes: int) -> int | None:
    """The smallest valid --memory of at least this amount that adds an extension. None if the container cannot grow."""
    share = _find_share(pod, claims, container, gpu)
    if share is None or share.own.cores_percent >= WHOLE_PERCENT:
        return None
    return max(-(-memory_bytes // MIB) * MIB, share.limit.memory_bytes + MINIMUM.memory_bytes)


def _find_share(pod: Object, claims: Iterable[Object], container: str, gpu: int) -> Share | None:
    claims = list(claims)
    try:
        target = read_target(pod, container, claims=claims, pods=[_companion(one) for one in claims if _is_held(one)])
    except Rejected:
        return None
    return None if target.in_phase(Phase.PENDING) else next((one for one in target.shares if one.gpu == gpu), None)


def _is_held(claim: Object) -> bool:
    """Whether the claim is an extension that has a companion. A companion owns its claim from its creation on."""
    owners = claim["metadata"].get("ownerReferences") or ()
    has_companion = (claim.get("status") or {}).get("reservedFor") or claim["metadata"]["name"] in (one["name"] for one in owners)
    return bool(has_companion and target_of_claim(claim) and not claim["metadata"].get("deletionTimestamp"))


def _companion(claim: Object) -> Object:
    """As much of the companion pod as its claim shows."""
    name = claim["metadata"]["name"]
    return {"metadata": {"name": name}, "spec": {"resourceClaims": [{"name": name, "resourceClaimName": name}]}}
