"""The text of the API server → objects. Pure."""

from __future__ import annotations

import json
import re

from vgpu_kube.documents import MutableDocument
from vgpu_kubectl.transport.errors import ApiFailed

Object = MutableDocument

_VALUE = rb"(?:\[[^\[\]]*(?:\[[^\[\]]*\][^\[\]]*)*\]|\{[^{}]*(?:\{[^{}]*\}[^{}]*)*\})"
_UNREAD = re.compile(rb',"(?:managedFields|ownerReferences|consumesCounters|sharedCounters|requestPolicy|images)":' + _VALUE)


def parse_object(body: bytes) -> Object:
    """The object that the API server has answered.

    Raises:
        ApiFailed: it is none.
    """
    try:
        found = json.loads(body)
    except (ValueError, RecursionError):  # the latter if it is nested too deeply
        found = None
    if not isinstance(found, dict):
        raise ApiFailed("the response is not from a Kubernetes API server; does `kubectl get nodes` work?")
    return found


def parse_items(text: bytes) -> list[Object]:
    """The objects of a page, without the fields that no command shows. They are more than half of it, and take most of the time.

    They are cut out of the text. Should one have more brackets than is usual, the rest is no JSON, and all is parsed.
    """
    try:
        return parse_whole_items(_UNREAD.sub(b"", text))
    except ApiFailed:
        return parse_whole_items(text)


def split_items(text: bytes) -> list[str]:
    """The text of each object of a page, for who needs little of it: parsing takes several times as long.

    Raises:
        ValueError: the page has none, or is written in another way than by an API server.
    """
    head, *items = text.decode().split('{"metadata":')
    if not items or not head.endswith('"items":['):
        raise ValueError("the objects of the page do not begin with their metadata")
    return items


def parse_whole_items(text: bytes) -> list[Object]:
    """The objects of a page with all their fields."""
    items: list[Object] = parse_object(text).get("items") or []
    return items
