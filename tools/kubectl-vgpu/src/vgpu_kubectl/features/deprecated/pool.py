"""Deprecated: completes the advice for workloads that a share would move from a device plugin's nodes to the pool."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace

from vgpu_kube.documents import Document
from vgpu_kubectl.features.deprecated.share_pool import SharePool
from vgpu_kubectl.features.recommend.allocations import Kind
from vgpu_kubectl.features.recommend.plan import Action, Effect, Recommendation, Workload
from vgpu_kubectl.features.sizing.replicas import count_replicas
from vgpu_kubectl.features.sizing.sizes import Size
from vgpu_kubectl.features.why.snapshot import Snapshot
from vgpu_kubectl.model.objects import plugin_resources


def with_moves(
    planned: Iterable[Recommendation], workload: Workload, find_snapshot: Callable[[], Snapshot]
) -> Iterator[Recommendation]:
    """Deprecated: use `plan_advice`. A recommendation that moves pods says so, and has a command only if all replicas fit."""
    pods = {held.target.name: held.target.pod for held in workload.allocations}
    replicas = count_replicas(workload.controller, len(pods))
    for advice in planned:
        pod = pods[advice.pod]
        if advice.kind is Kind.GPU and advice.suggested != advice.request and _is_outside(pod, find_snapshot):
            pool = SharePool(pod=pod, snapshot=find_snapshot())
            yield replace(
                advice, actions=tuple(_moved(advice.actions, replicas, _count_fitting(pool, replicas, advice.suggested)))
            )
        else:
            yield advice


def _is_outside(pod: Document, find_snapshot: Callable[[], Snapshot]) -> bool:
    if not plugin_resources.held(pod):
        return False
    return not any(node.devices for node in find_snapshot().nodes if node.name == pod["spec"]["nodeName"])


def _count_fitting(pool: SharePool, replicas: int, size: Size) -> int | None:
    """Returns how many replicas fit, or None if the user cannot see the pool."""
    if "resourceslices" in pool.snapshot.hidden:
        return None
    return pool.count_fitting(replicas, size.memory_bytes, cores_percent=size.cores_percent)


def _moved(actions: Iterable[Action], replicas: int, fitting: int | None) -> Iterator[Action]:
    move = f"that moves {f'all {replicas} replicas' if replicas > 1 else 'it'} to the pool"
    for action in actions:
        if action.effect is Effect.STOP:
            yield action
        elif fitting in (None, replicas):
            yield replace(action, change=f"{action.change}; {move}") if action.effect is Effect.RESTART else action
        elif action.effect is Effect.RESTART:
            room = f"room for only {fitting}" if fitting else "no room for it, or is excluded by its node selector or affinity"
            yield replace(
                action, change=f"first make room in the pool; then, {action.change}; {move}, which has {room}", command=""
            )
