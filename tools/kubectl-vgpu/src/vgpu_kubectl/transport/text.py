"""Parses the JSON responses of the API server. Pure."""

from __future__ import annotations

import json
import re

from vgpu_kube.documents import MutableDocument
from vgpu_kubectl.transport.errors import ApiFailed

_VALUE = rb"(?:\[[^\[\]]*(?:\[[^\[\]]*\][^\[\]]*)*\]|\{[^{}]*(?:\{[^{}]*\}[^{}]*)*\})"
_UNREAD = re.compile(rb',"(?:managedFields|ownerReferences|consumesCounters|sharedCounters|requestPolicy|images)":' + _VALUE)


def parse_object(body: bytes) -> MutableDocument:
    """Parses a response that must be a JSON object.

    Raises:
        ApiFailed: it is none.
    """
    try:
        document = json.loads(body)
    except (ValueError, RecursionError):  # the latter if it is nested too deeply
        document = None
    if not isinstance(document, dict):
        raise ApiFailed("the response is not from a Kubernetes API server; does `kubectl get nodes` work?")
    return document


def parse_items(text: bytes) -> list[MutableDocument]:
    """Parses the objects of a page, without the fields that no command shows. Those are more than half of the text.

    They are cut from the text before parsing. If one is nested unusually deeply, the rest is invalid JSON, and the whole page is
    parsed instead. Events stay whole, because their `managedFields` have the time by the API server's clock.
    """
    try:
        return parse_whole_items(text if b'"involvedObject":' in text else _UNREAD.sub(b"", text))
    except ApiFailed:
        return parse_whole_items(text)


def split_items(text: bytes) -> list[str]:
    """Returns the text of each object of a page. This is several times faster than parsing, for callers that need few fields.

    Raises:
        ValueError: the page has none, or is written in another way than by an API server.
    """
    head, *items = text.decode().split('{"metadata":')
    if not items or not head.endswith('"items":['):
        raise ValueError("the objects of the page do not begin with their metadata")
    return items


def parse_whole_items(text: bytes) -> list[MutableDocument]:
    """Parses the objects of a page with all their fields."""
    items: list[MutableDocument] = parse_object(text).get("items") or []
    return items
