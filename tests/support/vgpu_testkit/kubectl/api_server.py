"""A stand-in for an API server as `kubectl vgpu` reads it. `vgpu_testkit.api.store` has its pages, selectors and watches.

A document says what it has: "objects" by resource, "answers" by path for anything else, and "hidden", the resources that the user
sees only in the namespace "default". A resource without a list is forbidden. With "expires", a list has changed when its second
page is asked for. With "busy", so many requests are rejected first. An answer with "gzip" has this body in base64. It is sent as
compressed, whatever it is. "unwatchable" has the resources that the user may list but not watch.
"""

import base64
import gzip
import json
from collections.abc import Iterator
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from socketserver import BaseServer
from threading import Condition
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from vgpu_testkit.api.store import StatusError as StatusError
from vgpu_testkit.api.store import Store, Target, bookmark, parse_target

Object = dict[str, Any]

_VERSIONS = {"resource.k8s.io": "v1"}
_GZIP_FROM = 128 * 1024


class _ListStore(Store):
    """A store of the document's own lists, which tests also change in place. Their objects need no version or UID."""

    def __init__(self, known: Object) -> None:
        super().__init__()
        self._known = known

    def objects(self, resource: str) -> list[Object]:
        found: list[Object] = self._known["objects"][resource]
        return found

    def find(self, resource: str, namespace: str, name: str) -> Object | None:
        named = (document for document in self.objects(resource) if document["metadata"]["name"] == name)
        return next((document for document in named if namespace in ("", document["metadata"].get("namespace"))), None)


class ApiServer:
    """What the server of one document answers."""

    def __init__(self, known: Object) -> None:
        self._known = known
        self._rejections = known.get("busy", 0)
        self._changed = Condition()
        self._store = _ListStore(known)
        self._drops = 0

    def change(self, resource: str, before: Object | None, after: Object | None) -> None:
        """Creates, replaces or deletes an object."""
        with self._changed:
            kept = [document for document in self.objects(resource) if document is not before]
            self._known["objects"][resource] = [*kept, after] if after else kept
            self._store.record(resource, before, after)
            self._changed.notify_all()

    def drop_watches(self, *changes: tuple[str, Object | None, Object | None], compacts: bool = False) -> None:
        """Cuts off each watch in the middle of a line. The changes happen before a client can reconnect."""
        with self._changed:
            self._drops += 1
            for change in changes:
                self.change(*change)
            if compacts:
                self._store.compact()
            self._changed.notify_all()

    def watch(self, path: str) -> Iterator[bytes]:
        """Returns the lines of a watch."""
        target = _target_of(path)
        if (resource := target.resource) in self._known.get("unwatchable", ()) or not self._may_see(resource, target.namespace):
            raise StatusError(403, "Forbidden", f'{resource} is forbidden: User "jane" cannot watch resource "{resource}"')
        return self._events(target, self._drops)

    def _events(self, target: Target, drops: int) -> Iterator[bytes]:
        version = int(target.query["resourceVersion"])
        if expiry := self._store.expiry(version):
            yield _encode(expiry) + b"\n"
            return
        while True:
            with self._changed:
                self._changed.wait_for(lambda seen=version: seen < self._store.version or drops != self._drops)
                if drops != self._drops:
                    break
            version += 1
            if event := self._store.event(target, version) or bookmark(target, version):
                yield _encode({**event, "object": {"kind": "Any", "apiVersion": "v1", **event["object"]}}) + b"\n"
        yield b'{"type":"ADD'

    def objects(self, resource: str) -> list[Object]:
        """All objects of a resource, as they are."""
        return self._store.objects(resource)

    def answer(self, path: str) -> tuple[int, bytes]:
        """The status and the body for a GET."""
        url = urlsplit(path)
        found = self._known.get("answers", {}).get(url.path)
        try:
            if self._rejections:
                self._rejections -= 1
                raise StatusError(429, "TooManyRequests", "the server has received too many requests; please try again later")
            if found is not None and self._lacks_key(url.path, url.query):
                return 403, b"403: Forbidden: send the UID of this pod as ?key="
            return self._given(found, url.path) if found is not None else (200, _encode(self._read(path)))
        except StatusError as rejected:
            return rejected.code, _encode(rejected.status)

    def compressed(self, path: str) -> tuple[int, bytes, bool]:
        """The same for a client that takes gzip, and whether the body is called compressed: long ones are."""
        found = self._known.get("answers", {}).get(urlsplit(path).path)
        if isinstance(found, dict) and "gzip" in found:
            return 200, base64.b64decode(found["gzip"]), True
        code, body = self.answer(path)
        is_long = len(body) > _GZIP_FROM
        return code, gzip.compress(body, compresslevel=1) if is_long else body, is_long

    def _lacks_key(self, path: str, query: str) -> bool:
        """Whether a request through the pod proxy lacks the UID of that pod, which dra-plugin and the monitor require."""
        pods = (pod["metadata"] for pod in self._known["objects"].get("pods") or ()) if "/proxy/" in path else ()
        keys = [f"key={pod['uid']}" for pod in pods if "uid" in pod and f"/pods/{pod['name']}:" in path]
        return bool(keys) and query not in keys

    def _given(self, found: Any, path: str) -> tuple[int, bytes]:
        """An answer that the document has. With "text" it is that of a program behind the pod proxy."""
        if "/proxy/" in path and not self._may_see("pods", "vgpu-manager"):
            raise StatusError(403, "Forbidden", 'pods "x" is forbidden: User "jane" cannot get resource "pods/proxy"')
        if isinstance(found, dict) and found.get("kind") == "Status":
            raise StatusError(found["code"], found["reason"], found["message"])
        if isinstance(found, dict) and "text" in found:
            return found["status"], found["text"].encode()
        return 200, _encode(found)

    def _read(self, path: str) -> Object:
        parts = urlsplit(path).path.strip("/").split("/")
        if parts[0] not in ("api", "apis"):
            raise StatusError(404, "NotFound", "the server could not find the requested resource")
        group, parts = ("", parts[1:]) if parts[0] == "api" else (parts[1], parts[2:])
        if not parts:
            return {"kind": "APIGroup", "preferredVersion": {"version": _VERSIONS[group]}}
        if parts[0] != _VERSIONS.get(group, "v1"):
            raise StatusError(404, "NotFound", "the server could not find the requested resource")
        target = _target_of(path)
        if not self._may_see(resource := target.resource, target.namespace):
            where = f'in the namespace "{target.namespace}"' if target.namespace else "at the cluster scope"
            raise StatusError(403, "Forbidden", f'{resource} is forbidden: User "jane" cannot list resource "{resource}" {where}')
        return self._store.get(target) if target.name else self._store.page(target, has_expired=bool(self._known.get("expires")))

    def _may_see(self, resource: str, namespace: str) -> bool:
        is_hidden = resource in self._known.get("hidden", ()) and namespace != "default"
        return self._known["objects"].get(resource) is not None and not is_hidden


