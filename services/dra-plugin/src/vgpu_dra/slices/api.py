"""Reads and writes this node's ResourceSlices at the API server."""

import re
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress

from vgpu_dra.slices.policy import features, other_stacks
from vgpu_dra.slices.policy.features import Release
from vgpu_dra.slices.policy.other_stacks import NodeObject
from vgpu_dra.slices.policy.slice_documents import (
    CreateSlice,
    DeleteSlice,
    Document,
    ReplaceSlice,
    SliceList,
    StoredSlice,
    Write,
    parse_list,
    parse_slice,
)
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import JsonObject
from vgpu_kube.errors import ApiNotFound, ApiRejected, ApiUnavailable
from vgpu_kube.optional_apis import KARPENTER
from vgpu_state import ids
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import NodeName

_NUMBER_FORM = re.compile(r"(\d{1,4})\+?\Z", re.ASCII)  # some vendors add a plus to the number
_RELEASE_FORM = re.compile(r"v(\d{1,4})\.(\d{1,4})\.(\d{1,4})(?!\d)", re.ASCII)  # vendors add "-eks-1a2b3c4" or "+k3s1"
_PATH = "/apis/resource.k8s.io/v1/resourceslices"
_ABSENT = "vgpu-access-check"


class ApiSlices:
    """Lists and watches the slices of one node, and writes ours. Every method raises as `KubeApi` does."""

    def __init__(self, api: KubeApi, node: NodeName) -> None:
        self._api = api
        self._node = node
        self._selector = {"fieldSelector": f"spec.nodeName={node}"}  # of all drivers, because another one may publish our GPUs

    async def node(self) -> NodeObject:
        return _parsed(await self._api.request("GET", f"/api/v1/nodes/{self._node}"), other_stacks.parse_node)

    async def version(self) -> Release:
        """Returns the API server's version, such as (1, 37, 2). The patch number is 0 if the server does not report it."""
        return _parsed(await self._api.request("GET", "/version"), _version)

    async def has_karpenter(self) -> bool:
        """Returns whether API discovery lists Karpenter's group. Kubernetes allows every account to read that by default."""
        with suppress(ApiRejected):  # a denial must not keep a taint from being published
            await self._api.request("GET", KARPENTER)
            return True
        return False

    async def rehearse(self, document: Document) -> Document:
        """Creates the slice in a dry run, and returns the spec that the API server would store."""
        answer = await self._api.request("POST", _PATH, query={"dryRun": "All"}, body=document)
        return _parsed(answer, _spec)

    async def check_access(self) -> None:
        """Checks that the API server allows each kind of request that the publisher sends. Stores nothing."""
        document = features.dry_run_slice(self._node, version=await self.version())
        await self.node()
        await self.rehearse(document)
        # The API server authorizes a request before it looks for the object.
        with suppress(ApiNotFound):
            body = {**document, "metadata": {"name": _ABSENT}}
            await self._api.request("PUT", f"{_PATH}/{_ABSENT}", query={"dryRun": "All"}, body=body)
        with suppress(ApiNotFound):
            await self._api.request("DELETE", f"{_PATH}/{_ABSENT}", query={"dryRun": "All"})
        async with aclosing(self.watch((await self.list()).resource_version, timeout_s=1)) as events:
            await anext(events, None)

    async def list(self) -> SliceList:
        """All slices of this node as they are now, not from a cache of the API server."""
        return _parsed(await self._api.request("GET", _PATH, query=self._selector), parse_list)

    async def watch(self, resource_version: str, *, timeout_s: float) -> AsyncGenerator[tuple[str, str]]:
        """Yields the type and resourceVersion of each event since `resource_version`. A BOOKMARK means that nothing changed."""
        query = {**self._selector, "resourceVersion": resource_version, "allowWatchBookmarks": "true"}
        async with aclosing(self._api.watch(_PATH, query=query, timeout_s=timeout_s)) as events:
            async for event in events:
                yield _parsed(event, _kind_and_version)

    async def apply(self, write: Write) -> StoredSlice | None:
        """Does one write. Returns the slice as the API server stored it, or None when it was deleted."""
        match write:
            case CreateSlice(document=document):
                return _parsed(await self._api.request("POST", _PATH, body=document), parse_slice)
            case ReplaceSlice(stored=stored, document=document):
                return _parsed(await self._api.request("PUT", f"{_PATH}/{stored.name}", body=document), parse_slice)
            case DeleteSlice(stored=stored):
                await self._delete(stored)
                return None

    async def _delete(self, stored: StoredSlice) -> None:
        preconditions = {"uid": stored.uid, "resourceVersion": stored.resource_version}
        options = {"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": preconditions}
        try:
            await self._api.request("DELETE", f"{_PATH}/{stored.name}", body=options)
        except ApiNotFound:
            return  # it is deleted already


def _kind_and_version(event: JsonObject) -> tuple[str, str]:
    return event.text("type"), event.inner("object").inner("metadata").text("resourceVersion")


def _spec(document: JsonObject) -> Document:
    if not document.has("spec"):
        raise document.error("spec", "is missing")
    return document.inner("spec").doc


def _version(document: JsonObject) -> Release:
    major, minor = document.parsed("major", _number), document.parsed("minor", _number)
    match = _RELEASE_FORM.match(document.text_or_none("gitVersion") or "")
    has_patch = match is not None and (int(match[1]), int(match[2])) == (major, minor)
    return major, minor, int(match[3]) if match is not None and has_patch else 0


def _number(text: str) -> int:
    match = _NUMBER_FORM.match(text)
    if match is None:
        raise MalformedInput(f"{ids.shown(text)} is not a number")
    return int(match[1])


def _parsed[T](document: Document, parse: Callable[[JsonObject], T]) -> T:
    try:
        return parse(JsonObject(doc=document))
    except MalformedInput as exc:
        raise ApiUnavailable(f"cannot parse a ResourceSlice response: {exc}; it did not come from an API server") from exc
