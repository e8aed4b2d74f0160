"""The label and the scheduling preferences that steer a GPU pod to a node. Pure.

Pod affinity is symmetric: the terms of running pods also score a new pod that they select. So a pod that must not be steered
gets no label, and therefore does not attract other pods either.

Source: kubernetes pkg/scheduler/framework/plugins/{interpodaffinity,podtopologyspread}/scoring.go
"""

from collections.abc import Iterator, Mapping
from typing import Any

from vgpu_kube import fields
from vgpu_kube.scheduling.nodes import PREFERRED
from vgpu_state import driver
from vgpu_webhook.admission import Document
from vgpu_webhook.packing.policy.choice import NodePolicy

LABEL = f"{driver.NAME}/packing"
"""On a steered pod: its node policy."""

_CONSTRAINTS = "topologySpreadConstraints"
_BINPACKED = {"matchLabels": {LABEL: NodePolicy.BINPACK.value}}
_STEERED = {"matchExpressions": [{"key": LABEL, "operator": "Exists"}]}
_TERMS: Mapping[NodePolicy, tuple[str, Document]] = {
    NodePolicy.BINPACK: ("podAffinity", _BINPACKED),
    NodePolicy.SPREAD: ("podAntiAffinity", _STEERED),
}
# Any constraint replaces the scheduler's default ones, which spread the replicas of a workload. No node has this key, so all
# nodes get the same score. The API server warns about a constraint without a selector.
_NO_SPREADING = {
    "maxSkew": 1,
    "topologyKey": f"{driver.NAME}/no-default-spreading",
    "whenUnsatisfiable": "ScheduleAnyway",
    "labelSelector": _BINPACKED,
}


def plan_steering(pod: Document, policy: NodePolicy, *, namespaces: Document | None) -> tuple[Document, ...]:
    """The JSON Patch that makes a new pod follow the policy. It replaces what an earlier call added, also in a copied pod.

    `namespaces` selects the namespaces whose pods count. None means the pod's own.
    """
    spec = _without_ours(pod["spec"])
    if own_preferences(pod) or _controller_kind(pod) == "DaemonSet":
        policy = NodePolicy.NONE
    if policy is not NodePolicy.NONE and not spec.get("nodeName"):
        spec = _with_ours(spec, policy, namespaces)
    return (*_label_patch(pod, policy), *_spec_patch(pod["spec"], spec))


def plan_restoration(pod: Document, stored: Document) -> tuple[Document, ...]:
    """The JSON Patch for an update that drops our label or our immutable preferences, as `kubectl replace` does."""
    spec, before = pod["spec"], stored["spec"]
    for policy, (kind, _) in _TERMS.items():
        terms = _preferred(before, kind)
        if terms and all(_is_ours(term, policy) for term in terms) and not _preferred(spec, kind):
            spec = _with_preferred(spec, kind, terms)
    if before.get(_CONSTRAINTS) == [_NO_SPREADING] and not spec.get(_CONSTRAINTS):
        spec = {**spec, _CONSTRAINTS: [_NO_SPREADING]}
    labels, policy_label = fields.labels(pod), fields.labels(stored).get(LABEL)
    is_lost = policy_label and LABEL not in labels
    relabelled = [{"op": "add", "path": "/metadata/labels", "value": {**labels, LABEL: policy_label}}] if is_lost else []
    return (*relabelled, *_spec_patch(pod["spec"], spec))


def own_preferences(pod: Document) -> list[str]:
    """The pod's own soft scheduling rules, which steering could outweigh. Hard rules always win, so they are not listed."""
    spec = _without_ours(pod["spec"])
    preferences = [f"preferred {kind}" for kind in ("nodeAffinity", "podAffinity", "podAntiAffinity") if _preferred(spec, kind)]
    if any(constraint.get("whenUnsatisfiable") == "ScheduleAnyway" for constraint in spec.get(_CONSTRAINTS) or ()):
        preferences.append(_CONSTRAINTS)
    return preferences


def _without_ours(spec: Document) -> Document:
    for policy, (kind, _) in _TERMS.items():
        terms = _preferred(spec, kind)
        if (own := [term for term in terms if not _is_ours(term, policy)]) != terms:
            spec = _with_preferred(spec, kind, own)
    if _NO_SPREADING in (constraints := spec.get(_CONSTRAINTS) or ()):
        spec = _with(spec, _CONSTRAINTS, [constraint for constraint in constraints if constraint != _NO_SPREADING])
    return spec


def _with_ours(spec: Document, policy: NodePolicy, namespaces: Document | None) -> Document:
    if policy is NodePolicy.BINPACK and not spec.get(_CONSTRAINTS):
        spec = {**spec, _CONSTRAINTS: [_NO_SPREADING]}
    return _with_preferred(spec, _TERMS[policy][0], [_term(policy, namespaces)])


def _term(policy: NodePolicy, namespaces: Document | None) -> Document:
    term = {"labelSelector": _TERMS[policy][1], "topologyKey": "kubernetes.io/hostname"}
    # Scores are normalized, so the lowest weight steers as well as any. It lets the terms of other pods count for more.
    return {"weight": 1, "podAffinityTerm": term if namespaces is None else {**term, "namespaceSelector": namespaces}}


def _is_ours(term: Document, policy: NodePolicy) -> bool:
    return term in (_term(policy, {}), _term(policy, None))


def _preferred(spec: Document, kind: str) -> list[Document]:
    return fields.sequence(spec, "affinity", kind, PREFERRED)


def _with_preferred(spec: Document, kind: str, terms: list[Document]) -> Document:
    affinity = spec.get("affinity") or {}
    return _with(spec, "affinity", _with(affinity, kind, _with(affinity.get(kind) or {}, PREFERRED, terms)))


def _with(document: Document, field: str, value: Document | list[Document]) -> dict[str, Any]:
    """The document with this value, or without the field if the value is empty."""
    return {**document, field: value} if value else {name: kept for name, kept in document.items() if name != field}


def _controller_kind(pod: Document) -> str | None:
    return (fields.controller(pod) or {}).get("kind")


def _label_patch(pod: Document, policy: NodePolicy) -> Iterator[Document]:
    labels = fields.labels(pod)
    wanted = {name: value for name, value in labels.items() if name != LABEL}
    if policy is not NodePolicy.NONE:
        wanted[LABEL] = policy.value
    if wanted != labels and not _has_label_from_controller(pod):
        yield {"op": "add", "path": "/metadata/labels", "value": wanted}


def _has_label_from_controller(pod: Document) -> bool:
    """Whether the pod's controller has set our label, which must then stay.

    A controller whose selector has the label would disown a pod without it, and create new pods forever.
    `managedFields` lists what the client sent, and not what admission has added.
    """
    written = (entry.get("fieldsV1") or {} for entry in pod["metadata"].get("managedFields") or ())
    has_label = any(f"f:{LABEL}" in fields.mapping(owned, "f:metadata", "f:labels") for owned in written)
    return has_label and _controller_kind(pod) is not None


def _spec_patch(before: Document, after: Document) -> Iterator[Document]:
    for field in ("affinity", _CONSTRAINTS):
        if after.get(field) != before.get(field):
            path = f"/spec/{field}"
            yield {"op": "add", "path": path, "value": after[field]} if field in after else {"op": "remove", "path": path}
