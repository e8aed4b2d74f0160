"""The label and the scheduling preferences that steer a GPU pod to a node. Pure.

Pod affinity is symmetric: the terms of running pods also score a new pod that they select. So a pod that must not be steered
gets no label, and therefore does not attract other pods either.

Source: kubernetes pkg/scheduler/framework/plugins/{interpodaffinity,podtopologyspread}/scoring.go
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from vgpu_kube import fields
from vgpu_kube.scheduling.nodes import PREFERRED
from vgpu_state import driver
from vgpu_webhook.admission import Document
from vgpu_webhook.packing.policy.choice import NodePolicy
from vgpu_webhook.packing.policy.halves import HALF_LABEL, OWNER_LABEL, Half, Replica

LABEL = f"{driver.NAME}/packing"
"""On a steered pod: its node policy."""

_LABELS = (LABEL, OWNER_LABEL, HALF_LABEL)
_CONSTRAINTS = "topologySpreadConstraints"
_AFFINITY, _ANTI_AFFINITY = "podAffinity", "podAntiAffinity"
_HOSTNAME = "kubernetes.io/hostname"
_BINPACKED = {"matchLabels": {LABEL: NodePolicy.BINPACK.value}}
_STEERED = {"matchExpressions": [{"key": LABEL, "operator": "Exists"}]}
_SELECTORS: Mapping[NodePolicy | Half, Mapping[str, Document]] = {
    NodePolicy.BINPACK: {_AFFINITY: _BINPACKED},
    NodePolicy.SPREAD: {_ANTI_AFFINITY: _STEERED},
    # The anti-affinity cancels the term of the other packed pods, in both directions. So each half attracts only its own.
    Half.SECOND: {
        _AFFINITY: {"matchLabels": {HALF_LABEL: Half.SECOND.value}},
        _ANTI_AFFINITY: {
            **_BINPACKED,
            "matchExpressions": [{"key": HALF_LABEL, "operator": "NotIn", "values": [Half.SECOND.value]}],
        },
    },
}
# Any constraint replaces the scheduler's default ones, which spread the replicas of a workload. No node has this key, so all
# nodes get the same score. The API server warns about a constraint without a selector.
_NO_SPREADING = {
    "maxSkew": 1,
    "topologyKey": f"{driver.NAME}/no-default-spreading",
    "whenUnsatisfiable": "ScheduleAnyway",
    "labelSelector": _BINPACKED,
}


def plan_steering(
    pod: Document, policy: NodePolicy, *, namespaces: Document | None, replica: Replica | None = None
) -> tuple[Document, ...]:
    """The JSON Patch that makes a new pod follow the policy. It replaces what an earlier call added, also in a copied pod.

    `namespaces` selects the namespaces whose pods count. None means the pod's own. `replica` requires `can_be_divided`.
    """
    spec = _without_ours(pod["spec"])
    if own_preferences(pod) or _controller_kind(pod) == "DaemonSet":
        policy = NodePolicy.NONE
    if policy is not NodePolicy.NONE and not spec.get("nodeName"):
        spec = _with_ours(spec, policy, namespaces, replica)
    ours = {} if policy is NodePolicy.NONE else {LABEL: policy.value, **(replica.labels if replica else {})}
    return (*_label_patch(pod, ours), *_spec_patch(pod["spec"], spec))


def plan_restoration(pod: Document, stored: Document) -> tuple[Document, ...]:
    """The JSON Patch for an update that drops our labels or our immutable preferences, as `kubectl replace` does."""
    spec, before = pod["spec"], stored["spec"]
    for kind in (_AFFINITY, _ANTI_AFFINITY):
        terms = _preferred(before, kind)
        if terms and all(_is_our_term(term, kind) for term in terms) and not _preferred(spec, kind):
            spec = _with_preferred(spec, kind, terms)
    if before.get(_CONSTRAINTS) and all(map(_is_our_constraint, before[_CONSTRAINTS])) and not spec.get(_CONSTRAINTS):
        spec = {**spec, _CONSTRAINTS: before[_CONSTRAINTS]}
    labels = {name: value for name, value in fields.labels(stored).items() if name in _LABELS} | dict(fields.labels(pod))
    relabelled = [{"op": "add", "path": "/metadata/labels", "value": labels}] if labels != fields.labels(pod) else []
    return (*relabelled, *_spec_patch(pod["spec"], spec))


def own_preferences(pod: Document) -> list[str]:
    """The pod's own soft scheduling rules, which steering could outweigh. Hard rules always win, so they are not listed."""
    spec = _without_ours(pod["spec"])
    preferences = [f"preferred {kind}" for kind in ("nodeAffinity", _AFFINITY, _ANTI_AFFINITY) if _preferred(spec, kind)]
    if any(constraint.get("whenUnsatisfiable") == "ScheduleAnyway" for constraint in spec.get(_CONSTRAINTS) or ()):
        preferences.append(_CONSTRAINTS)
    return preferences


