"""Serves /livez, /readyz, /metrics and a service's own documents over TCP and on a unix socket.

The unix socket also has /debug/… as JSON.

Any pod may reach the TCP port. So the number of its connections is limited, and silent ones are closed. Otherwise they could use
up the file descriptors of the process. A service whose pages name tenants' pods also requires a key there: its pod's UID. Only
those who may read our pods know it, and Prometheus has it for each target, so it needs no Secret, token or permission.

The probes run on the event loop of the process on purpose: they fail when the loop is blocked. During an update two instances of
a process run: the active one, and a standby that waits for its lock. The active one owns the plain name of the unix socket.
"""

import asyncio
import errno
import json
import os
import time
import zlib
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from http import HTTPStatus
from pathlib import Path
from typing import Any

import structlog
from prometheus_client import CollectorRegistry, Gauge
from prometheus_client.exposition import generate_latest

from vgpu_daemon import options, sockets
from vgpu_daemon.http.connection import HttpResponse
from vgpu_daemon.http.server import PROBES, HttpServer, Page, PublicHttpServer
from vgpu_daemon.kernel.host_directories import HostDirectories, RequiredDirectories
from vgpu_daemon.run import BadUsage, StartFailed
from vgpu_state import __version__

_log = structlog.get_logger()

HealthCheck = Callable[[], str | None]  # returns None while healthy, otherwise the reason
DebugSource = Callable[[], Any]  # Any: whatever JSON can hold
JsonSource = Callable[[], bytes]  # as JSON

_RETRY_S = 1.0
_CACHE_S = 1.0
_GZIP = 31
_JSON = "application/json; charset=utf-8"


class DebugSocket:
    """The unix socket of one instance: `dra-4711.sock` while it is on standby, `dra.sock` while it is active."""

    def __init__(self, plain: Path) -> None:
        self._plain = plain
        self._path = plain.with_name(f"{plain.stem}-{os.getpid()}{plain.suffix}")
        sockets.check_path(self._path, option=options.RUN_DIR.name)
        self.listener = sockets.publish(self._path, mode=0o600)
        self._identity = sockets.identity(self._path)

    @property
    def has_name(self) -> bool:
        """Whether `take_name` was called."""
        return self._path == self._plain

    def take_name(self) -> None:
        """Gives the socket its plain name, and removes the sockets of instances that were killed on standby.

        Raises:
            StartFailed: the socket cannot be renamed.
        """
        try:
            self._path.rename(self._plain)
        except OSError as exc:
            raise StartFailed(f"cannot publish socket {self._plain}: {exc.strerror}") from exc
        self._path = self._plain
        for path in self._plain.parent.glob(f"{self._plain.stem}-*{self._plain.suffix}"):
            with suppress(OSError):
                sockets.remove_dead(path)

    def withdraw(self) -> None:
        sockets.withdraw(self._path, self._identity)


