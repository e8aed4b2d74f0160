"""The messages about a size that only an edit of the pod's manifest can give, or keep. They follow the rule of `advice`."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import astuple
from functools import reduce

from vgpu_kube import fields
from vgpu_kubectl.advice import edits
from vgpu_kubectl.advice.adviser import Adviser
from vgpu_kubectl.advice.changes import LastingChange, plan_edit
from vgpu_kubectl.advice.controllers import find_controller, find_replicas
from vgpu_kubectl.advice.edits import Replicas
from vgpu_kubectl.advice.facts import Facts
from vgpu_kubectl.advice.keeping import plan_keeping
from vgpu_kubectl.advice.peaks import floor_of, is_measured
from vgpu_kubectl.extensions.obstacles import least
from vgpu_kubectl.extensions.plan import Plan
from vgpu_kubectl.extensions.target import Target
from vgpu_kubectl.markup import join, markup
from vgpu_kubectl.model.messages.explanation import Explanation
from vgpu_kubectl.model.sizes import UNCHANGED, ZERO, RequestedTotals, Size, changed_totals
from vgpu_kubectl.output.commands import with_flags
from vgpu_kubectl.output.lists import listed
from vgpu_kubectl.output.prose import as_text
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed


def warnings(api: Api, target: Target, plan: Plan) -> Iterator[str]:
    """Yields a warning for each size of an applied plan that the pod's controller would undo."""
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
                totals = edits.added_totals(share.own, change.after, len(plan.keep) + bool(plan.add))
                replicas = find_replicas(api, target.pod)
                keeping = _explain_keeping(api, target, replicas, totals)
                yield markup(t"{replicas.controller} replaces a pod at its original size\n  {keeping}")


def explain_change(api: Api, target: Target, wanted: RequestedTotals) -> str:
    """Explains the edit that gives new pods totals that no resize can reach. It names no size below the replicas' peaks."""
    replicas = find_replicas(api, target.pod)
    shares, subject = replicas.shares_of(target.container), replicas.controller or f"pod {target.name}"
    facts = Facts(api, api.namespace)
    floor = floor_of(facts.peaks([replica.pod for replica, _ in shares], target.container))
    held = reduce(Size.or_more, (edits.usable(share) for _, share in shares), ZERO)
    lowered = changed_totals(held, least([held, wanted.applied_to(held)]))
    if not is_measured(floor, lowered):
        return markup(
            t"the peak usage of {subject} is not known, so measure it before you lower its manifest: docs/use/right-size.md"
        )
    totals = RequestedTotals(*map(_raised, astuple(wanted), astuple(held), astuple(floor), strict=True))
    if totals == UNCHANGED:
        return f"the peak usage of {subject}, with its margin, allows no smaller size"
    if (totals.memory_bytes or 0) > held.memory_bytes and plan_edit(target.pod, replicas.controller, "").risks:
        memory = RequestedTotals(totals.memory_bytes, None)
        return markup(
            t"a pod would stop for memory that none holds yet, so first resize with only `{memory}`, and then repeat this"
        )
    lead = "to get this size" if totals == wanted else markup(t"the peak usage of {subject} needs `{totals}`; to get that size")
    return markup(t"{lead} with a new pod, {_format_edit(Adviser(facts, replicas, target).edit(totals), api)}")


def _explain_keeping(api: Api, target: Target, replicas: Replicas, totals: RequestedTotals) -> str:
    """Names the edit if all replicas hold the totals, and else what stands in its way."""
    shares = () if replicas.waiting else replicas.shares_of(target.container)
    if larger := [replica.name for replica, held in shares if not held.limit.fits_in(totals.applied_to(held.limit))]:
        return f"this size in its manifest would take from the replicas that hold more: {listed(larger)}"
    keeping = plan_keeping(Facts(api, api.namespace), replicas, target, totals)
    if keeping.edit:
        return markup(t"to keep this size, {_format_edit(keeping.edit, api)}")
    if keeping.obstacles:
        return join("\n  ", (as_text(obstacle, api.kubectl_flags) for obstacle in keeping.obstacles))
    lines = (with_flags(command, api.kubectl_flags) for command in keeping.resizes)
    return "\n    ".join(["to keep this size, first resize the other replicas:", *lines])


def _raised(amount: int | None, held: int, floor: int) -> int | None:
    """Raises an amount that is below what a replica holds to the floor. None if the floor does not let it shrink."""
    if amount is None or amount >= held:
        return amount
    return max(amount, floor) if floor < held else None


def _format_edit(change: LastingChange, api: Api) -> str:
    """Formats the edit. Its command or its risk has a line of its own."""
    if change.command:
        return markup(t"{change.edit}:\n    {with_flags(change.command, api.kubectl_flags)}")
    edit = as_text(Explanation(change.edit, *change.notes))
    return markup(t"{edit}\n  risk: {as_text(Explanation(*change.risks))}") if change.risks else edit
