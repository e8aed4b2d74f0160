"""Deprecated: predicts whether resizes and a later edit of the manifest will run. The commands use `features.sizing`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from vgpu_kube.budgets import Amount
from vgpu_kubectl.features.deprecated.methods import as_amount
from vgpu_kubectl.features.deprecated.prediction.fit import Fit, TooLarge, Unknown, reserve, validate_size
from vgpu_kubectl.features.deprecated.prediction.proposal import NewPod, Proposal
from vgpu_kubectl.features.deprecated.prediction.state import ClusterState
from vgpu_kubectl.features.resize.policy import manifests
from vgpu_kubectl.features.resize.policy.choice import StepChooser
from vgpu_kubectl.features.resize.policy.obstacles import least as smallest
from vgpu_kubectl.features.resize.policy.plan import Addition
from vgpu_kubectl.features.resize.policy.target import Share, Target
from vgpu_kubectl.features.resize.suggestion import resize_command
from vgpu_kubectl.features.sizing.sizes import ZERO, Size, changed_totals


class Resize(NamedTuple):
    """A new total for one share of a running container. Once it is checked, it has a `command` unless it would be rejected."""

    target: Target
    share: Share
    size: Size
    command: str = ""
    caveat: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Sizing:
    """The checked resizes, the verdict on the restart, and the cluster's state for further advice."""

    resizes: Sequence[Resize]
    restart: Fit
    after: ClusterState


def plan_sizing(resizes: Sequence[Resize], restart: Proposal, cluster: ClusterState, *, least_bytes: int) -> Sizing:
    """Checks the resizes and the restart. Where memory grows, it settles for as little as `least_bytes`."""
    fit = validate_size(restart, cluster, least=_least(restart, least_bytes))
    if isinstance(fit, TooLarge):
        resizes, cluster = plan_resizes(resizes, cluster, least_bytes=least_bytes)
        return Sizing(resizes=resizes, restart=fit, after=cluster)
    if fit.size != restart.size:
        resizes, restart = (
            [resize._replace(size=_within(resize, fit.size)) for resize in resizes],
            replace(restart, size=fit.size),
        )
    resizes, cluster = plan_resizes(resizes, cluster, least_bytes=fit.size.memory_bytes)  # Both ways name the same size.
    if any(resize.command for resize in resizes):  # The rollout has less room while the old pods have their extensions.
        fit = validate_size(restart, cluster)
    return Sizing(resizes=resizes, restart=fit, after=reserve(restart, cluster))


def plan_resizes(resizes: Sequence[Resize], cluster: ClusterState, *, least_bytes: int) -> tuple[list[Resize], ClusterState]:
    """Checks each resize in the room that the earlier ones leave. Returns them with the cluster's state for further advice."""
    checked = []
    for resize in resizes:
        result, cluster = _validate_resize(resize, cluster, least_bytes)
        checked.append(result)
    return checked, cluster


def _within(resize: Resize, most: Amount) -> Size:
    """Returns the resize's size, without any growth beyond `most`."""
    ceiling = most.or_more(as_amount(resize.share.limit))
    return smallest([resize.size, Size(ceiling.memory_bytes, ceiling.cores_percent)])


def _least(restart: Proposal, least_bytes: int) -> Amount:
    size, held = restart.size, restart.held
    memory_bytes = least_bytes if held.memory_bytes < least_bytes < size.memory_bytes else size.memory_bytes
    return Amount(memory_bytes=memory_bytes, cores_percent=min(size.cores_percent, held.cores_percent or size.cores_percent))


def _validate_resize(resize: Resize, cluster: ClusterState, least_bytes: int) -> tuple[Resize, ClusterState]:
    target, share, size = resize.target, resize.share, resize.size
    if not (command := resize_command(target, share, size)):
        return resize, cluster
    added = StepChooser(share=share, wanted=changed_totals(share.limit, size)).steps()[0].add
    if added == ZERO:
        return resize._replace(command=command), cluster
    spare_bytes = size.memory_bytes - least_bytes if share.limit.memory_bytes < least_bytes < size.memory_bytes else 0
    proposal = _propose_extension(target, share, added)
    fit = validate_size(proposal, cluster, least=as_amount(added) - Amount(memory_bytes=spare_bytes))
    if isinstance(fit, TooLarge):
        return resize, cluster
    size = Size(size.memory_bytes - added.memory_bytes + fit.size.memory_bytes, size.cores_percent)
    caveat = f"{fit}, but a resize that does not fit changes nothing" if isinstance(fit, Unknown) else ""
    return Resize(target, share, size, resize_command(target, share, size), caveat), reserve(
        replace(proposal, size=fit.size), cluster
    )


def _propose_extension(target: Target, share: Share, added: Size) -> Proposal:
    def build(size: Amount) -> NewPod:
        name, addition = (
            manifests.plan_name(target, "new"),
            Addition(size=Size(size.memory_bytes, size.cores_percent), gpu=share.gpu),
        )
        return NewPod(manifests.plan_companion(name, target, image="any"), [manifests.plan_claim(name, target, addition)])

    return Proposal(pod=target.pod, size=as_amount(added), build=build, held=Amount(), is_extension=True)