class Endpoint:
    """The probes, metrics and debug documents of one process.

    `directories` returns the host directories that the process needs. If one was replaced there, both probes fail: kubelet then
    restarts the container, which mounts the new one.
    """

    def __init__(
        self,
        *,
        live: HealthCheck,
        ready: HealthCheck,
        directories: RequiredDirectories,
        metrics: CollectorRegistry,
        debug: Mapping[str, DebugSource],
    ) -> None:
        host = HostDirectories(directories)
        self._live: HealthCheck = lambda: host.fault() or live()
        self._ready: HealthCheck = lambda: host.fault() or ready()
        self._metrics = metrics
        Gauge("vgpu_ready", "1 while /readyz returns ok, otherwise 0", registry=metrics).set_function(
            lambda: self._ready() is None
        )
        Gauge("vgpu_build_info", "Always 1, with the version", ["version"], registry=metrics).labels(__version__).set(1)
        self._debug = debug

    @asynccontextmanager
    async def serve(
        self, *, tcp: str, unix: Path, documents: Mapping[str, JsonSource] | None = None, key: str = ""
    ) -> AsyncIterator[DebugSocket]:
        """Serves on `tcp` ("HOST:PORT", "" for none) and on a unix socket beside `unix`, until the context ends.

        `documents` are further JSON pages, by path. Requests on `tcp` must send `key`, unless it is "".

        The unix socket gets the name `unix` with `take_name`. If another process has the TCP address, such as a predecessor on
        the host's network, the endpoint tries it once a second until it is free.

        Raises:
            StartFailed: the address is malformed or not available on this host, or the unix socket cannot be made.
        """
        try:
            unix.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        except OSError as exc:
            raise StartFailed(f"cannot create {unix.parent}: {exc.strerror} (--run-dir)") from exc
        pages = self._pages() | {path: _document(show) for path, show in (documents or {}).items()}
        debug = {f"/debug/{name}": _json(show) for name, show in self._debug.items()}
        async with AsyncExitStack() as running:
            debug_socket = DebugSocket(unix)
            running.callback(debug_socket.withdraw)
            cached = {path: page if path in PROBES else _cached(page) for path, page in pages.items()}
            public = PublicHttpServer(cached, key=key)
            private = HttpServer(pages | debug)
            running.callback(private.close)
            running.callback(public.close)
            await private.listen(debug_socket.listener)
            if tcp:
                await _listen_tcp(public, tcp, running)
            yield debug_socket

    def _pages(self) -> dict[str, Page]:
        return {"/livez": _probe(self._live), "/readyz": _probe(self._ready), "/metrics": self._show_metrics}

    def _show_metrics(self) -> HttpResponse:
        return HttpResponse(body=generate_latest(self._metrics))


def _probe(state: HealthCheck) -> Page:
    def show() -> HttpResponse:
        reason = state()
        if reason is None:
            return HttpResponse(body=b"ok\n")
        return HttpResponse(status=HTTPStatus.SERVICE_UNAVAILABLE, body=f"{reason}\n".encode())

    return show


def _cached(page: Page) -> Page:
    """Caches the page for a second, because any client may request it, and some pages take many milliseconds to build."""
    made_at_s, answer = float("-inf"), HttpResponse(body=b"")

    def show() -> HttpResponse:
        nonlocal made_at_s, answer
        if time.monotonic() - made_at_s > _CACHE_S:
            made_at_s, answer = time.monotonic(), page()
        return answer

    return show


def _json(debug: DebugSource) -> Page:
    return lambda: HttpResponse(body=json.dumps(debug()).encode(), content_type=_JSON)


def _document(show: JsonSource) -> Page:
    """Returns a JSON page with gzip: `kubectl vgpu ui` polls many nodes, and the API server's proxy does not compress."""

    def page() -> HttpResponse:
        body = show()
        return HttpResponse(body=body, gzipped=zlib.compress(body, 1, _GZIP), content_type=_JSON)

    return page


async def _listen_tcp(server: HttpServer, address: str, running: AsyncExitStack) -> None:
    host, _, port = address.rpartition(":")
    if not port.isdigit() or int(port) > 65535:
        raise BadUsage(f"--http-listen is {address!r}; expected HOST:PORT")
    try:
        await server.listen_tcp(host.strip("[]"), int(port))
    except OSError as exc:
        if exc.errno != errno.EADDRINUSE:
            raise StartFailed(f"cannot listen on {address}: {exc.strerror}") from exc
    else:
        return
    _log.warning("http address in use, waiting for it", socket=address)
    # Not a task group: it would wrap the errors of everything that runs while the endpoint serves.
    waiting = asyncio.create_task(_listen_once_free(server, host.strip("[]"), int(port)), name="http address")
    running.push_async_callback(_cancel, waiting)


async def _listen_once_free(server: HttpServer, host: str, port: int) -> None:
    while True:
        await asyncio.sleep(_RETRY_S)
        with suppress(OSError):
            await server.listen_tcp(host, port)
            _log.info("http address is free, listening", socket=f"{host}:{port}")
            return


async def _cancel(task: asyncio.Task[None]) -> None:
    task.cancel()
    await asyncio.wait((task,))
