"""Serves read-only HTTP pages. A page is a function that builds the response for each request."""

import asyncio
import hmac
import socket
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import replace
from http import HTTPStatus

import structlog

from vgpu_daemon.http.connection import HttpConnection, HttpResponse

_log = structlog.get_logger()

Page = Callable[[], HttpResponse]

_IDLE_S = 5.0  # kubelet sends its request at once; Prometheus connects again if its connection was closed between two scrapes
_MAX_CONNECTIONS = 64
_LONGEST_WAIT_S = 3.0
_INTERVAL_S = 0.05  # between two responses to one address
# kubelet's probes may come from the same address as a flood. So they have only a short delay, and get their response even if
# newer connections evict theirs.
PROBES = ("/livez", "/readyz")
_LONGEST_PROBE_S = 0.02
_DENIAL = (
    "Forbidden: send the UID of this pod as ?key=, or add components/public-metrics (Helm: components.public-metrics=true); "
    "see docs/operate/monitoring.md"
)
_HIDDEN_REASON = b"failing; for the reason, send the UID of this pod as ?key=\n"


class HttpServer:
    """A server for clients that are trusted."""

    def __init__(self, pages: Mapping[str, Page]) -> None:
        self._pages = pages
        self._listeners: list[asyncio.Server] = []
        self._connections: dict[HttpConnection, None] = {}  # in the order of their arrival
        self._is_closed = False

    async def listen(self, listener: socket.socket) -> None:
        """Serves on a unix socket."""
        self._listeners.append(await asyncio.get_running_loop().create_server(self._make_connection, sock=listener))

    async def listen_tcp(self, host: str, port: int) -> None:
        """Serves on a TCP address. An empty `host` means all addresses of this machine.

        Raises:
            OSError: another process has the address, or it is not this machine's.
        """
        self._listeners.append(await asyncio.get_running_loop().create_server(self._make_connection, host, port))

    def close(self) -> None:
        """Stops accepting, and closes all connections. The listening sockets close in the next iteration of the event loop.

        A socket that was just accepted gets its transport before that. asyncio leaks it or logs an error if its server is closed.
        """
        self._is_closed = True
        for listener in self._listeners:
            loop = listener.get_loop()
            for listening in listener.sockets:
                loop.remove_reader(listening)
            loop.call_soon(listener.close)
        for connection in list(self._connections):
            connection.abort()

    def _make_connection(self) -> HttpConnection:
        return HttpConnection(self, silent_s=_IDLE_S)

    # `HttpConnection` calls these four.

    def on_connected(self, connection: HttpConnection) -> None:
        self._connections[connection] = None
        if self._is_closed:
            connection.abort()

    def on_disconnected(self, connection: HttpConnection) -> None:
        self._connections.pop(connection, None)

    def take_turn(self, connection: HttpConnection, path: str) -> float:
        del connection, path
        return 0.0

    def answer(self, method: str, path: str) -> HttpResponse:
        page = self._pages.get(path.partition("?")[0])
        if page is None:
            return HttpResponse(status=HTTPStatus.NOT_FOUND, body=b"404: Not Found")
        if method not in ("GET", "HEAD"):
            allowed = (("Allow", "GET,HEAD"),)
            return HttpResponse(status=HTTPStatus.METHOD_NOT_ALLOWED, body=b"405: Method Not Allowed", headers=allowed)
        try:
            return page()
        except Exception:  # noqa: BLE001 - the root of a request: a page with a bug must not leave its client without an answer
            _log.exception("http handler failed", path=path)
            return HttpResponse(status=HTTPStatus.INTERNAL_SERVER_ERROR, body=b"500: Internal Server Error")


class PublicHttpServer(HttpServer):
    """A rate-limited server for untrusted clients.

    It keeps at most 64 connections: a further one evicts the oldest connection of the address that has the most. An address gets
    20 responses per second, and further ones are delayed. So a client that floods the server harms only itself. Probes are
    delayed by at most 20 ms, for any client.

    With a `key`, a request that lacks it as `?key=` gets only the status of a probe, because a reason can name a tenant's pod.
    """

    def __init__(self, pages: Mapping[str, Page], *, key: str = "") -> None:
        super().__init__(pages)
        self._key = key
        self._next_at_s: dict[tuple[str, bool], float] = {}  # by address, and whether it is a probe

    def on_connected(self, connection: HttpConnection) -> None:
        super().on_connected(connection)
        if len(self._connections) > _MAX_CONNECTIONS:
            ((busiest_address, _),) = Counter(other.address for other in self._connections).most_common(1)
            oldest = next(other for other in self._connections if other.address == busiest_address)
            self.on_disconnected(oldest)
            oldest.evict(urgent_paths=PROBES)

    def take_turn(self, connection: HttpConnection, path: str) -> float:
        now_s = asyncio.get_running_loop().time()
        if len(self._next_at_s) > 2 * _MAX_CONNECTIONS:
            self._next_at_s = {key: at_s for key, at_s in self._next_at_s.items() if at_s > now_s}
        key = connection.address, path in PROBES
        longest_s = _LONGEST_PROBE_S if path in PROBES else _LONGEST_WAIT_S
        turn_s = min(max(now_s, self._next_at_s.get(key, now_s)), now_s + longest_s)
        self._next_at_s[key] = turn_s + _INTERVAL_S
        return turn_s - now_s

    def answer(self, method: str, path: str) -> HttpResponse:
        page, _, query = path.partition("?")
        if not self._key or any(hmac.compare_digest(pair.encode(), f"key={self._key}".encode()) for pair in query.split("&")):
            return super().answer(method, path)
        if page not in PROBES:
            # The error of a Prometheus target shows the status line, but not the body.
            return HttpResponse(status=HTTPStatus.FORBIDDEN, phrase=_DENIAL, body=f"403: {_DENIAL}\n".encode())
        response = super().answer(method, path)
        return replace(response, body=_HIDDEN_REASON) if response.status is HTTPStatus.SERVICE_UNAVAILABLE else response
