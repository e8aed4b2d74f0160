"""Field and label selectors of the fake API servers.

Source: apimachinery, pkg/labels/selector.go; kubernetes.io, "Field Selectors", for the fields that each resource supports.
"""

import re
from collections.abc import Callable, Mapping
from typing import Any

Matcher = Callable[[dict[str, Any]], bool]

_FIELDS = {
    "events": (
        *(f"involvedObject.{field}" for field in ("apiVersion", "kind", "name", "namespace", "uid")),
        *("reason", "reportingComponent", "type"),
    ),
    "namespaces": ("status.phase",),
    "pods": ("spec.nodeName", "spec.schedulerName", "spec.serviceAccountName", "status.nominatedNodeName", "status.phase"),
    "resourceslices": ("spec.driver", "spec.nodeName"),
    "secrets": ("type",),
}
_FIELD_TERM = re.compile(r"([^!=]+)(!=|==?)(.*)")
_LABEL_TERM = re.compile(r" *(!?)([\w./-]+) *(?:(!=|==?) *([\w.-]*)| (in|notin) *\(([\w., -]*)\))? *")


class InvalidSelector(Exception):
    """Raised for a selector that an API server answers with 400."""


def parse_selectors(resource: str, namespace: str, query: Mapping[str, str]) -> Matcher:
    """Returns a test for the objects that a request selects. An empty `namespace` selects all."""
    fields = [*query.get("fieldSelector", "").split(","), namespace and f"metadata.namespace={namespace}"]
    labels = re.split(r",(?![^(]*\))", query.get("labelSelector", ""))
    matchers = [*(_parse_field(resource, term) for term in fields if term), *(_parse_label(term) for term in labels if term)]
    return lambda document: all(matches(document) for matches in matchers)


def _parse_field(resource: str, term: str) -> Matcher:
    if not (found := _FIELD_TERM.fullmatch(term)):
        raise InvalidSelector(f"invalid selector: can't understand '{term}'")
    path, operator, value = found.groups()
    if path not in ("metadata.name", "metadata.namespace", *_FIELDS.get(resource, ())):
        raise InvalidSelector(f'field label not supported: "{path}"')

    def matches(document: Any) -> bool:
        for name in path.split("."):
            document = (document or {}).get(name)
        return (str(document or "") == value) != (operator == "!=")

    return matches


def _parse_label(term: str) -> Matcher:
    if not (found := _LABEL_TERM.fullmatch(term)) or (found[1] and (found[3] or found[5])):
        raise InvalidSelector(f"unable to parse requirement: '{term}'")
    negation, key, operator, value, set_operator, members = found.groups()
    values = [value] if operator else [member.strip() for member in members.split(",")] if set_operator else None
    is_negated = bool(negation) or operator == "!=" or set_operator == "notin"

    def matches(document: dict[str, Any]) -> bool:
        labels = document["metadata"].get("labels") or {}
        return (key in labels and (values is None or labels[key] in values)) != is_negated

    return matches
