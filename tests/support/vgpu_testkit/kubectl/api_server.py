"""A stand-in for an API server as `kubectl vgpu` reads it. It is as strict as the real one with pages, selectors and rights.

A document says what it has: "objects" by resource, "answers" by path for anything else, and "hidden", the resources that the user
sees only in the namespace "default". A resource without a list is forbidden. With "expires", a list has changed when its second
page is asked for. With "busy", so many requests are refused first. An answer with "gzip" has this body in base64. It is sent as
compressed, whatever it is. "unwatchable" has the resources that the user may list but not watch.
"""

from __future__ import annotations

import base64
import gzip
import json
from collections.abc import Iterator
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from socketserver import BaseServer
from threading import Condition
from typing import Any
from urllib.parse import SplitResult, parse_qs, urlsplit

Object = dict[str, Any]

_VERSIONS = {"resource.k8s.io": "v1"}
_SELECTABLE = {
    "pods": ("spec.nodeName", "spec.schedulerName", "status.phase"),
    "events": ("involvedObject.name", "involvedObject.kind", "reason", "type", "reportingComponent"),
    "resourceslices": ("spec.nodeName", "spec.driver"),
}
_GZIP_FROM = 128 * 1024
_FIRST_VERSION = 100
_ALL = 1 << 62


class Refused(Exception):
    """Raised for a request that an API server refuses. Has its Status object."""

    def __init__(self, code: int, reason: str, message: str, **metadata: str) -> None:
        super().__init__(message)
        self.code = code
        self.status = {"kind": "Status", "code": code, "reason": reason, "message": message, "metadata": metadata}


class ApiServer:
    """What the server of one document answers."""

    def __init__(self, known: Object) -> None:
        self._known = known
        self._refusals = known.get("busy", 0)
        self._changed = Condition()
        self._history: list[tuple[str, Object | None, Object | None]] = []  # the resource, and the object before and after
        self._oldest = _FIRST_VERSION
        self._drops = 0

    def change(self, resource: str, before: Object | None, after: Object | None) -> None:
        """Creates, replaces or deletes an object."""
        with self._changed:
            kept = [one for one in self.objects(resource) if one is not before]
            self._known["objects"][resource] = [*kept, after] if after else kept
            self._history.append((resource, before, after))
            self._changed.notify_all()

    def drop_watches(self, *changes: tuple[str, Object | None, Object | None], compacts: bool = False) -> None:
        """Cuts off each watch in the middle of a line. The changes happen before a client can reconnect."""
        with self._changed:
            self._drops += 1
            for one in changes:
                self.change(*one)
            self._oldest = self._version if compacts else self._oldest
            self._changed.notify_all()

    def watch(self, path: str) -> Iterator[bytes]:
        """The lines of a watch. Source: k8s.io/apiserver, storage/cacher: a version that is too old is an event, after 200."""
        url = urlsplit(path)
        query = {key: values[0] for key, values in parse_qs(url.query).items()}
        *_, scope, namespace, resource = url.path.split("/")
        namespace = namespace if scope == "namespaces" else ""
        if resource in self._known.get("unwatchable", ()) or not self._may_see(resource, namespace):
            raise Refused(403, "Forbidden", f'{resource} is forbidden: User "jane" cannot watch resource "{resource}"')
        if namespace:
            query["fieldSelector"] = f"{query.get('fieldSelector', '')},metadata.namespace={namespace}"
        return self._events(resource, query, self._drops)

    @property
    def _version(self) -> int:
        return _FIRST_VERSION + len(self._history)

    def _events(self, resource: str, query: dict[str, str], drops: int) -> Iterator[bytes]:
        version = int(query["resourceVersion"])
        if version < self._oldest:
            status = Refused(410, "Expired", f"too old resource version: {version} ({self._oldest})").status
            yield _encode({"type": "ERROR", "object": status}) + b"\n"
            return
        while True:
            with self._changed:
                self._changed.wait_for(lambda seen=version: seen < self._version or drops != self._drops)
                if drops != self._drops:
                    break
            kind, *objects = self._history[version - _FIRST_VERSION]
            version += 1
            before, after = (one if one and kind == resource and _selected([one], kind, query) else None for one in objects)
            one = after or before or {"metadata": {}}
            event = "MODIFIED" if before and after else "ADDED" if after else "DELETED" if before else "BOOKMARK"
            sent = {"kind": "Any", "apiVersion": "v1", **one, "metadata": {**one["metadata"], "resourceVersion": str(version)}}
            yield _encode({"type": event, "object": sent}) + b"\n"
        yield b'{"type":"ADD'

    def objects(self, resource: str) -> list[Object]:
        """All objects of a resource, as they are."""
        found: list[Object] = self._known["objects"][resource]
        return found

    def answer(self, path: str) -> tuple[int, bytes]:
        """The status and the body for a GET."""
        url = urlsplit(path)
        found = self._known.get("answers", {}).get(url.path)
        try:
            if self._refusals:
                self._refusals -= 1
                raise Refused(429, "TooManyRequests", "the server has received too many requests; please try again later")
            return self._given(found, url.path) if found is not None else (200, _encode(self._read(url)))
        except Refused as refused:
            return refused.code, _encode(refused.status)

    def compressed(self, path: str) -> tuple[int, bytes, bool]:
        """The same for a client that takes gzip, and whether the body is called compressed: long ones are."""
        found = self._known.get("answers", {}).get(urlsplit(path).path)
        if isinstance(found, dict) and "gzip" in found:
            return 200, base64.b64decode(found["gzip"]), True
        code, body = self.answer(path)
        is_long = len(body) > _GZIP_FROM
        return code, gzip.compress(body, compresslevel=1) if is_long else body, is_long

    def _given(self, found: Any, path: str) -> tuple[int, bytes]:
        """An answer that the document has. With "text" it is that of a program behind the pod proxy."""
        if "/proxy/" in path and not self._may_see("pods", "vgpu-manager"):
            raise Refused(403, "Forbidden", 'pods "x" is forbidden: User "jane" cannot get resource "pods/proxy"')
        if isinstance(found, dict) and found.get("kind") == "Status":
            raise Refused(found["code"], found["reason"], found["message"])
        if isinstance(found, dict) and "text" in found:
            return found["status"], found["text"].encode()
        return 200, _encode(found)

    def _read(self, url: SplitResult) -> Object:
        parts = url.path.strip("/").split("/")
        if parts[0] not in ("api", "apis"):
            raise Refused(404, "NotFound", "the server could not find the requested resource")
        group, parts = ("", parts[1:]) if parts[0] == "api" else (parts[1], parts[2:])
        if not parts:
            return {"kind": "APIGroup", "preferredVersion": {"version": _VERSIONS[group]}}
        if parts[0] != _VERSIONS.get(group, "v1"):
            raise Refused(404, "NotFound", "the server could not find the requested resource")
        namespace = parts[2] if parts[1] == "namespaces" and len(parts) > 3 else ""
        resource, *name = parts[3:] if namespace else parts[1:]
        objects = self._visible(resource, namespace)
        if name:
            return _one(objects, resource, name[0])
        return self._page(objects, resource, {key: values[0] for key, values in parse_qs(url.query).items()})

    def _visible(self, resource: str, namespace: str) -> list[Object]:
        if not self._may_see(resource, namespace):
            where = f'in the namespace "{namespace}"' if namespace else "at the cluster scope"
            raise Refused(403, "Forbidden", f'{resource} is forbidden: User "jane" cannot list resource "{resource}" {where}')
        found: list[Object] = self._known["objects"][resource]
        return [one for one in found if not namespace or one["metadata"]["namespace"] == namespace]

    def _may_see(self, resource: str, namespace: str) -> bool:
        is_hidden = resource in self._known.get("hidden", ()) and namespace != "default"
        return self._known["objects"].get(resource) is not None and not is_hidden

    def _page(self, objects: list[Object], resource: str, query: dict[str, str]) -> Object:
        token = _decode_token(query["continue"]) if "continue" in query else {"begin": 0, "is_renewed": True}
        if self._known.get("expires") and not token["is_renewed"]:
            renewed = _encode_token(token["begin"], is_renewed=True)
            raise Refused(410, "Expired", "The provided continue parameter is too old", **{"continue": renewed})
        objects = _selected(objects, resource, query)
        begin, end = token["begin"], token["begin"] + (int(query.get("limit", 0)) or _ALL)
        metadata: Object = {"resourceVersion": str(self._version)}
        if end < len(objects):
            metadata |= {"continue": _encode_token(end), "remainingItemCount": len(objects) - end}
        items = [{key: value for key, value in one.items() if key not in ("kind", "apiVersion")} for one in objects[begin:end]]
        return {"kind": "List", "apiVersion": "v1", "metadata": metadata, "items": items}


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
            except Refused as refused:
                code, body, is_compressed = refused.code, _encode(refused.status), False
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


