"""The messages about a size that only a change of the pod's manifest can give, or keep."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.features.advice import risks
from vgpu_kubectl.features.advice.changes import LastingChange, plan_change
from vgpu_kubectl.features.advice.lasting import find_controller, for_cluster
from vgpu_kubectl.features.resize.policy.plan import Change, Plan
from vgpu_kubectl.features.resize.policy.size import MINIMUM, ZERO, Size
from vgpu_kubectl.features.resize.policy.target import Share, Target
from vgpu_kubectl.features.resize.policy.wanted import RequestedTotals
from vgpu_kubectl.features.why.reading import find_cluster_state
from vgpu_kubectl.features.why.sizing.fit import validate_size, with_verdict
from vgpu_kubectl.features.why.sizing.proposal import propose_restart
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed


def explain_change(api: Api, target: Target, wanted: RequestedTotals) -> str:
    return f"to get this size with a new pod, {_instruction(find_change(api, target.pod, target.container, wanted))}"


def warnings(api: Api, target: Target, plan: Plan) -> Iterator[str]:
    """Yields a warning for each size that the pod's controller would undo."""
    if fields.controller(target.pod) is None:
        return
    shares = {share.gpu: share for share in target.shares}
    with suppress(ApiFailed):  # the change is in force, so the command must not fail
        for change in plan.changes:
            share = shares.get(-1 if change.gpu is None else change.gpu)
            if change.after == ZERO or (share and change.after == share.own):
                continue
            if share is None or share.own == ZERO:
                controller = find_controller(api, target.pod)
                yield f"{controller} replaces this pod without the attached GPU; to keep it, add a claim to its pod template"
            else:
                lasting = find_change(api, target.pod, target.container, _to_keep(share, change, len(plan.keep) + bool(plan.add)))
                yield f"{lasting.controller} replaces this pod at its original size; to keep the new one, {_instruction(lasting)}"


def find_change(api: Api, pod: Document, container: str, wanted: RequestedTotals, sizes: Sequence[Size] = ()) -> LastingChange:
    """Plans the change that gives the pod's replacements these totals. It has no command if they would not run."""
    del sizes  # The pod's claims have them.
    controller = find_controller(api, pod)
    cluster = find_cluster_state(api.with_cache("resourceslices"), pod["metadata"]["namespace"])
    fit = validate_size(propose_restart(pod, controller, container, wanted.applied_to(ZERO).amount, cluster), cluster)
    change = plan_change(pod, controller, container, memory_bytes=wanted.memory_bytes, cores_percent=wanted.cores_percent)
    return for_cluster(api, pod, with_verdict(change, fit))


def _to_keep(share: Share, change: Change, extensions: int) -> RequestedTotals:
    """Returns the totals without the minimum that each extension adds. One more core would give a short form a compute limit."""
    after, own = change.after, share.own
    has_cores = after.cores_percent > own.cores_percent + extensions * MINIMUM.cores_percent
    has_memory = after.memory_bytes > own.memory_bytes + extensions * MINIMUM.memory_bytes
    return RequestedTotals(
        after.memory_bytes if has_memory or not has_cores else None, after.cores_percent if has_cores else None
    )


def _instruction(change: LastingChange) -> str:
    """Formats the change. A command has a line of its own, so that it can be copied."""
    text = risks.format_with_risk(change.edit, change.risk, "")
    text = f"{text}:\n  {change.command}" if change.command else text
    return f"take two steps. First: {_instruction(change.first)}\nThen: {text}" if change.first else text
