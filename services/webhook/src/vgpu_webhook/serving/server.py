"""Serves admission requests over HTTPS, and routes each to the handler of its subject.

If a handler fails or hangs, the response is an HTTP error. The API server then applies the entry's `failurePolicy`.
"""

import asyncio
import logging
import re
import socket
import ssl
import time
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Protocol

import structlog
from aiohttp import web
from aiohttp.http import HttpProcessingError

from vgpu_daemon import waiting
from vgpu_kube.documents import MalformedDocument
from vgpu_webhook.admission import AdmissionHandler, AdmissionResponse, Review, decode_review, encode_response
from vgpu_webhook.metrics import Metrics
from vgpu_webhook.serving.acceptor import FairAcceptor

_log = structlog.get_logger()

_LARGEST_BYTES = 8 << 20  # a review has an object twice, and etcd takes 1.5 MiB
_SMALL_BYTES = 256 << 10
_MOST_LARGE = 2  # concurrent large bodies; more would fill the memory and delay all requests
_LONGEST_S = 30  # the highest `timeoutSeconds` of an entry
_USED = 0.9  # of the API server's timeout; the rest lets the webhook's own reason for a timeout reach the user
_OVERLOADED = "the API server responds too slowly, or the webhook lacks CPU time; retry"
_STARTING = "it has just started and is still listing the cluster's objects; retry"


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """The server's limits. `body_s` and `handler_s` are the least time for a request's body and for its handler.

    `drain_s` is how long the API server may still send requests to a terminating replica. `connections` is how many may be open.
    """

    body_s: float = 2.0
    handler_s: float = 2.0
    drain_s: float = 10.0
    connections: int = 1024

    def review_s(self, timeout: str) -> float:
        """Returns the time for a review, given its query parameter `timeout`, such as `5s`.

        The API server sends the entry's `timeoutSeconds`, or what is left of its own deadline, rounded up to whole seconds.

        Source: kubernetes, staging/src/k8s.io/apiserver/pkg/admission/plugin/webhook/validating/dispatcher.go
        """
        seconds = re.fullmatch(r"([0-9]{1,2})s", timeout)
        return max(self.handler_s, min(int(seconds[1]), _LONGEST_S) * _USED if seconds else 0)


class SecretPaths(Protocol):
    """The paths at which the API server calls."""

    async def subject_at(self, path: str, address: str) -> str | None:
        """Returns the subject of a path that this client may use, or None for any other path."""

    def note_failure(self, address: str) -> None:
        """Records that a call of this client got no response. An API server then shows the path to its user."""


