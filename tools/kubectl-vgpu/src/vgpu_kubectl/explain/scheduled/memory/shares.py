"""Finds a container's GPU share for `why`."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.requests.topology import as_written
from vgpu_kubectl.extensions.lookup import find_target
from vgpu_kubectl.extensions.target import Target
from vgpu_kubectl.model import sizes
from vgpu_kubectl.model.amounts import quantity
from vgpu_kubectl.model.services import read_uses
from vgpu_kubectl.model.use import usage_of
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_state.usage import DeviceUsage, NodeUsage


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerShare:
    """A container's share.

    `limit_bytes` is the current limit, or the last one. `target` is None unless the pod runs. `gpu_uuids` can be empty.
    `parts` are the container's usage of each GPU, and `use` is that of its node.
    """

    limit_bytes: int
    peak_bytes: int | None
    gpu_bytes: int | None
    gpu_uuids: frozenset[str]
    target: Target | None
    parts: Sequence[DeviceUsage]
    use: NodeUsage | None


def find_share(api: Api, pod: Document, container: Document) -> ContainerShare | None:
    """Returns the container's share, or the largest of several.

    A terminated pod has lost its claim, but the monitor or the template still has its size.
    """
    target = None
    with suppress(ApiFailed):
        target = find_target(api, pod["metadata"]["name"], container["name"])
    uses, _ = read_uses(api, [pod["spec"]["nodeName"]], namespace=pod["metadata"]["namespace"])
    parts = list(usage_of(uses, pod, container["name"]).values())
    limits = _limits(target, parts) or ([] if parts else list(_requested(api, pod, container)))
    if not limits:
        return None
    return ContainerShare(
        limit_bytes=max(limits),
        peak_bytes=max((part.memory_peak_bytes for part in parts if part.memory_peak_bytes is not None), default=None),
        gpu_bytes=max(filter(None, (sizes.gpu_bytes_of(part, uses[0].gpus) for part in parts)), default=None),
        gpu_uuids=frozenset(part.gpu_uuid for part in parts if part.gpu_uuid),
        target=target,
        parts=parts,
        use=next(iter(uses), None),
    )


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
