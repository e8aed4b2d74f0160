"""Tells the defaults of a LimitRange from what a pod's author wrote. Pure.

The LimitRanger plugin adds a default wherever a container lacks the resource, which a converted container always does. It runs
again after a mutating webhook has changed a new pod, and at each update of the `resize` subresource.

Source: kubernetes plugin/pkg/admission/limitranger/admission.go.
"""

from collections.abc import Iterable, Iterator

from vgpu_kube.documents import JsonObject
from vgpu_kube.pods.managed_fields import sent_resources
from vgpu_webhook.admission import Document
from vgpu_webhook.conversion.policy import pod_edits
from vgpu_webhook.conversion.policy.asks import limits_of
from vgpu_webhook.conversion.policy.settings import Settings

Defaults = frozenset[tuple[str, str]]
"""Resource names, each with an amount in the API server's canonical form."""


def read_defaults(limit_ranges: Iterable[Document], settings: Settings) -> Defaults:
    """The defaults for the resources that `settings` converts."""
    rules = (rule for limit_range in limit_ranges for rule in JsonObject(doc=limit_range).inner("spec").entries("limits"))
    return frozenset(item for rule in rules for item in rule.inner("default").doc.items() if item[0] in settings.removable)


def without_defaults(resized: Document, stored: Document, defaults: Defaults) -> Document:
    """The pod of a resize request, without the defaults that the stored pod does not have."""
    before = pod_edits.limits_by_container(JsonObject(doc=stored))

    def cleaned(container: Document) -> Document:
        resources, kept = dict(container.get("resources") or {}), before.get(container["name"], {})
        for kind in resources.keys() & {"limits", "requests"}:
            resources[kind] = {
                name: amount for name, amount in resources[kind].items() if name in kept or (name, amount) not in defaults
            }
        return {**container, "resources": resources}

    return {**resized, "spec": pod_edits.map_containers(resized["spec"], cleaned)}


def explain_ignored(resized: Document, stored: Document, defaults: Defaults, mark: str) -> Iterator[str]:
    """A warning where the client itself has sent an amount that `without_defaults` takes for a default."""
    recorded = pod_edits.recorded_limits(JsonObject(doc=stored), mark)
    for container in pod_edits.containers_of(JsonObject(doc=resized)):
        owner = container.text("name")
        sent = sent_resources(resized, owner, "limits", subresource="resize")
        ignored = defaults.intersection(limits_of(container).doc.items())
        if any(f"f:{name}" in sent and amount != recorded.get(owner, {}).get(name) for name, amount in ignored):
            yield (
                f"container {owner} keeps its share, which the resize subresource cannot change; run `kubectl vgpu resize "
                f"{resized['metadata']['name']}`"
            )
