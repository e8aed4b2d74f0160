"""An in-memory API server for the webhook's tests. It takes the place of the HTTP client below the real `KubeApi`.

`vgpu_testkit.api.store` has the rules of storage. This adds dry runs, permissions and faults, and does not validate objects. Use
it with the `virtual_time` fixture.
"""

import asyncio
import json
import time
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
from vgpu_testkit.api.store import StatusError, Store, Target, bookmark, parse_target

Object = dict[str, Any]

_RESOURCES = {
    "/api/v1": (
        "events",
        "limitranges",
        "namespaces",
        "nodes",
        "persistentvolumeclaims",
        "persistentvolumes",
        "pods",
        "replicationcontrollers",
        "resourcequotas",
        "secrets",
    ),
    "/apis/admissionregistration.k8s.io/v1": ("mutatingwebhookconfigurations", "validatingwebhookconfigurations"),
    "/apis/apps/v1": ("daemonsets", "replicasets", "statefulsets"),
    "/apis/batch/v1": ("jobs",),
    "/apis/coordination.k8s.io/v1": ("leases",),
    "/apis/node.k8s.io/v1": ("runtimeclasses",),
    "/apis/resource.k8s.io/v1": ("deviceclasses", "resourceclaims", "resourceclaimtemplates", "resourceslices"),
    "/apis/scheduling.k8s.io/v1beta1": ("podgroups",),
    "/apis/storage.k8s.io/v1": ("csidrivers", "csinodes"),
}
_MOST_REQUESTS = 500
_VERBS = {"GET": "get", "POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}
# The webhook's roles have `resourceNames` for these. RBAC then allows a list or watch only with a selector for the name.
_BY_NAME_ONLY = ("secrets", "mutatingwebhookconfigurations", "validatingwebhookconfigurations")


class ApiServer:
    """A stand-in API server for the webhook.

    `failures` has the status with which requests such as "list pods" fail, until the test removes it.

    A 429 asks the client to wait for `retry_after_s`. More than `most_requests` fail the test.
    """

    def __init__(self) -> None:
        self.requests: list[str] = []
        self.failures: dict[str, int] = {}
        self.retry_after_s = 1
        self.most_requests = _MOST_REQUESTS
        self.version: str | None = "v1.37.2"  # None: reading it is forbidden
        self.has_karpenter = False
        self._store = Store(self._notify)
        self._are_watches_delayed = False
        self._breaks = 0
        # A change wakes only the watches of its resource. Waking all would be much of a long test's time.
        self._wakeups = defaultdict[str, _Wakeup](_Wakeup)
        self.set_clock(datetime.now(UTC))

    def set_clock(self, now: datetime) -> None:
        """Sets the time in the responses' Date header. It advances with the virtual clock."""
        self._clock_origin = now - timedelta(seconds=time.monotonic())

    def now(self) -> datetime:
        return self._clock_origin + timedelta(seconds=time.monotonic())

    def versions(self, resource: str) -> list[Object]:
        """Every version that was stored, the oldest first."""
        return [after for kind, _, after in self._store.history if kind == resource and after]

    def client(self) -> KubeApi:
        async def connect() -> ApiServer:
            return self

        return KubeApi(connect)

    def get(self, resource: str, name: str, namespace: str = "") -> Object:
        return deepcopy(self._store.stored[resource][namespace, name])

    def names(self, resource: str) -> list[str]:
        return sorted(name for _, name in self._store.stored[resource])

    def put(self, resource: str, document: Object) -> Object:
        """Creates or replaces an object as another client would, and returns it as stored."""
        return self._store.put(resource, document)

    def delete(self, resource: str, name: str, namespace: str = "") -> None:
        self._store.remove(resource, namespace, name)

    def compact(self) -> None:
        """Discards the history. Watches that have not seen all of it fail with 410."""
        self._store.compact()

    @contextmanager
    def watches_delayed(self) -> Iterator[None]:
        """Watches deliver no events within the context."""
        self._wake_all()
        self._are_watches_delayed = True
        try:
            yield
        finally:
            self._are_watches_delayed = False
            self._wake_all()

    def break_watches(self) -> None:
        """The open watches deliver nothing any more, like connections to a host that has died. New ones work."""
        self._wake_all()
        self._breaks += 1

    async def call_api(
        self, path: str, method: str, *, query_params: Iterable[tuple[str, str]], body: Any, **_: object
    ) -> _Response:
        """The method of kubernetes-asyncio's ApiClient that `KubeApi` calls."""
        await asyncio.sleep(0)
        try:
            response = self._respond(path, method, query_params, body)
        except StatusError as rejected:
            response = _Response(rejected.code, rejected.status)
        response.headers = {**response.headers, "Date": format_datetime(self.now(), usegmt=True)}
        return response

    def _respond(self, path: str, method: str, query_params: Iterable[tuple[str, str]], body: Any) -> _Response:
        if path == "/version":
            return _Response(200, {"gitVersion": self.version}) if self.version else _failure(403, "/version is forbidden")
        if path == "/apis/karpenter.sh/v1" and self.has_karpenter:
            return _Response(200, {"kind": "APIResourceList", "groupVersion": "karpenter.sh/v1"})
        target = parse_target(path, dict(query_params))
        if target.resource not in _RESOURCES.get("/".join(path.split("/")[: 4 if target.group else 3]), ()):
            return _failure(404, "the server could not find the requested resource")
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
        if verb == "create":
            return _Response(201, self._write(target, self._store.admit_create(target, body)))
        return _Response(200, self._access(verb, target, body))

    def _access(self, verb: str, target: Target, body: Object) -> Object:
        if verb == "delete":
            return self._store.delete(target, body)
        stored = self._store.get(target)
        if verb == "patch":
            patched = patch_status(stored, body["status"], manager=target.query["fieldManager"]) if "status" in body else stored
            if annotations := body["metadata"].get("annotations"):
                merged = patched["metadata"].get("annotations", {}) | annotations
                patched = {**patched, "metadata": {**patched["metadata"], "annotations": merged}}
            body = {**patched, "metadata": {**patched["metadata"], "resourceVersion": body["metadata"].get("resourceVersion")}}
        return stored if verb == "get" else self._write(target, self._store.admit_update(target, body))

    def _write(self, target: Target, body: Object) -> Object:
        return body if target.query.get("dryRun") == "All" else self.put(target.resource, body)

    def _read_collection(self, verb: str, target: Target) -> _Response:
        if target.resource in _BY_NAME_ONLY and not target.query.get("fieldSelector", "").startswith("metadata.name="):
            return _failure(403, f"{target.resource} is forbidden")
        return _Response(200, self._watch(target) if verb == "watch" else self._store.page(target))

    async def _watch(self, target: Target) -> AsyncIterator[bytes]:
        loop, seen = asyncio.get_running_loop(), int(target.query["resourceVersion"])
        end_s, breaks = loop.time() + int(target.query["timeoutSeconds"]), self._breaks
        while True:
            is_silent = self._are_watches_delayed or breaks != self._breaks
            if is_silent or seen == self._store.version:
                wakeup = self._wakeups[target.resource]
                is_woken = await is_set_within(wakeup.event, end_s - loop.time())
                if not is_silent:
                    seen = wakeup.unchanged_until if is_woken else self._store.version
                if is_woken:
                    continue
                break
            if expiry := self._store.expiry(seen):
                yield _line(expiry)
                return
            seen += 1
            if event := self._store.event(target, seen):
                yield _line(event)
        if event := bookmark(target, seen):
            yield _line(event)

    def _notify(self) -> None:
        if wakeup := self._wakeups.pop(self._store.history[-1][0], None):
            wakeup.wake(self._store.version - 1)

    def _wake_all(self) -> None:
        while self._wakeups:
            self._wakeups.popitem()[1].wake(self._store.version)


@dataclass(slots=True)
class _Wakeup:
    """Wakes the idle watches of a resource, and tells them up to which version they have missed nothing."""

    event: asyncio.Event = field(default_factory=asyncio.Event)
    unchanged_until: int = 0

    def wake(self, unchanged_until: int) -> None:
        self.unchanged_until = unchanged_until
        self.event.set()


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
    owned = {entry["manager"]: entry["fieldsV1"]["f:status"] for entry in stored["metadata"].get("managedFields", ())}
    owned = {name: {key: {} for key in fields if key not in changed} for name, fields in owned.items()}
    owned[manager] = owned.get(manager, {}) | {key: {} for key, value in changed.items() if value is not None}
    entries = [{"manager": name, "subresource": "status", "fieldsV1": {"f:status": fields}} for name, fields in owned.items()]
    merged = {name: value for name, value in (status | changes).items() if value is not None}
    return {**stored, "metadata": {**stored["metadata"], "managedFields": entries}, "status": merged}


def _failure(code: int, message: str) -> _Response:
    return _Response(code, {"kind": "Status", "code": code, "message": message})


async def _once(document: Object) -> AsyncIterator[bytes]:
    yield _line(document)


def _line(document: Object) -> bytes:
    return json.dumps(document).encode() + b"\n"
