"""Node objects in the stand-in API server: their labels can be changed, under the real server's rules for labels.

Source: apimachinery, pkg/util/validation/validation.go.
"""

from __future__ import annotations

import asyncio
import json
import re
import uuid
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from aiohttp import web

from vgpu_testkit.api.objects import Route, refusal

NODE = "/api/v1/nodes/{name}"
_NAME = re.compile(r"([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?\Z")
_VALUE = re.compile(r"([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?\Z")


class NodeStore:
    """The uid of each node by its name. All nodes have the same capacity and the same labels."""

    def __init__(self, node: str) -> None:
        self.uids = {node: str(uuid.uuid4())}
        self.capacity: dict[str, str] = {"cpu": "192", "memory": "2113446544Ki", "pods": "110"}
        self.labels: dict[str, str] = {"kubernetes.io/hostname": node}
        self.runtime = "containerd://2.1.9"
        self.allows_watch = True
        self.watches_started = 0
        self._changed = asyncio.Event()

    def label(self, name: str, value: str | None) -> None:
        """Sets a label, or removes it with None, and notifies the watches."""
        self.labels = {key: text for key, text in {**self.labels, name: value}.items() if text is not None}
        self._changed.set()
        self._changed = asyncio.Event()

    async def watch(self, request: web.Request) -> web.StreamResponse:
        """A watch of one node without a resourceVersion, which starts with the current object."""
        if request.query.get("watch") != "true" or not self.allows_watch:
            return refusal(403, "nodes is forbidden")
        self.watches_started += 1
        name, kind = request.query["fieldSelector"].removeprefix("metadata.name="), "ADDED"
        response = web.StreamResponse(headers={"Content-Type": "application/json"})
        await response.prepare(request)
        with suppress(TimeoutError):
            async with asyncio.timeout(int(request.query["timeoutSeconds"])):
                while self.allows_watch:
                    changed = self._changed
                    if name in self.uids:
                        node = {"kind": "Node", "metadata": {"name": name, "labels": self.labels}}
                        await response.write(json.dumps({"type": kind, "object": node}).encode() + b"\n")
                        kind = "MODIFIED"
                    await changed.wait()
        return response

    def routes(self) -> Iterator[Route]:
        yield "get", "GET", NODE, self._get
        yield "patch node", "PATCH", NODE, self._patch

    def _get(self, request: web.Request, _: Any) -> web.Response:
        name = request.match_info["name"]
        if name not in self.uids:
            return refusal(404, f'nodes "{name}" not found')
        metadata = {"name": name, "uid": self.uids[name], "labels": self.labels}
        status = {"capacity": self.capacity, "allocatable": self.capacity, "nodeInfo": {"containerRuntimeVersion": self.runtime}}
        return web.json_response({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "status": status})

    def _patch(self, request: web.Request, body: Any) -> web.Response:
        """A merge patch of labels. A label that becomes null is removed."""
        if request.headers["Content-Type"] != "application/merge-patch+json":
            return refusal(415, "the body of the request was in an unknown format")
        if body.keys() != {"metadata"} or body["metadata"].keys() != {"labels"}:
            return refusal(403, "nodes is forbidden: this stand-in lets nobody change more than labels")
        labels = {name: value for name, value in {**self.labels, **body["metadata"]["labels"]}.items() if value is not None}
        if refused := [name for name, value in labels.items() if not (_NAME.match(name) and _VALUE.match(value))]:
            return refusal(422, f"Node is invalid: metadata.labels: Invalid value: {', '.join(refused)}")
        self.labels = labels
        return self._get(request, None)