class ApiHandler(BaseHTTPRequestHandler):
    """Answers over HTTP, to requests for one host only if `host` names one."""

    def __init__(self, request: Any, address: Any, server: BaseServer, *, api: ApiServer, host: str = "") -> None:
        self.api = api
        self._host = host
        super().__init__(request, address, server)

    def do_GET(self) -> None:
        if self._host and self.headers["Host"] != self._host:
            code, body, is_compressed = 403, b"Forbidden", False
        elif "watch=true" in self.path:
            try:
                self._stream(self.api.watch(self.path))
                return
            except StatusError as rejected:
                code, body, is_compressed = rejected.code, _encode(rejected.status), False
        elif "gzip" in self.headers.get("Accept-Encoding", ""):
            code, body, is_compressed = self.api.compressed(self.path)
        else:
            code, body, is_compressed = *self.api.answer(self.path), False
        self.send_response(code)
        if code == 429:
            self.send_header("Retry-After", "1")
        if is_compressed:
            self.send_header("Content-Encoding", "gzip")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def _stream(self, lines: Iterator[bytes]) -> None:
        self.send_response(200)
        self.end_headers()
        with suppress(ConnectionError):
            for line in lines:
                self.wfile.write(line)

    def log_message(self, format: str, *args: object) -> None:
        """Says nothing."""


def _target_of(path: str) -> Target:
    url = urlsplit(path)
    return parse_target(url.path, dict(parse_qsl(url.query)))


def _encode(answer: Any) -> bytes:
    return answer.encode() if isinstance(answer, str) else json.dumps(answer, separators=(",", ":")).encode()
