"""The storage rules that all fake API servers share: versions, conflicts, selectors, pages, watch events and expiry. No I/O.

Each server adds its transport, validation and permissions. The fake kubectl runs without site-packages, so this module imports
only the standard library.

Source: k8s.io/apiserver, pkg/registry/generic/registry/store.go and pkg/storage/cacher.
"""

import base64
import json
import random
import re
import uuid
from collections import defaultdict
from collections.abc import Callable, Mapping
from copy import deepcopy
from typing import Any, NamedTuple

from vgpu_testkit.api.selection import InvalidSelector, parse_selectors

Object = dict[str, Any]

_FIRST_VERSION = 100
_PATH = re.compile(r"/(?:api|apis/([^/]+))/[^/]+(?:/namespaces/([^/]+)(?=/(?!status$)))?/([a-z]+)(?:/([^/]+)(?:/.+)?)?")
_NAME = re.compile(r"[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?")
_SUFFIX_CHARACTERS, _MAX_PREFIX = "bcdfghjklmnpqrstvwxz2456789", 58  # as in names.SimpleNameGenerator


class StatusError(Exception):
    """Raised for a request that an API server rejects. Has its Status object."""

    def __init__(self, code: int, reason: str, message: str, **metadata: str) -> None:
        super().__init__(message)
        self.code = code
        self.status = {"kind": "Status", "code": code, "reason": reason, "message": message, "metadata": metadata}


class Target(NamedTuple):
    """What a request addresses. `name` is empty for a collection, and `selects` applies its namespace and selectors."""

    group: str
    resource: str
    namespace: str
    name: str
    query: Mapping[str, str]
    selects: Callable[[Object], bool]

    def describe(self, name: str) -> str:
        return f'{".".join(filter(None, (self.resource, self.group)))} "{name}"'


def parse_target(path: str, query: Mapping[str, str]) -> Target:
    """Raises `StatusError` for a path that names no resource, and for a selector that the resource does not support."""
    if not (found := _PATH.fullmatch(path)):
        raise StatusError(404, "NotFound", "the server could not find the requested resource")
    group, namespace, resource, name = (part or "" for part in found.groups())
    try:
        return Target(group, resource, namespace, name, query, parse_selectors(resource, namespace, query))
    except InvalidSelector as exc:
        raise StatusError(400, "BadRequest", str(exc)) from exc


