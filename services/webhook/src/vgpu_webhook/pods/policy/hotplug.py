"""Validates the security context of containers that opt in to attached GPUs. Pure.

Only file permissions keep them from the other GPUs. The node checks the real process, including the user that the image selects.
"""

from collections.abc import Iterator, Sequence

from vgpu_kube import fields
from vgpu_kube.requests.asked import Kind
from vgpu_webhook.admission import Document
from vgpu_webhook.pods.policy.used_claims import UsedClaim


def explain_privileges(pod: Document, claims: Sequence[UsedClaim]) -> Iterator[str]:
    """A message for each such container that could open a GPU that is not attached to it."""
    opted_in = {
        container.name
        for claim in claims
        for request, kind in claim.kinds.items()
        if kind is Kind.HOTPLUG
        for container in claim.user.containers
        if {None, request} & set(container.references)
    }
    spec = pod["spec"]
    for container in fields.containers(pod):
        context = {**(spec.get("securityContext") or {}), **(container.get("securityContext") or {})}
        if container["name"] in opted_in and (missing := list(_missing_settings(context))):
            yield (
                f"container {container['name']} of pod {claims[0].user.pod} uses the hotplug device, and could open GPUs that "
                f"are not attached to it; its securityContext needs {', '.join(missing)}"
            )


def _missing_settings(context: Document) -> Iterator[str]:
    capabilities = context.get("capabilities") or {}
    if context.get("runAsUser") == 0:
        yield "a runAsUser other than 0"
    if context.get("allowPrivilegeEscalation") is not False:
        yield "allowPrivilegeEscalation: false"
    if "ALL" not in map(str.upper, capabilities.get("drop") or ()):
        yield "capabilities.drop: [ALL]"
    if capabilities.get("add"):
        yield "an empty capabilities.add"