def _one(objects: list[Object], resource: str, name: str) -> Object:
    for one in objects:
        if one["metadata"]["name"] == name:
            return one
    raise Refused(404, "NotFound", f'{resource} "{name}" not found')


def _selected(objects: list[Object], resource: str, query: dict[str, str]) -> list[Object]:
    for term in filter(None, query.get("fieldSelector", "").split(",")):
        left, _, value = term.partition("=")
        field, is_equal = left.removesuffix("!"), not left.endswith("!")
        if field not in ("metadata.name", "metadata.namespace", *_SELECTABLE.get(resource, ())):
            raise Refused(400, "BadRequest", f'field label not supported: "{field}"')
        objects = [one for one in objects if (_field(one, field) == value) == is_equal]
    for term in filter(None, query.get("labelSelector", "").split(",")):
        label, has_value, value = term.partition("=")
        labelled = [one for one in objects if label in (one["metadata"].get("labels") or {})]
        objects = [one for one in labelled if not has_value or one["metadata"]["labels"][label] == value]
    return objects


def _field(document: Object, path: str) -> str:
    found: Any = document
    for name in path.split("."):
        found = (found or {}).get(name)
    return str(found or "")


def _encode(answer: Any) -> bytes:
    return answer.encode() if isinstance(answer, str) else json.dumps(answer, separators=(",", ":")).encode()


def _encode_token(begin: int, *, is_renewed: bool = False) -> str:
    return base64.b64encode(json.dumps({"begin": begin, "is_renewed": is_renewed}).encode()).decode()


def _decode_token(token: str) -> dict[str, int]:
    found: dict[str, int] = json.loads(base64.b64decode(token))
    return found
