"""An in-memory API server for the webhook's tests. It takes the place of the HTTP client below the real `KubeApi`.

It has resource versions, conflicts, dry runs, selectors, pagination, and watches with bookmarks and expiry. It does not validate
objects. Use it with the `virtual_time` fixture.
"""

from __future__ import annotations

import asyncio
import json
import re
import time
import uuid
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from contextlib import contextmanager
from copy import deepcopy
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from typing import Any, Self

from vgpu_daemon.waiting import is_set_within
from vgpu_kube.connection import KubeApi

Object = dict[str, Any]

_RESOURCES = {
    "/api/v1": ("limitranges", "namespaces", "nodes", "pods", "resourcequotas", "secrets"),
    "/apis/admissionregistration.k8s.io/v1": ("mutatingwebhookconfigurations", "validatingwebhookconfigurations"),
    "/apis/coordination.k8s.io/v1": ("leases",),
    "/apis/node.k8s.io/v1": ("runtimeclasses",),
    "/apis/resource.k8s.io/v1": ("deviceclasses", "resourceclaims", "resourceclaimtemplates", "resourceslices"),
}
_PATH = re.compile(r"(/api/v1|/apis/[^/]+/v1)(?:/namespaces/([^/]+))?/([a-z]+)(?:/([^/]+)(?:/status)?)?")
_MOST_REQUESTS = 500
_VERBS = {"GET": "get", "POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}
# The webhook's roles have `resourceNames` for these. RBAC then allows a list or watch only with a selector for the name.
_BY_NAME_ONLY = ("secrets", "mutatingwebhookconfigurations", "validatingwebhookconfigurations")


class ApiServer:
    """`failures` has the status with which requests such as "list pods" fail, until the test removes it.

    A 429 asks the client to wait for `retry_after_s`. More than `most_requests` fail the test.
    """

    def __init__(self) -> None:
        self.requests: list[str] = []
        self.failures: dict[str, int] = {}
        self.retry_after_s = 1
        self.most_requests = _MOST_REQUESTS
        self.version: str | None = "v1.37.2"  # None: reading it is forbidden
        self._objects: defaultdict[str, dict[tuple[str, str], Object]] = defaultdict(dict)
        self._history: list[tuple[str, Object | None, Object]] = []  # the resource version is the length
        self._oldest_version = 0
        self._are_watches_delayed = False
        self._breaks = 0
        self._changed = asyncio.Event()
        self.set_clock(datetime.now(UTC))

    def set_clock(self, now: datetime) -> None:
        """Sets the time in the responses' Date header. It advances with the virtual clock."""
        self._clock_origin = now - timedelta(seconds=time.monotonic())

    def now(self) -> datetime:
        return self._clock_origin + timedelta(seconds=time.monotonic())

    def versions(self, resource: str) -> list[Object]:
        """Every version that was stored, the oldest first."""
        return [event["object"] for kind, _, event in self._history if kind == resource and event["type"] != "DELETED"]

    def client(self) -> KubeApi:
        async def connect() -> ApiServer:
            return self

        return KubeApi(connect)

    def get(self, resource: str, name: str, namespace: str = "") -> Object:
        return deepcopy(self._objects[resource][namespace, name])

    def names(self, resource: str) -> list[str]:
        return sorted(name for _, name in self._objects[resource])

    def put(self, resource: str, document: Object) -> Object:
        """Creates or replaces an object as another client would, and returns it as stored."""
        stored = deepcopy(document)
        metadata = stored["metadata"]
        key = metadata.get("namespace", ""), metadata["name"]
        old = self._objects[resource].get(key)
        metadata.setdefault("uid", old["metadata"]["uid"] if old else str(uuid.uuid4()))
        self._objects[resource][key] = stored
        self._record(resource, "MODIFIED" if old else "ADDED", stored, before=old)
        return deepcopy(stored)

    def delete(self, resource: str, name: str, namespace: str = "") -> None:
        self._record(resource, "DELETED", deepcopy(self._objects[resource].pop((namespace, name))))

    def compact(self) -> None:
        """Discards the history. Watches that have not seen all of it fail with 410."""
        self._oldest_version = len(self._history)

    @contextmanager
    def watches_delayed(self) -> Iterator[None]:
        """Watches deliver no events within the context."""
        self._are_watches_delayed = True
        try:
            yield
        finally:
            self._are_watches_delayed = False
            self._notify()

    def break_watches(self) -> None:
        """The open watches deliver nothing any more, like connections to a host that has died. New ones work."""
        self._breaks += 1

    async def call_api(
        self, path: str, method: str, *, query_params: Iterable[tuple[str, str]], body: Any, **_: object
    ) -> _Response:
        """The method of kubernetes-asyncio's ApiClient that `KubeApi` calls."""
        await asyncio.sleep(0)
        response = self._respond(path, method, query_params, body)
        response.headers = {**response.headers, "Date": format_datetime(self.now(), usegmt=True)}
        return response

    def _respond(self, path: str, method: str, query_params: Iterable[tuple[str, str]], body: Any) -> _Response:
        if path == "/version":
            return _Response(200, {"gitVersion": self.version}) if self.version else _failure(403, "/version is forbidden")
        found = _PATH.fullmatch(path)
        if not found or found[3] not in _RESOURCES.get(found[1], ()):
            return _failure(404, "the server could not find the requested resource")
        target = _Target(namespace=found[2] or "", resource=found[3], name=found[4] or "", query=dict(query_params))
        verb = _VERBS[method]
        if verb == "get" and not target.name:
            verb = "watch" if target.query.get("watch") == "true" else "list"
        request = f"{verb} {target.resource}"
        self.requests.append(request)
        # A client in a busy loop would stop the virtual clock, and the test would hang.
        assert len(self.requests) < self.most_requests, f"the client floods the API server: {self.requests[-4:]}"
        if request in self.failures:
            failure = _failure(self.failures[request], f"cannot {request}")
            failure.headers = {"Retry-After": str(self.retry_after_s)} if failure.status == 429 else {}
            return failure
        if verb in ("list", "watch"):
            return self._read_collection(verb, target)
        return self._create(target, body) if verb == "create" else self._access(verb, target, body)

    def _create(self, target: _Target, body: Object) -> _Response:
        name = body["metadata"]["name"]
        if (target.namespace, name) in self._objects[target.resource]:
            return _failure(409, f'{target.resource} "{name}" already exists')
        return _Response(201, self._write(target, body))

    def _access(self, verb: str, target: _Target, body: Object) -> _Response:
        stored = self._objects[target.resource].get((target.namespace, target.name))
        if stored is None:
            return _failure(404, f'{_qualified(target.resource)} "{target.name}" not found')
        if verb in ("update", "patch"):
            if body["metadata"].get("resourceVersion") != stored["metadata"]["resourceVersion"]:
                return _failure(409, "the object has been modified")
            written = body if verb == "update" else patch_status(stored, body["status"], manager=target.query["fieldManager"])
            stored = self._write(target, written)
        elif verb == "delete":
            if (body or {}).get("preconditions", {}).get("uid") not in (None, stored["metadata"]["uid"]):
                return _failure(409, "Precondition failed: the UID differs")
            self.delete(target.resource, target.name, target.namespace)
        return _Response(200, stored)

    def _write(self, target: _Target, body: Object) -> Object:
        if target.namespace:
            body = {**body, "metadata": {**body["metadata"], "namespace": target.namespace}}
        return body if target.query.get("dryRun") == "All" else self.put(target.resource, body)

    def _read_collection(self, verb: str, target: _Target) -> _Response:
        if target.resource in _BY_NAME_ONLY and not target.query.get("fieldSelector", "").startswith("metadata.name="):
            return _failure(403, f"{target.resource} is forbidden")
        if verb == "watch":
            return _Response(200, self._watch(target))
        items = [one for _, one in sorted(self._objects[target.resource].items()) if target.selects(one)]
        start = int(target.query.get("continue") or 0)
        end = start + int(target.query.get("limit") or len(items))
        metadata: Object = {"resourceVersion": str(len(self._history))} | ({"continue": str(end)} if end < len(items) else {})
        if end < len(items) and not {"fieldSelector", "labelSelector"} & target.query.keys():
            metadata["remainingItemCount"] = len(items) - end
        return _Response(200, {"metadata": metadata, "items": items[start:end]})

    async def _watch(self, target: _Target) -> AsyncIterator[bytes]:
        loop, seen = asyncio.get_running_loop(), int(target.query["resourceVersion"])
        end_s, breaks = loop.time() + int(target.query["timeoutSeconds"]), self._breaks
        while True:
            if self._are_watches_delayed or breaks != self._breaks or seen == len(self._history):
                if await is_set_within(self._changed, end_s - loop.time()):
                    continue
                break
            if seen < self._oldest_version:
                yield _line({"type": "ERROR", "object": {"kind": "Status", "code": 410, "message": "too old resource version"}})
                return
            resource, before, event = self._history[seen]
            seen += 1
            if resource == target.resource and (change := target.change(before, event)):
                yield _line({**event, "type": change})
        if target.query.get("allowWatchBookmarks") == "true":
            yield _line({"type": "BOOKMARK", "object": {"metadata": {"resourceVersion": str(seen)}}})

    def _record(self, resource: str, change: str, document: Object, *, before: Object | None = None) -> None:
        document["metadata"]["resourceVersion"] = str(len(self._history) + 1)
        self._history.append((resource, before, {"type": change, "object": document}))
        self._notify()

    def _notify(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()


@dataclass(frozen=True, slots=True, kw_only=True)
class _Target:
    namespace: str
    resource: str
    name: str
    query: Mapping[str, str]

    def change(self, before: Object | None, event: Object) -> str:
        """The type of the event for this watch, or "". An object that stops matching is reported as deleted."""
        if self.selects(event["object"]):
            return str(event["type"])
        return "DELETED" if before is not None and self.selects(before) else ""

    def selects(self, document: Object) -> bool:
        """Supports field selectors such as `part.field=value` or `!=`, and one label selector that tests for existence."""
        metadata = document["metadata"]
        for part, key, negation, value in re.findall(r"(\w+)\.(\w+)(!?)=([^,]*)", self.query.get("fieldSelector", "")):
            if (document.get(part, {}).get(key, "") == value) == bool(negation):
                return False
        label = self.query.get("labelSelector")
        return self.namespace in ("", metadata.get("namespace")) and (not label or label in metadata.get("labels", {}))


@dataclass(slots=True)
class _Response:
    """The part of aiohttp's ClientResponse that `KubeApi` uses."""

    status: int
    body: Object | AsyncIterator[bytes]
    headers: Mapping[str, str] = field(default_factory=dict)

    @property
    def content(self) -> Self:
        return self

    def iter_any(self) -> AsyncIterator[bytes]:
        return _once(self.body) if isinstance(self.body, dict) else self.body

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None: ...


def patch_status(stored: Object, changes: Object, *, manager: str) -> Object:
    """A merge patch of top-level status fields. The manager becomes the owner only of those whose value it changes."""
    status = stored.get("status", {})
    changed = {f"f:{name}": value for name, value in changes.items() if status.get(name) != value}
    owned = {one["manager"]: one["fieldsV1"]["f:status"] for one in stored["metadata"].get("managedFields", ())}
    owned = {name: {key: {} for key in fields if key not in changed} for name, fields in owned.items()}
    owned[manager] = owned.get(manager, {}) | {key: {} for key, value in changed.items() if value is not None}
    entries = [{"manager": name, "subresource": "status", "fieldsV1": {"f:status": fields}} for name, fields in owned.items()]
    merged = {name: value for name, value in (status | changes).items() if value is not None}
    return {**stored, "metadata": {**stored["metadata"], "managedFields": entries}, "status": merged}


def _qualified(resource: str) -> str:
    """The resource with its API group, as in a NotFound message. Source: apimachinery pkg/api/errors/errors.go"""
    root = next(root for root, resources in _RESOURCES.items() if resource in resources)
    return resource if root == "/api/v1" else f"{resource}.{root.split('/')[2]}"


def _failure(code: int, message: str) -> _Response:
    return _Response(code, {"kind": "Status", "code": code, "message": message})


async def _once(document: Object) -> AsyncIterator[bytes]:
    yield _line(document)


def _line(document: Object) -> bytes:
    return json.dumps(document).encode() + b"\n"