def can_be_divided(pod: Document) -> bool:
    """Returns whether the pod leaves the spreading of its replicas to the scheduler, and can get the labels of a half."""
    spec = _without_ours(pod["spec"])
    return not (own_preferences(pod) or spec.get(_CONSTRAINTS) or spec.get("nodeName") or _has_label_from_controller(pod))


def _without_ours(spec: Document) -> Document:
    for kind in (_AFFINITY, _ANTI_AFFINITY):
        terms = _preferred(spec, kind)
        if (own := [term for term in terms if not _is_our_term(term, kind)]) != terms:
            spec = _with_preferred(spec, kind, own)
    if any(map(_is_our_constraint, constraints := spec.get(_CONSTRAINTS) or ())):
        spec = _with(spec, _CONSTRAINTS, [constraint for constraint in constraints if not _is_our_constraint(constraint)])
    return spec


def _with_ours(spec: Document, policy: NodePolicy, namespaces: Document | None, replica: Replica | None) -> Document:
    if policy is NodePolicy.BINPACK and not spec.get(_CONSTRAINTS):
        spec = {**spec, _CONSTRAINTS: [_away_from_other_half(replica) if replica else _NO_SPREADING]}
    is_second = replica is not None and replica.half is Half.SECOND
    for kind, selector in _SELECTORS[Half.SECOND if is_second else policy].items():
        spec = _with_preferred(spec, kind, [_term(selector, namespaces)])
    return spec


def _away_from_other_half(replica: Replica) -> Document:
    """Returns a constraint that outweighs the scheduler's preference for the node that has the image."""
    others = replace(replica, half=replica.half.other)
    return {**_NO_SPREADING, "topologyKey": _HOSTNAME, "labelSelector": {"matchLabels": others.labels}}


def _term(selector: Document, namespaces: Document | None) -> Document:
    term = {"labelSelector": selector, "topologyKey": _HOSTNAME}
    # Scores are normalized, so the lowest weight steers as well as any. It lets the terms of other pods count for more.
    return {"weight": 1, "podAffinityTerm": term if namespaces is None else {**term, "namespaceSelector": namespaces}}


def _is_our_term(term: Document, kind: str) -> bool:
    selectors = (by_kind[kind] for by_kind in _SELECTORS.values() if kind in by_kind)
    return any(term in (_term(selector, {}), _term(selector, None)) for selector in selectors)


def _is_our_constraint(constraint: Document) -> bool:
    return constraint == _NO_SPREADING or OWNER_LABEL in fields.mapping(constraint, "labelSelector", "matchLabels")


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


def _label_patch(pod: Document, ours: Mapping[str, str]) -> Iterator[Document]:
    labels = fields.labels(pod)
    wanted = {name: value for name, value in labels.items() if name not in _LABELS} | dict(ours)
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
