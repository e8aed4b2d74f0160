"""A stand-in API server within the test's process. For ResourceSlices it is as strict with a driver as the real one.

`store` has the rules of storage, `slice_rules` says which slices it rejects, and `slice_gates` which fields it drops. It has dry
runs and the watches' time limits, and also the objects of `nodes` and `objects`. It has no authentication.
"""

import asyncio
import copy
import json
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

from aiohttp import web

from vgpu_simulator.polling import PATIENCE_S
from vgpu_testkit.api import slice_rules
from vgpu_testkit.api.claim_status import PROTOBUF, ClaimStore
from vgpu_testkit.api.nodes import NodeStore
from vgpu_testkit.api.objects import EventStore, Route, pod_store, rejection, too_many_requests
from vgpu_testkit.api.slice_gates import Gates
from vgpu_testkit.api.store import StatusError, Store, Target, bookmark, parse_target

SLICES = "/apis/resource.k8s.io/v1/resourceslices"
_RESOURCE = "resourceslices"


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """A request as the audit log has it, but that one which stores nothing has the verb "rehearse"."""

    verb: str
    path: str
    status: int


class ApiServer:
    """The store and its HTTP routes; the methods are what a test does behind the driver's back."""

    def __init__(self, *, node: str, gates: Gates | None = None) -> None:
        self.nodes = NodeStore(node)
        self.gates = gates or Gates()
        self.requests: list[Request] = []
        self.watches = 0
        self.has_karpenter = False
        self.events = EventStore()
        self.claims = ClaimStore()
        self.pods = pod_store()
        self._store = Store(self._wake)
        self._changed = asyncio.Event()
        self._faults: list[tuple[str, int]] = []

    @property
    def slices(self) -> list[dict[str, Any]]:
        """All slices, by name, as they are stored."""
        return copy.deepcopy(self._store.objects(_RESOURCE))

    def count(self, *verbs: str) -> int:
        """How many requests of these verbs were answered with success."""
        return sum(r.verb in verbs and r.status < 300 for r in self.requests)

    @property
    def writes(self) -> int:
        return self.count("create", "update", "delete")

    async def until(self, condition: Callable[[], bool], *, timeout_s: float = PATIENCE_S) -> None:
        """Returns when `condition` holds; it is asked after every request."""
        async with asyncio.timeout(timeout_s):
            while not condition():
                await asyncio.sleep(0.005)

    def put(self, document: dict[str, Any]) -> dict[str, Any]:
        """Stores a slice as another client would."""
        return self._store.put(_RESOURCE, slice_rules.as_stored(copy.deepcopy(document)))

    def change(self, name: str, mutate: Callable[[dict[str, Any]], None]) -> None:
        """Changes a slice as another client would."""
        changed = copy.deepcopy(self._store.stored[_RESOURCE]["", name])
        mutate(changed)
        self.put(changed)

    def wipe(self) -> None:
        """Deletes all slices, as kubelet does at its start."""
        for key in list(self._store.stored[_RESOURCE]):
            self._store.remove(_RESOURCE, *key)

    def lose_silently(self) -> None:
        """Deletes all slices without an event, as a watch misses one that it should have seen."""
        self._store.stored.clear()

    def forget_history(self) -> None:
        """Ends the memory of changes: a watch from an earlier version is answered with 410, and those under way end."""
        self._store.record("another resource", None, None)
        self._store.compact()

    def fail_next(self, verb: str, status: int, *, times: int = 1) -> None:
        """Answers the next requests of this verb with an error; 0 closes the connection, and 429 has `Retry-After: 1`."""
        self._faults += [(verb, status)] * times

    def heal(self) -> None:
        self._faults.clear()

    @asynccontextmanager
    async def serve(self) -> AsyncIterator[str]:
        """Serves on a port of its own; its address."""
        app = web.Application()
        self.add_routes(app)
        runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.1, handler_cancellation=True)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        try:
            yield f"http://127.0.0.1:{runner.addresses[0][1]}"
        finally:
            await runner.cleanup()

    def add_routes(self, app: web.Application) -> None:
        app.router.add_get("/version", self._verb("version", self._get_version))
        app.router.add_get("/apis/karpenter.sh/v1", self._verb("discover", self._discover_karpenter))
        app.router.add_get(SLICES, self._list_or_watch)
        app.router.add_get("/api/v1/nodes", self.nodes.watch)
        app.router.add_post(SLICES, self._verb("create", self._create))
        app.router.add_put(SLICES + "/{name}", self._verb("update", self._update))
        app.router.add_delete(SLICES + "/{name}", self._verb("delete", self._delete))
        for verb, method, path, answer in self._other_routes():
            app.router.add_route(method, path, self._verb(verb, answer))

    def _other_routes(self) -> Iterator[Route]:
        for store in (self.nodes, self.events, self.claims, self.pods):
            yield from store.routes()

    def _verb(self, verb: str, answer: Callable[[web.Request, Any], web.Response]) -> Any:
        async def serve(request: web.Request) -> web.Response:
            body = await request.read() if request.content_type == PROTOBUF else json.loads(await request.text() or "null")
            named = "rehearse" if request.query.get("dryRun") == "All" else verb
            try:
                response = self._fault(named, request) or answer(request, body)
            except StatusError as rejected:
                response = web.json_response(rejected.status, status=rejected.code)
            self.requests.append(Request(verb=named, path=request.path, status=response.status))
            return response

        return serve

    def _fault(self, verb: str, request: web.Request) -> web.Response | None:
        status = next((s for v, s in self._faults if v == verb), None)
        if status is None:
            return None
        self._faults.remove((verb, status))
        if status == 0:
            assert request.transport is not None
            request.transport.abort()
            status = 503
        return too_many_requests() if status == 429 else rejection(status, "an error that the test wanted")

    def _get_version(self, _: web.Request, __: Any) -> web.Response:
        major, minor, patch = self.gates.release
        return web.json_response({"major": str(major), "minor": str(minor), "gitVersion": f"v{major}.{minor}.{patch}"})

    def _discover_karpenter(self, _: web.Request, __: Any) -> web.Response:
        if not self.has_karpenter:
            return web.Response(status=404, text="404 page not found\n")
        return web.json_response({"kind": "APIResourceList", "groupVersion": "karpenter.sh/v1"})

    def _create(self, request: web.Request, body: dict[str, Any]) -> web.Response:
        new = self._store.admit_create(_target_of(request), body)
        return self._written(new, None, is_rehearsal=request.query.get("dryRun") == "All")

    def _update(self, request: web.Request, body: dict[str, Any]) -> web.Response:
        target = _target_of(request)
        return self._written(self._store.admit_update(target, body), self._store.get(target))

    def _written(self, body: dict[str, Any], old: dict[str, Any] | None, *, is_rehearsal: bool = False) -> web.Response:
        kept = self.gates.kept(body, old)
        rejected = slice_rules.rejections(kept, release=self.gates.release)
        if old is not None:
            rejected += slice_rules.immutable_rejections(old, kept)
        if rejected:
            return rejection(422, f"ResourceSlice is invalid: {'; '.join(rejected[:3])}")
        status = 201 if old is None else 200
        if is_rehearsal:
            return web.json_response(slice_rules.as_stored(kept), status=status)
        return web.json_response(self.put(kept), status=status)

    def _delete(self, request: web.Request, body: Any) -> web.Response:
        self._store.delete(_target_of(request), body)
        return web.json_response({"kind": "Status", "apiVersion": "v1", "status": "Success"})

    def _list(self, request: web.Request, _: Any) -> web.Response:
        return web.json_response(self._store.page(_target_of(request)))

    async def _list_or_watch(self, request: web.Request) -> web.StreamResponse:
        if request.query.get("watch") != "true":
            response: web.Response = await self._verb("list", self._list)(request)
            return response
        fault = self._fault("watch", request)
        self.requests.append(Request(verb="watch", path=request.path, status=200 if fault is None else fault.status))
        return await self._watch(request) if fault is None else fault

    async def _watch(self, request: web.Request) -> web.StreamResponse:
        target, seen = _target_of(request), int(request.query["resourceVersion"])
        response = web.StreamResponse(headers={"Content-Type": "application/json"})
        await response.prepare(request)
        self.watches += 1
        try:
            async with asyncio.timeout(int(request.query["timeoutSeconds"])):
                while not (expiry := self._store.expiry(seen)):
                    if seen >= self._store.version:
                        await self._changed.wait()
                        continue
                    await _send(response, self._store.event(target, seen + 1))
                    seen += 1
            await _send(response, expiry)
        except TimeoutError:
            await _send(response, bookmark(target, seen))
        except ConnectionResetError:
            pass  # the client has exited
        finally:
            self.watches -= 1
        return response

    def _wake(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()


def _target_of(request: web.Request) -> Target:
    return parse_target(request.path, request.query)


async def _send(response: web.StreamResponse, event: dict[str, Any] | None) -> None:
    if event:
        await response.write(json.dumps(event).encode() + b"\n")
