"""Node objects in the stand-in API server: their labels and taints can be changed, under the real server's rules.

Source: apimachinery, pkg/util/validation/validation.go.
"""

import asyncio
import json
import re
import uuid
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from aiohttp import web

from vgpu_testkit.api.objects import Route, rejection

NODE = "/api/v1/nodes/{name}"
_NAME = re.compile(r"([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?\Z")
_VALUE = re.compile(r"([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?\Z")


class NodeStore:
    """The uid of each node by its name. All nodes have the same capacity, labels and taints."""

    def __init__(self, node: str) -> None:
        self.uids = {node: str(uuid.uuid4())}
        self.capacity: dict[str, str] = {"cpu": "192", "memory": "2113446544Ki", "pods": "110"}
        self.labels: dict[str, str] = {"kubernetes.io/hostname": node}
        self.runtime = "containerd://2.1.9"
        self.taints: list[dict[str, str]] = []
        self.before_patch: Callable[[], None] = lambda: None
        self._version = 1
        self.allows_watch = True
        self.watches_started = 0
        self._changed = asyncio.Event()

    def label(self, name: str, value: str | None) -> None:
        """Sets a label, or removes it with None, and notifies the watches."""
        self.labels = {key: text for key, text in {**self.labels, name: value}.items() if text is not None}
        self._notify()

    def set_taints(self, *taints: dict[str, str]) -> None:
        """Replaces the taints, and notifies the watches."""
        self.taints = list(taints)
        self._notify()

    def _notify(self) -> None:
        self._version += 1
        self._changed.set()
        self._changed = asyncio.Event()

    async def watch(self, request: web.Request) -> web.StreamResponse:
        """A watch of one node without a resourceVersion, which starts with the current object."""
        if request.query.get("watch") != "true" or not self.allows_watch:
            return rejection(403, "nodes is forbidden")
        self.watches_started += 1
        name, kind = request.query["fieldSelector"].removeprefix("metadata.name="), "ADDED"
        response = web.StreamResponse(headers={"Content-Type": "application/json"})
        await response.prepare(request)
        with suppress(TimeoutError):
            async with asyncio.timeout(int(request.query["timeoutSeconds"])):
                while self.allows_watch:
                    changed = self._changed
                    if name in self.uids:
                        await response.write(json.dumps({"type": kind, "object": self._document(name)}).encode() + b"\n")
                        kind = "MODIFIED"
                    await changed.wait()
        return response

    def routes(self) -> Iterator[Route]:
        yield "get", "GET", NODE, self._get
        yield "patch node", "PATCH", NODE, self._patch

    def _get(self, request: web.Request, _: Any) -> web.Response:
        name = request.match_info["name"]
        if name not in self.uids:
            return rejection(404, f'nodes "{name}" not found')
        return web.json_response(self._document(name))

    def _document(self, name: str) -> dict[str, Any]:
        metadata = {"name": name, "uid": self.uids[name], "resourceVersion": str(self._version), "labels": self.labels}
        spec = {"taints": self.taints} if self.taints else {}
        status = {"capacity": self.capacity, "allocatable": self.capacity, "nodeInfo": {"containerRuntimeVersion": self.runtime}}
        return {"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": spec, "status": status}

    def _patch(self, request: web.Request, body: Any) -> web.Response:
        """A merge patch of labels or of the taints. A label that becomes null is removed."""
        if request.headers["Content-Type"] != "application/merge-patch+json":
            return rejection(415, "the body of the request was in an unknown format")
        self.before_patch()
        if body.get("metadata", {}).get("resourceVersion", str(self._version)) != str(self._version):
            return rejection(409, "the object has been modified; please apply your changes to the latest version and try again")
        if body.get("spec", {}).keys() == {"taints"}:
            self.set_taints(*(body["spec"]["taints"] or ()))
            return self._get(request, None)
        if body.keys() != {"metadata"} or body["metadata"].keys() != {"labels"}:
            return rejection(403, "nodes is forbidden: this stand-in lets nobody change more than labels and taints")
        labels = {name: value for name, value in {**self.labels, **body["metadata"]["labels"]}.items() if value is not None}
        if rejected := [name for name, value in labels.items() if not (_NAME.match(name) and _VALUE.match(value))]:
            return rejection(422, f"Node is invalid: metadata.labels: Invalid value: {', '.join(rejected)}")
        self.labels = labels
        return self._get(request, None)