class AdmissionServer:
    """The HTTPS server. `handlers` are the handlers by subject, such as `pods`. They are called once `known` is set."""

    def __init__(
        self,
        handlers: Mapping[str, AdmissionHandler],
        paths: SecretPaths,
        metrics: Metrics,
        known: asyncio.Event,
        limits: Limits | None = None,
    ) -> None:
        self._handlers = handlers
        self._paths = paths
        self._metrics = metrics
        self._known = known
        self._limits = limits or Limits()
        self._runner: web.AppRunner | None = None
        self._is_draining = False
        self._clients = FairAcceptor(paths.note_failure)
        self._large = asyncio.Semaphore(_MOST_LARGE)
        for subject in handlers:
            metrics.reviews.labels(subject, "failed")  # a counter that begins with its first fault would raise no alert

    async def serve(self, listener: socket.socket, context: ssl.SSLContext) -> None:
        """Serves until cancelled. Requests in progress are completed first."""
        app = web.Application(client_max_size=_LARGEST_BYTES)
        app.router.add_post("/{path:.*}", self._answer)
        logger = logging.getLogger(__name__)
        logger.addFilter(_is_our_error)
        self._runner = web.AppRunner(app, access_log=None, logger=logger, shutdown_timeout=_LONGEST_S, lingering_time=0)
        await self._runner.setup()
        try:
            await self._clients.admit(listener, context, self._make_connection)
        finally:
            listener.close()
            await self._runner.cleanup()

    async def drain(self) -> None:
        """Keeps serving until no more requests are routed here. Each connection is closed after its next response.

        The API server would otherwise keep using its open connections.
        """
        self._is_draining = True
        if self._runner is not None:
            await asyncio.sleep(self._limits.drain_s)

    def _make_connection(self) -> asyncio.Protocol:
        """Returns a connection's protocol. At the limit, it first closes the oldest connection of the address that has the most.

        A flood therefore harms only its sender.
        """
        assert self._runner is not None
        server = self._runner.server
        assert server is not None
        connections = server.connections
        if len(connections) >= self._limits.connections:
            ((busiest_address, _),) = Counter(map(_address, connections)).most_common(1)
            next(connection for connection in connections if _address(connection) == busiest_address).force_close()
        return server()

    async def _answer(self, request: web.Request) -> web.Response:
        address = request.remote or ""
        try:
            return await self._review(request, address)
        finally:
            if request.transport is None or request.transport.is_closing():
                self._paths.note_failure(address)

    async def _review(self, request: web.Request, address: str) -> web.Response:
        began_s, review_s = time.perf_counter(), self._limits.review_s(request.query.get("timeout", ""))
        subject = await self._paths.subject_at(request.path, address)
        if subject is None or subject not in self._handlers:
            raise web.HTTPNotFound
        await self._clients.wait_turn(address)
        try:
            review = decode_review(await self._body(request, review_s - (time.perf_counter() - began_s)))
        except MalformedDocument as exc:
            raise web.HTTPBadRequest(text=str(exc)) from exc
        answer = await self._run_handler(self._handlers[subject], review, review_s - (time.perf_counter() - began_s))
        response = self._response(subject, review, answer)
        self._metrics.duration_s.labels(subject).observe(time.perf_counter() - began_s)
        if self._is_draining:
            response.force_close()
        return response

    async def _body(self, request: web.Request, left_s: float) -> bytes:
        length = request.content_length
        if length is not None and length > _LARGEST_BYTES:
            raise web.HTTPRequestEntityTooLarge(_LARGEST_BYTES, length)
        try:
            async with asyncio.timeout(max(left_s, self._limits.body_s)):
                if length is not None and length <= _SMALL_BYTES:
                    return await request.read()
                async with self._large:
                    return await request.read()
        except (TimeoutError, ConnectionError) as exc:
            raise web.HTTPRequestTimeout from exc

    async def _run_handler(self, handler: AdmissionHandler, review: Review, left_s: float) -> AdmissionResponse | str:
        """Returns the handler's response, or an error message if it fails or times out."""
        timeout_s = max(left_s, self._limits.handler_s)
        try:
            async with waiting.deadline(timeout_s):
                await self._known.wait()
                return await handler(review)
        except TimeoutError as exc:
            cause = str(exc) or (_OVERLOADED if self._known.is_set() else _STARTING)
            _log.error("admission rule timed out", resource=review.resource, namespace=review.namespace, reason=cause)
            return f"the vGPU webhook timed out after {round(timeout_s, 1):g}s: {cause}"
        except Exception as exc:  # noqa: BLE001 - the root of a request: the API server must get an error
            _log.exception("admission rule failed", resource=review.resource, namespace=review.namespace)
            return f"internal error in the vGPU webhook: {exc!r:.200}; report it with the traceback from the webhook's log"

    def _response(self, subject: str, review: Review, answer: AdmissionResponse | str) -> web.Response:
        if isinstance(answer, str):
            self._metrics.reviews.labels(subject, "failed").inc()
            return web.Response(status=500, text=answer)
        if answer.errors:
            _log.info("denied", resource=review.resource, namespace=review.namespace, reason="; ".join(answer.errors))
        self._metrics.reviews.labels(subject, "refused" if answer.errors else "allowed").inc()
        return web.Response(body=encode_response(review.uid, answer), content_type="application/json")


def _address(connection: web.RequestHandler) -> str:
    peer = connection.transport.get_extra_info("peername") if connection.transport is not None else None
    return str(peer[0]) if peer else ""


def _is_our_error(record: logging.LogRecord) -> bool:
    """Filters out aiohttp's tracebacks for malformed HTTP, with which any pod could fill the log."""
    return not (record.exc_info and isinstance(record.exc_info[1], HttpProcessingError))
