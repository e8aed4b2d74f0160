"""The node constraints of a converted pod: without the legacy stacks' node labels, and with `nodeName` as an affinity. Pure."""

from collections.abc import Sequence
from typing import Any

from vgpu_kube.documents import JsonObject
from vgpu_kube.pods import short_form
from vgpu_kube.scheduling.nodes import REQUIRED
from vgpu_state import driver
from vgpu_webhook.admission import Document

_PINNED, _PINNED_SHORT_FORM = f"{driver.NAME}/old-names-node", f"{driver.NAME}/short-form-node"
_NODE_LABELS = {("gpu", "on"), ("vgpu-manager", "device-plugin"), ("vgpu-manager", "dra-driver")}


def without_legacy_labels(spec: Document) -> dict[str, Any]:
    """The pod spec without requirements for the labels that a migrated node has lost."""
    selector = {label: value for label, value in (spec.get("nodeSelector") or {}).items() if (label, value) not in _NODE_LABELS}
    changed = {**spec, "nodeSelector": selector}
    terms = [_without_legacy_labels(term) for term in _terms(spec)]
    if terms == _terms(spec):
        return changed
    # Terms are alternatives. One with no requirement left allows every node, but Kubernetes matches no node for an empty term.
    return _with_terms(changed, terms if all(terms) else ())


def pinned_by_affinity(spec: Document) -> dict[str, Any]:
    """The pod spec with an affinity instead of `nodeName`, because only the scheduler allocates claims.

    The label kubernetes.io/hostname can differ from the node's name, so this selects the name itself.
    """
    changed = dict(spec)
    if not (node := changed.pop("nodeName", "")):
        return changed
    field = _name_is(node)
    terms = [
        term if field in term.get("matchFields", ()) else {**term, "matchFields": [*term.get("matchFields", ()), field]}
        for term in _terms(spec) or [{}]
    ]
    return _with_terms(changed, terms)


def required_labels(spec: Document) -> set[str]:
    """The keys of the node labels that the pod's selector and required affinity refer to."""
    return {
        *(spec.get("nodeSelector") or ()),
        *(requirement["key"] for term in _terms(spec) for requirement in term.get("matchExpressions", ())),
    }


def legacy_labels(spec: Document) -> set[str]:
    """The keys of the node labels whose requirements `without_legacy_labels` removes."""
    selected = {label for label, value in (spec.get("nodeSelector") or {}).items() if (label, value) in _NODE_LABELS}
    return selected | {
        requirement["key"] for term in _terms(spec) for requirement in term.get("matchExpressions", ()) if _is_legacy(requirement)
    }


def pin_key(mark: str) -> str:
    return _PINNED_SHORT_FORM if mark == short_form.MARK else _PINNED


def pin_record(spec: Document, mark: str) -> dict[str, str]:
    """The annotation that tells the affinity of `pinned_by_affinity` from one that the pod's author wrote."""
    node = spec.get("nodeName")
    is_ours = node and not any(_name_is(node) in term.get("matchFields", ()) for term in _terms(spec))
    return {pin_key(mark): spec["nodeName"]} if is_ours else {}


def unpinned(spec: Document, node: str) -> dict[str, Any]:
    fields = (
        [requirement for requirement in term.get("matchFields", ()) if requirement != _name_is(node)] for term in _terms(spec)
    )
    terms = [
        {key: value for key, value in {**term, "matchFields": kept}.items() if value}
        for term, kept in zip(_terms(spec), fields, strict=True)
    ]
    return _with_terms(spec, terms if all(terms) else ())


def _name_is(node: str) -> Document:
    return {"key": "metadata.name", "operator": "In", "values": [node]}


def _terms(spec: Document) -> list[Document]:
    required = JsonObject(doc=spec).inner("affinity").inner("nodeAffinity").inner(REQUIRED)
    return [term.doc for term in required.entries("nodeSelectorTerms") if term.doc]


def _without_legacy_labels(term: Document) -> Document:
    kept = [requirement for requirement in term.get("matchExpressions", ()) if not _is_legacy(requirement)]
    return {field: value for field, value in {**term, "matchExpressions": kept}.items() if value}


def _is_legacy(requirement: Document) -> bool:
    key, operator = requirement["key"], requirement["operator"]
    if operator == "In":
        return any((key, value) in _NODE_LABELS for value in requirement.get("values", ()))
    return (key, operator) == ("vgpu-manager", "Exists")


def _with_terms(spec: Document, terms: Sequence[Document]) -> dict[str, Any]:
    affinity = spec.get("affinity") or {}
    nodes = {field: value for field, value in (affinity.get("nodeAffinity") or {}).items() if field != REQUIRED}
    required = {REQUIRED: {"nodeSelectorTerms": list(terms)}} if terms else {}
    return {**spec, "affinity": {**affinity, "nodeAffinity": nodes | required}}
