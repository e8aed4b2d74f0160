"""Advises on a share that is too small: the need, the room on its own GPU, who holds the rest, and the object to edit."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kubectl.advice.adviser import Adviser
from vgpu_kubectl.advice.changes import written_memory_bytes
from vgpu_kubectl.advice.controllers import find_controller, find_replicas
from vgpu_kubectl.advice.edits import Replicas, has_outgrown
from vgpu_kubectl.advice.facts import Facts
from vgpu_kubectl.advice.keeping import plan_keeping, totals_to_keep
from vgpu_kubectl.explain.scheduled.memory.shares import ContainerShare
from vgpu_kubectl.extensions.target import Share, Target
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.model.messages.explanation import Explanation, Part, Step
from vgpu_kubectl.model.services import read_uses
from vgpu_kubectl.model.sizes import Size
from vgpu_kubectl.model.use import usage_of
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden
from vgpu_state.usage import NEAR_LIMIT_PERCENT


def explain_growth(  # noqa: PLR0913
    api: Api, pod: Document, container: str, share: ContainerShare, size_bytes: int, *, lead: Part, least_bytes: int | None = None
) -> Iterator[Explanation]:
    """Yields the facts, and the resize that gives the running container this size. Without room, it says how to make some.

    `lead` comes first. Without room for `size_bytes`, the advice has the largest size of at least `least_bytes`.
    """
    replicas = _read_replicas(api, pod)
    target = share.target or Target(pod=pod, container=container)
    small = [own for own in target.shares if own.limit.memory_bytes < size_bytes]
    small = small or [Share(gpu=-1, own=Size(share.limit_bytes, 0))]  # A pod that has terminated has no GPU.
    growing = [*((target.node, own.gpu) for own in small), *_find_full_replicas(api, replicas, target, size_bytes)]
    adviser = Adviser(Facts(api, target.namespace), replicas, target, share.use, growing)
    steps = [adviser.grow(own, replace(own.limit, memory_bytes=size_bytes), least_bytes) for own in small]
    if blocked := next((step for step in steps if not step.command), None):
        edit = [blocked.edit.explanation.after("for its next run, ")] if blocked.edit else []
        lacks_room = blocked.lacks_room and (blocked.remedies or not edit)
        verdict = ["it needs more room first, or must use less memory"] if lacks_room else []
        yield Explanation(lead, *blocked.clauses, *verdict, *blocked.remedies, *edit)
        yield from explain_outgrown_manifest(api, pod, container)
        return
    clauses = dict.fromkeys(clause for step in steps for clause in step.clauses)
    commands = tuple(step.command for step in steps)
    yield Explanation(lead, *clauses, Step("resize it, which restarts nothing, and changes nothing if it fails", commands))
    if replicas.controller:
        yield Explanation(
            "the new size ends with the pod", markup(t"`resize` then prints the edit of {replicas.controller} that keeps it")
        )


def explain_outgrown_manifest(api: Api, pod: Document, container: str) -> Iterator[Explanation]:
    """Yields the edit that keeps the container's size, if a replica depends on a resize that its successor would lack."""
    replicas = _read_replicas(api, pod) if fields.controller(pod) and _has_extensions(api, pod) else Replicas(controller=None)
    shares, facts = replicas.shares_of(container), Facts(api, pod["metadata"]["namespace"])
    if not (resized := [(replica, share) for replica, share in shares if share.extensions]):
        return
    target, largest = max(resized, key=lambda pair: pair[1].limit)
    peak_bytes = max(peak.memory_bytes for peak in facts.peaks([replica.pod for replica, _ in resized], container))
    manifest_bytes = written_memory_bytes(pod, replicas.controller, container) or largest.own.memory_bytes
    if not has_outgrown(largest, peak_bytes, manifest_bytes):
        return
    keeping = plan_keeping(facts, replicas, target, totals_to_keep(replicas, container, largest.limit.memory_bytes))
    steps: list[Part] = [keeping.edit.explanation.after("to keep this size, ")] if keeping.edit else [*keeping.obstacles]
    size, peak = format_quantity(largest.limit.memory_bytes), format_quantity(peak_bytes)
    yield Explanation(
        f"the next pod of {replicas.controller} gets only {format_quantity(manifest_bytes)} from its manifest",
        f"container {container} was resized to {size}, and has used {peak}",
        *(steps or [Step("to keep this size, first resize the other replicas", tuple(keeping.resizes))]),
    )


def _read_replicas(api: Api, pod: Document) -> Replicas:
    try:
        replicas = find_replicas(api, pod)
    except Forbidden:
        return Replicas(controller=find_controller(api, pod))
    has_pods = bool(replicas.targets or replicas.waiting)
    return replace(replicas, controller=replicas.controller and replace(replicas.controller, has_running_pods=has_pods))


def _find_full_replicas(api: Api, replicas: Replicas, target: Target, size_bytes: int) -> Iterator[tuple[str, int]]:
    """Yields the node and GPU of each other replica that is smaller than this size, and has filled its share."""
    shares = replicas.shares_of(target.container)
    others = [(replica, own) for replica, own in shares if replica.name != target.name and own.limit.memory_bytes < size_bytes]
    uses, _ = read_uses(api, {replica.node for replica, _ in others}, namespace=target.namespace)
    for replica, own in others:
        part = usage_of(uses, replica.pod, replica.container).get(f"vgpu-{own.gpu}")
        if part and (part.memory_peak_bytes or 0) * 100 >= own.limit.memory_bytes * NEAR_LIMIT_PERCENT:
            yield replica.node, own.gpu


def _has_extensions(api: Api, pod: Document) -> bool:
    """Returns whether the pod's namespace has any. Most have none, and then the replicas are not read."""
    with suppress(Forbidden):
        return any(map(target_of_claim, api.list_all("resourceclaims", namespace=pod["metadata"]["namespace"])))
    return False
