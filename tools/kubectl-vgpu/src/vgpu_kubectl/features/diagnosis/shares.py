"""Finds a container's GPU share for `why`, and the commands that give it another size."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.requests.topology import as_written
from vgpu_kubectl.features.advice import sizes
from vgpu_kubectl.features.advice.changes import with_flags
from vgpu_kubectl.features.advice.rollout import NEEDS_BUDGET
from vgpu_kubectl.features.resize.lasting import find_change, read_budget
from vgpu_kubectl.features.resize.lookup import find_target
from vgpu_kubectl.features.resize.policy.size import ZERO, Size
from vgpu_kubectl.features.resize.policy.target import Target
from vgpu_kubectl.features.resize.policy.wanted import RequestedTotals
from vgpu_kubectl.features.resize.suggestion import resize_command
from vgpu_kubectl.model.amounts import quantity
from vgpu_kubectl.model.services import read_uses
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_state.usage import DeviceUsage


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerShare:
    """A container's share.

    `limit_bytes` is the current limit, or the last one. `target` is None unless the pod runs. `gpu_uuids` can be empty.
    """

    limit_bytes: int
    peak_bytes: int | None
    gpu_bytes: int | None
    gpu_uuids: frozenset[str]
    target: Target | None


def find_share(api: Api, pod: Document, container: Document) -> ContainerShare | None:
    """Returns the container's share, or the largest of several.

    A terminated pod has lost its claim, but the monitor or the template still has its size.
    """
    target = None
    with suppress(ApiFailed):
        target = find_target(api, pod["metadata"]["name"], container["name"])
    uses, _ = read_uses(api, [pod["spec"]["nodeName"]], namespace=pod["metadata"]["namespace"])
    identity = pod["metadata"].get("uid"), container["name"]
    usages = (usage for use in uses for usage in (*use.containers, *use.exited) if (usage.pod_uid, usage.container) == identity)
    parts = [part for usage in usages for part in usage.parts]
    if limits := _limits(target, parts) or ([] if parts else list(_requested(api, pod, container))):
        peaks = [part.memory_peak_bytes for part in parts if part.memory_peak_bytes is not None]
        gpu_bytes = max(filter(None, (sizes.gpu_bytes_of(part, use.gpus) for use in uses for part in parts)), default=None)
        uuids = frozenset(part.gpu_uuid for part in parts if part.gpu_uuid)
        return ContainerShare(
            limit_bytes=max(limits), peak_bytes=max(peaks, default=None), gpu_bytes=gpu_bytes, gpu_uuids=uuids, target=target
        )
    return None


def explain_growth(  # noqa: PLR0913
    api: Api, pod: Document, container: str, share: ContainerShare, size_bytes: int, *, lead: str
) -> Iterator[str]:
    """Yields the commands that give the running container this size, and its replacements. `lead` is the first clause."""
    commands = [with_flags(command, api.kubectl_flags) for command in _resize_commands(share.target, size_bytes) if command]
    held = share.target.shares if share.target else ()
    written = [part.own for part in held if part.own != ZERO] or [Size(share.limit_bytes, 0)]
    lasting = find_change(api, pod, container, RequestedTotals(size_bytes, None), written)
    if not commands and not lasting.first:
        yield f"{lead}; {lasting.clause}"
        return
    use = read_budget(api, pod["metadata"]["namespace"])
    growth = Size(sum(max(size_bytes - part.limit.memory_bytes, 0) for part in held), 0)
    condition = NEEDS_BUDGET if use and not use.budget.allows(use.taken + growth.amount) else ""
    yield f"{lead}; run {' and '.join(f'`{command}`' for command in commands)}{condition}" if commands else lead
    if lasting.first and (lasting.controller or not commands):
        precaution = f"before you change {lasting.controller or 'the pod'}: {lasting.first.clause}"
        yield f"{precaution}; then, for the pod's replacements: {lasting.clause}"
    elif lasting.controller:
        yield f"for the pod's replacements: {lasting.clause}"


def _limits(target: Target | None, parts: Sequence[DeviceUsage]) -> list[int]:
    if target:
        return [share.limit.memory_bytes for share in target.shares]
    return [part.memory_limit_bytes for part in parts if part.memory_limit_bytes and part.device.startswith("vgpu-")]


def _requested(api: Api, pod: Document, container: Document) -> Iterator[int]:
    used = {reference["name"]: reference.get("request") for reference in fields.sequence(container, "resources", "claims")}
    for entry in (entry for entry in pod["spec"].get("resourceClaims") or () if entry["name"] in used):
        with suppress(ApiFailed):
            if template := entry.get("resourceClaimTemplateName"):
                claim = api.get_mine("resourceclaimtemplates", template)["spec"]
            else:
                claim = api.get_mine("resourceclaims", entry["resourceClaimName"])
            for request in fields.sequence(as_written(claim["spec"]), "devices", "requests"):
                memory = fields.requested_capacity(fields.mapping(request, "exactly")).get("memory")
                if memory and used[entry["name"]] in (None, request["name"]):
                    yield quantity(memory)


def _resize_commands(target: Target | None, memory_bytes: int) -> Iterator[str]:
    if target is None:
        return
    for share in target.shares:
        if share.limit.memory_bytes < memory_bytes:
            yield resize_command(target, share, Size(memory_bytes, share.limit.cores_percent))
