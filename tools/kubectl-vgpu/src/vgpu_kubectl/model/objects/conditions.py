"""The conditions in the status of a pod or node. Pure."""

from vgpu_kube import fields
from vgpu_kube.documents import Document


def find_condition(document: Document, name: str) -> Document:
    """Returns the condition of this type, or an empty object."""
    return next(
        (condition for condition in fields.sequence(document, "status", "conditions") if condition.get("type") == name), {}
    )


def is_true(document: Document, name: str) -> bool:
    return find_condition(document, name).get("status") == "True"


def changed_at(document: Document, name: str) -> str:
    """Returns the time of the condition's last transition in RFC 3339. Empty if it is unknown."""
    return find_condition(document, name).get("lastTransitionTime") or ""
