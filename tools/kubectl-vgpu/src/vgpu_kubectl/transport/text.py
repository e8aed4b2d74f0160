"""Parses the JSON responses of the API server. Pure."""

import json
import re
from collections.abc import Iterator

from vgpu_kube.documents import MutableDocument
from vgpu_kubectl.markup import markup
from vgpu_kubectl.transport.errors import ApiFailed

_BEFORE_ITEMS = re.compile(r'\{[^\[]*"items":(?=\[\{)')
_BEFORE_ITEM = re.compile(r"\s*[\[,]\s*(?=\{)")
_UNREAD = (("metadata", "managedFields"), ("metadata", "ownerReferences"), ("spec", "sharedCounters"), ("status", "images"))
_NOT_KUBERNETES = markup("the response is not from a Kubernetes API server; does `kubectl get nodes` work?")
_DECODER = json.JSONDecoder()


def parse_object(body: bytes) -> MutableDocument:
    """Parses a response that must be a JSON object.

    Raises:
        ApiFailed: it is none.
    """
    try:
        document = json.loads(body)
    except ValueError, RecursionError:  # the latter if it is nested too deeply
        document = None
    if not isinstance(document, dict):
        raise ApiFailed(_NOT_KUBERNETES)
    return document


def parse_items(text: bytes) -> list[MutableDocument]:
    """Parses the objects of a page, without the fields that no command shows. Those are more than half of the text.

    Events stay whole, because their `managedFields` have the time by the API server's clock.
    """
    items = []
    for item in iterate_items(text):
        if "involvedObject" not in item:
            _remove_unread(item)
        items.append(item)
    return items


def iterate_items(text: bytes) -> Iterator[MutableDocument]:
    """Yields the objects of a page with all their fields. It parses one at a time, which saves memory and time.

    Raises:
        ApiFailed: the page is invalid.
    """
    page = text.decode(errors="replace")
    if not (head := _BEFORE_ITEMS.match(page)):  # it is empty, or not as compact as an API server writes it
        yield from parse_whole_items(text)
        return
    position = head.end()
    while separator := _BEFORE_ITEM.match(page, position):
        try:
            item, position = _DECODER.raw_decode(page, separator.end())
        except (ValueError, RecursionError) as exc:
            raise ApiFailed(_NOT_KUBERNETES) from exc
        yield item
    if not page[position:].lstrip().startswith("]"):
        raise ApiFailed(_NOT_KUBERNETES)


def parse_whole_items(text: bytes) -> list[MutableDocument]:
    """Parses the objects of a page with all their fields."""
    items: list[MutableDocument] = parse_object(text).get("items") or []
    return items


def _remove_unread(item: MutableDocument) -> None:
    for section, name in _UNREAD:
        (item.get(section) or {}).pop(name, None)
    devices = (item.get("spec") or {}).get("devices")
    if not isinstance(devices, list):  # only a ResourceSlice has a list there
        return
    for device in devices:
        device.pop("consumesCounters", None)
        for capacity in (device.get("capacity") or {}).values():
            capacity.pop("requestPolicy", None)
