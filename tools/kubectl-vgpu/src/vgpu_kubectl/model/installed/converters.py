"""Determines why the webhook has not converted a pod's GPU limits to a claim. Pure."""

from collections.abc import Mapping
from typing import NamedTuple

from vgpu_kube.documents import Document
from vgpu_kube.scheduling.nodes import selects_labels
from vgpu_kubectl.model.messages.explanation import Explanation, Part, add_component
from vgpu_state import driver


class Converter(NamedTuple):
    """An entry of a MutatingWebhookConfiguration that converts GPU limits. `remedy` installs it."""

    name: str
    configuration: str
    entry_prefix: str
    remedy: Explanation

    def entry_in(self, configuration: Document) -> Document | None:
        return next((entry for entry in configuration.get("webhooks") or () if entry["name"].startswith(self.entry_prefix)), None)


class SkipCause(NamedTuple):
    """Why a pod was not converted. `fact` has `{}` for the pod.

    The remedy is `first`, and then to recreate the pod if that `helps`. `otherwise` is what remains if it does not.
    """

    fact: str
    first: Part = ""
    otherwise: Part = ""
    helps: bool = True


SHORT_FORM = Converter("the webhook", "vgpu-manager-limits", "short-form.", add_component("webhook"))
LEGACY = Converter("components/old-names", "vgpu-manager", "old-names.", add_component("old-names"))


def find_cause(converter: Converter, metadata: Document, configuration: Document | None, labels: Mapping[str, str]) -> SkipCause:
    """Returns the cause for the pod with this metadata. `labels` are those of its namespace.

    `configuration` is empty if it does not exist, and None if the user cannot read it.
    """
    name, entry = converter.name, converter.entry_in(configuration or {})
    if labels.get(driver.OPT_OUT_LABEL) == "off":
        return SkipCause(f"{{}} is in a namespace with the label {driver.OPT_OUT_LABEL}=off", "remove that label")
    if configuration is None:
        otherwise = converter.remedy.after("if that does not help, ask an administrator to ")
        return SkipCause(f"{{}} is older than {name}, or that is not installed", otherwise=otherwise)
    if entry is None:
        return SkipCause(f"{name} is not installed", converter.remedy)
    if not selects_labels(entry.get("namespaceSelector") or {}, {**labels, "kubernetes.io/metadata.name": metadata["namespace"]}):
        return SkipCause(
            f"{{}} is in a namespace that {name} skips", "use another namespace, or a ResourceClaimTemplate", helps=False
        )
    if metadata.get("creationTimestamp", "") <= configuration["metadata"].get("creationTimestamp", ""):
        return SkipCause(f"{{}} is older than {name}")
    return SkipCause(f"{{}} was created while {name} skipped its namespace, or was not active yet")
