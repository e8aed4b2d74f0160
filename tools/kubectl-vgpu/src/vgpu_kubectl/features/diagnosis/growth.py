"""Advises on a share that is too small: the need, the room on its own GPU, who holds the rest, and the object to edit."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from vgpu_kube.documents import Document
from vgpu_kubectl.features.diagnosis.shares import ContainerShare
from vgpu_kubectl.features.resize.advice import Adviser
from vgpu_kubectl.features.resize.lookup import find_replicas
from vgpu_kubectl.features.resize.policy.edits import Replicas
from vgpu_kubectl.features.resize.policy.target import Share, Target
from vgpu_kubectl.features.sizing.facts import Facts
from vgpu_kubectl.features.sizing.lasting import find_controller
from vgpu_kubectl.features.sizing.sizes import Size
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden


def explain_growth(  # noqa: PLR0913
    api: Api, pod: Document, container: str, share: ContainerShare, size_bytes: int, *, lead: str, least_bytes: int | None = None
) -> Iterator[str]:
    """Yields the facts, and the resize that gives the running container this size. Without room, it names the edit.

    `lead` is the first clause. Without room for `size_bytes`, the advice has the largest size of at least `least_bytes`.
    """
    try:
        replicas = find_replicas(api, pod)
    except Forbidden:
        replicas = Replicas(controller=find_controller(api, pod))
    target = share.target or Target(pod=pod, container=container)
    adviser = Adviser(Facts(api, pod["metadata"]["namespace"]), replicas, target, share.use)
    small = [own for own in target.shares if own.limit.memory_bytes < size_bytes]
    small = small or [Share(gpu=-1, own=Size(share.limit_bytes, 0))]  # A pod that has terminated has no GPU.
    steps = [adviser.grow(own, replace(own.limit, memory_bytes=size_bytes), least_bytes) for own in small]
    if blocked := next((step for step in steps if not step.command), None):
        remedy = f"for a new pod, {blocked.edit.clause}" if blocked.edit else "it needs more room first, or must use less memory"
        yield "; ".join([lead, *blocked.clauses, remedy])
        return
    clauses = dict.fromkeys(clause for step in steps for clause in step.clauses)
    commands = " and ".join(f"`{step.command}`" for step in steps)
    yield "; ".join([lead, *clauses, f"resize it, which restarts nothing, and changes nothing if it fails: {commands}"])
    if replicas.controller:
        yield f"the new size ends with the pod; `resize` then prints the edit of {replicas.controller} that keeps it"
