"""Reads Karpenter's NodePools, and decides which of them, and which of their instance types, a placement can get. Pure.

Source: Karpenter 1.14.1, pkg/scheduling/requirements.go and pkg/controllers/provisioning/scheduling/nodeclaimtemplate.go.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from vgpu_controller.placeholders.policy.demand import read_terms
from vgpu_controller.placeholders.policy.node_types import POOL_LABEL, TYPE_LABEL
from vgpu_controller.placeholders.policy.zone_rules import ZONE_LABEL
from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.nodes import selects_labels
from vgpu_state.driver import STARTUP_TAINT

# The ends of the providers' labels that determine the GPU model, such as karpenter.k8s.aws/instance-family.
_MODEL_LABELS = ("/instance-family", "/instance-gpu-name", "/sku-gpu-name")


@dataclass(frozen=True, slots=True, kw_only=True)
class NodePool:
    """The template of a NodePool. `required` has the keys of its requirements.

    `instance_types` and `zones` are empty unless it lists them. `gpu_model` is empty unless another requirement allows only one.
    """

    name: str
    labels: Mapping[str, str] = field(default_factory=dict)
    required: frozenset[str] = frozenset()
    taints: Sequence[Document] = ()
    instance_types: tuple[str, ...] = ()
    gpu_model: str = ""
    zones: tuple[str, ...] = ()

    @property
    def is_for_placeholders(self) -> bool:
        """Whether Karpenter takes the startup taint for a permanent one, and so launches nodes only for pods that tolerate it."""
        return any((taint["key"], taint["effect"]) == (STARTUP_TAINT, "NoSchedule") for taint in self.taints)

    def model_of(self, instance_type: str) -> str:
        """Returns a text that is equal for types that probably have the same GPU model, such as p5 for p5.4xlarge."""
        return self.gpu_model or instance_type.partition(".")[0]

    def may_select(self, placement: Document, custom_labels: Collection[str], instance_type: str | None) -> bool:
        """Returns whether a node of the pool may match. Only a template can give a node one of the `custom_labels`."""
        labels = {**self.labels, POOL_LABEL: self.name} | ({TYPE_LABEL: instance_type} if instance_type else {})
        known = labels.keys() | (set(custom_labels) - self.required)
        selector = {key: value for key, value in placement["nodeSelector"].items() if key in known}
        decidable = ([rule for rule in term if rule["key"] in known] for term in read_terms(placement))
        return any(selects_labels({"matchLabels": selector, "matchExpressions": rules}, labels) for rules in decidable)


def read_node_pool(document: Document) -> NodePool | None:
    """Returns the pool, or None if Karpenter launches no node of it for a pod."""
    if fields.mapping(document, "spec").get("replicas") is not None or "deletionTimestamp" in document["metadata"]:
        return None
    template = fields.mapping(document, "spec", "template")
    requirements = fields.sequence(template, "spec", "requirements")
    listed = {rule["key"]: tuple(rule.get("values") or ()) for rule in requirements if rule["operator"] == "In"}
    models = (values[0] for key, values in sorted(listed.items()) if key.endswith(_MODEL_LABELS) and len(values) == 1)
    return NodePool(
        name=document["metadata"]["name"],
        labels=fields.mapping(template, "metadata", "labels"),
        required=frozenset(rule["key"] for rule in requirements),
        taints=fields.sequence(template, "spec", "taints"),
        instance_types=listed.get(TYPE_LABEL, ()),
        gpu_model=next(models, ""),
        zones=listed.get(ZONE_LABEL, ()),
    )
