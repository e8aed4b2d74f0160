"""Warns about a preload list of a container that its share replaces. Pure."""

from collections.abc import Iterator, Sequence

from vgpu_kube import fields
from vgpu_kube.pods.container_rules import find_replaced_preload_list
from vgpu_state.container_abi import PRELOAD_LIST
from vgpu_webhook.admission import Document
from vgpu_webhook.pods.policy.used_claims import UsedClaim


def explain_replaced_lists(pod: Document, claims: Sequence[UsedClaim]) -> Iterator[str]:
    """Yields a warning for each container whose libraries would not be loaded, because it does not also set LD_PRELOAD."""
    replaced = {
        container.name
        for claim in claims
        for container in claim.user.containers
        if {None, *claim.shares} & set(container.references) and claim.shares and find_replaced_preload_list(container)
    }
    for container in fields.containers(pod):
        variables = {variable["name"] for variable in container.get("env") or ()}
        if container["name"] in replaced and "LD_PRELOAD" not in variables:
            yield (
                f"container {container['name']}: its share replaces the mount at {PRELOAD_LIST}, which another webhook may have "
                "added; name those libraries in LD_PRELOAD: docs/use/limits.md#images"
            )