class Store:
    """Objects by resource, and the history of their changes. `on_change` is called after each change."""

    def __init__(self, on_change: Callable[[], None] = lambda: None) -> None:
        self.stored: defaultdict[str, dict[tuple[str, str], Object]] = defaultdict(dict)  # by namespace and name
        self.history: list[tuple[str, Object | None, Object | None]] = []  # the resource, and the object before and after
        self._oldest_version = _FIRST_VERSION
        self._on_change = on_change

    @property
    def version(self) -> int:
        return _FIRST_VERSION + len(self.history)

    def objects(self, resource: str) -> list[Object]:
        """Returns the objects in the order of a list."""
        return [document for _, document in sorted(self.stored[resource].items())]

    def find(self, resource: str, namespace: str, name: str) -> Object | None:
        return self.stored[resource].get((namespace, name))

    def put(self, resource: str, document: Object) -> Object:
        """Creates or replaces an object without any check, and returns it as stored. An unchanged object keeps its version."""
        new = deepcopy(document)
        metadata = new["metadata"]
        key = metadata.get("namespace", ""), metadata["name"]
        old = self.find(resource, *key)
        metadata.setdefault("uid", old["metadata"]["uid"] if old else str(uuid.uuid4()))
        if new != old:
            metadata["resourceVersion"] = str(self.version + 1)
            self.stored[resource][key] = new
            self.record(resource, old, new)
        return deepcopy(new)

    def remove(self, resource: str, namespace: str, name: str) -> None:
        self.record(resource, self.stored[resource].pop((namespace, name)), None)

    def record(self, resource: str, before: Object | None, after: Object | None) -> None:
        """Gives a change the next version, and shows it to watches."""
        self.history.append((resource, before, after))
        self._on_change()

    def compact(self) -> None:
        """Expires all versions before the current one."""
        self._oldest_version = self.version

    def get(self, target: Target) -> Object:
        if (found := self.find(target.resource, target.namespace, target.name)) is None:
            raise StatusError(404, "NotFound", f"{target.describe(target.name)} not found")
        return found

    def admit_create(self, target: Target, body: Object) -> Object:
        """Returns the object to store, with its namespace and its generated name."""
        metadata = _metadata_for(target, body)
        if not metadata.get("name") and metadata.get("generateName"):
            metadata["name"] = metadata["generateName"][:_MAX_PREFIX] + "".join(random.choices(_SUFFIX_CHARACTERS, k=5))
        if not _NAME.fullmatch(name := metadata.get("name", "")):
            raise StatusError(422, "Invalid", f"metadata.name: Invalid value: {name}")
        if self.find(target.resource, target.namespace, name):
            raise StatusError(409, "AlreadyExists", f"{target.describe(name)} already exists")
        if metadata.get("resourceVersion"):
            raise StatusError(400, "BadRequest", "resourceVersion should not be set on objects to be created")
        return {**body, "metadata": metadata}

    def admit_update(self, target: Target, body: Object) -> Object:
        """Returns the object to store. It must have the current version, because our clients must never overwrite blindly."""
        current, metadata = self.get(target)["metadata"], _metadata_for(target, body)
        if metadata.get("name") != target.name:
            raise StatusError(400, "BadRequest", "the name of the object does not match the name on the URL")
        _check_precondition("uid", metadata, current)
        if metadata.get("resourceVersion") != current["resourceVersion"]:
            message = "the object has been modified; please apply your changes to the latest version and try again"
            raise StatusError(409, "Conflict", message)
        return {**body, "metadata": metadata}

    def delete(self, target: Target, options: Object | None) -> Object:
        """Deletes an object if it meets the preconditions, and returns it."""
        found = self.get(target)
        for field in ("uid", "resourceVersion"):
            _check_precondition(field, (options or {}).get("preconditions") or {}, found["metadata"])
        self.remove(target.resource, target.namespace, target.name)
        return found

    def page(self, target: Target, *, has_expired: bool = False) -> Object:
        """Returns a page of a list. With `has_expired`, a continue token is valid only if it came with the error 410."""
        query = target.query
        start, is_renewed = json.loads(base64.b64decode(query["continue"])) if query.get("continue") else (0, True)
        if has_expired and not is_renewed:
            renewed = _encode_token(start, is_renewed=True)
            raise StatusError(410, "Expired", "The provided continue parameter is too old", **{"continue": renewed})
        selected = list(filter(target.selects, self.objects(target.resource)))
        end = start + (int(query.get("limit", 0)) or len(selected))
        metadata: Object = {"resourceVersion": str(self.version)}
        if end < len(selected):
            metadata["continue"] = _encode_token(end, is_renewed=False)
            if not query.get("fieldSelector") and not query.get("labelSelector"):
                metadata["remainingItemCount"] = len(selected) - end
        items = [{key: part for key, part in item.items() if key not in ("kind", "apiVersion")} for item in selected[start:end]]
        return {"kind": "List", "apiVersion": "v1", "metadata": metadata, "items": items}

    def expiry(self, version: int) -> Object | None:
        """Returns the last event of a watch that is at an expired version. The response's status is still 200."""
        if version >= self._oldest_version:
            return None
        message = f"too old resource version: {version} ({self._oldest_version})"
        return {"type": "ERROR", "object": StatusError(410, "Expired", message).status}

    def event(self, target: Target, version: int) -> Object | None:
        """Returns the event of the change that got this version, unless the watch does not select it.

        An object that starts to match is added. One that stops matching is deleted, in the last state that matched.
        """
        resource, *states = self.history[version - _FIRST_VERSION - 1]
        before, after = (state if state and resource == target.resource and target.selects(state) else None for state in states)
        if not (shown := after or before):
            return None
        kind = "MODIFIED" if before and after else "ADDED" if after else "DELETED"
        return {"type": kind, "object": {**shown, "metadata": {**shown["metadata"], "resourceVersion": str(version)}}}


def bookmark(target: Target, version: int) -> Object | None:
    """Returns a bookmark event if the watch has requested them."""
    if target.query.get("allowWatchBookmarks") != "true":
        return None
    return {"type": "BOOKMARK", "object": {"metadata": {"resourceVersion": str(version)}}}


def _metadata_for(target: Target, body: Object) -> Object:
    if not target.namespace:
        return dict(body["metadata"])
    if (body["metadata"].get("namespace") or target.namespace) != target.namespace:
        raise StatusError(
            400, "BadRequest", "the namespace of the provided object does not match the namespace sent on the request"
        )
    return {**body["metadata"], "namespace": target.namespace}


def _check_precondition(field: str, wanted: Object, current: Object) -> None:
    if wanted.get(field) not in (None, current[field]):
        message = f"Precondition failed: {field} in precondition: {wanted[field]}, in object: {current[field]}"
        raise StatusError(409, "Conflict", message)


def _encode_token(start: int, *, is_renewed: bool) -> str:
    return base64.b64encode(json.dumps([start, is_renewed]).encode()).decode()
