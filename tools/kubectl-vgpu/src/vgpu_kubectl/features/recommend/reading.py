"""Reads the running shares with their usage, grouped by the workload whose manifest sizes them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

from vgpu_kube.extension import target_of_claim
from vgpu_kubectl.features.recommend.findings import assess
from vgpu_kubectl.features.recommend.plan import Observed
from vgpu_kubectl.features.resize.policy.target import Target, containers_of, read_target
from vgpu_kubectl.model.cluster import Object
from vgpu_kubectl.model.pod_parts import claim_names
from vgpu_kubectl.model.services import read_uses
from vgpu_kubectl.output.advice.changes import Controller
from vgpu_kubectl.output.advice.lasting import find_controller, owner_of
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Rejected
from vgpu_state.usage import NodeUse


@dataclass(frozen=True, slots=True, kw_only=True)
class Workload:
    controller: Controller | None
    shares: list[Observed]


def read_workloads(api: Api, namespace: str, *, min_observed_s: float) -> tuple[list[Workload], list[str]]:
    """The workloads of a namespace, or with "" of all, and notes on unknown usage.

    Raises:
        Forbidden: the user cannot list the pods or the claims.
    """
    full = api.in_full()
    pods, claims = full.list_all("pods", namespace=namespace), full.list_all("resourceclaims", namespace=namespace)
    targets = list(_targets([pod for pod in pods if claim_names(pod)], claims))
    uses, notes = read_uses(api, sorted({one.node for one in targets}), namespace=namespace)
    by_node = {use.node: use for use in uses}
    controllers: dict[tuple[str, str], Controller | None] = {}
    found: dict[tuple[str, str], Workload] = {}
    for target in targets:
        metadata = target.pod["metadata"]
        owner = metadata["namespace"], (owner_of(target.pod) or metadata).get("uid", "")
        if owner not in controllers:
            controllers[owner] = find_controller(api, target.pod)
        controller = controllers[owner]
        key = metadata["namespace"], str(controller or target.name)
        workload = found.setdefault(key, Workload(controller=controller, shares=[]))
        workload.shares.extend(_observed(target, by_node.get(target.node), min_observed_s))
    return list(found.values()), notes


def _targets(pods: Sequence[Object], claims: Iterable[Object]) -> Iterator[Target]:
    """The running containers that have shares. Each pod is read with its own objects alone, so that the time stays linear."""
    by_name: dict[tuple[str, str | None], Object] = {}
    extensions: defaultdict[tuple[str, str], list[Object]] = defaultdict(list)
    for claim in claims:
        namespace = claim["metadata"]["namespace"]
        by_name[namespace, claim["metadata"]["name"]] = claim
        if extended := target_of_claim(claim):
            extensions[namespace, extended.pod.name].append(claim)
    holders = {(pod["metadata"]["namespace"], name): pod for pod in pods for name in claim_names(pod).values()}
    for pod in pods:
        namespace = pod["metadata"]["namespace"]
        own = [by_name[namespace, name] for name in claim_names(pod).values() if (namespace, name) in by_name]
        added = extensions[namespace, pod["metadata"]["name"]]
        companions = [holders[key] for one in added if (key := (namespace, one["metadata"]["name"])) in holders]
        for container in containers_of(pod):
            with suppress(Rejected):  # It is not running, is a companion, or has no share.
                yield read_target(pod, container, claims=[*own, *added], pods=companions)


def _observed(target: Target, node: NodeUse | None, min_observed_s: float) -> Iterator[Observed]:
    identity = target.pod["metadata"]["uid"], target.container
    parts = [part for one in (node.containers if node else ()) if (one.pod_uid, one.container) == identity for part in one.parts]
    for share in target.shares:
        use = next((part for part in parts if part.device == f"vgpu-{share.gpu}"), None)
        gpu_bytes = next((gpu.memory_bytes for gpu in (node.gpus if node else ()) if gpu.number == share.gpu), None)
        need = assess(share, use, min_observed_s=min_observed_s, gpu_bytes=gpu_bytes)
        yield Observed(target=target, share=share, use=use, need=need)
