"""Sends one request to the API server, repeats it while it is throttled, and turns each failure into an error for the user."""

import json
import re
import socket
from collections.abc import Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException, IncompleteRead
from threading import Event
from typing import Protocol

from vgpu_kube.documents import Document
from vgpu_kube.http.retry_after import MAX_RETRIES, TOO_MANY_REQUESTS, plan_retry_s
from vgpu_kube.http.server_clock import ServerClock
from vgpu_kubectl.markup import markup
from vgpu_kubectl.transport.errors import ApiFailed, Expired, Forbidden, GatewayTimeout, NotFound, TimedOut, Unreachable
from vgpu_kubectl.transport.pages import Page
from vgpu_kubectl.transport.text import parse_object

_HEADERS = {"Accept-Encoding": "gzip", "Content-Type": "application/json"}
_PATCH_HEADERS = _HEADERS | {"Content-Type": "application/merge-patch+json"}
_UNAUTHORIZED = 401
_GO_TIMEOUT = re.compile(r"timeout|deadline exceeded", re.IGNORECASE)
_TIMED_OUT = "the request to the API server timed out"
_ADVICE = markup("check your network and `kubectl cluster-info`")


class Route(Protocol):
    """A way to connect to the API server."""

    def connect(self, timeout_s: float) -> HTTPConnection: ...

    def headers(self) -> Mapping[str, str]: ...


class UnixConnection(HTTPConnection):
    """HTTP over a unix socket. kubectl accepts only requests for localhost."""

    def __init__(self, path: str, timeout_s: float) -> None:
        super().__init__("localhost", timeout=timeout_s)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)


@dataclass(frozen=True, slots=True)
class ProxyRoute:
    """The socket of `kubectl proxy`, which adds the credentials."""

    path: str

    def connect(self, timeout_s: float) -> HTTPConnection:
        return UnixConnection(self.path, timeout_s)

    def headers(self) -> Mapping[str, str]:
        return {}


@dataclass(frozen=True, slots=True)
class HttpClient:
    """An HTTP client that retries throttled requests. Threads may share it.

    Set `closed` to cancel the waits for a retry. The client sets `unauthorized` when the credentials fail.
    """

    route: Route
    closed: Event = field(default_factory=Event)
    unauthorized: Event = field(default_factory=Event)
    clock: ServerClock = field(default_factory=ServerClock)

    def request(
        self, path: str, timeout_s: float, most_bytes: int, method: str = "GET", sent: Document | None = None
    ) -> tuple[int, Page]:
        """Returns the status and body of the last response. Raises ApiFailed if there is none.

        `timeout_s` limits each attempt, and also the sum of the waits between them.
        """
        retries = waited_s = 0
        while True:
            status, header, page = self._send(path, timeout_s, most_bytes, method, sent)
            if status == _UNAUTHORIZED:  # kubectl has now run its credential plugin again, but does not repeat the request
                status, header, page = self._send(path, timeout_s, most_bytes, method, sent)
            if status == _UNAUTHORIZED:
                self.unauthorized.set()
            if status == TOO_MANY_REQUESTS and header is None:
                header = "1"  # a gateway may send none, and unlike a service, a command has no retry loop of its own
            delay_s = plan_retry_s(method, status, header=header, body=page.body)
            if delay_s is None or retries == MAX_RETRIES or waited_s + delay_s >= timeout_s or self.closed.wait(delay_s):
                return status, page
            retries, waited_s = retries + 1, waited_s + delay_s

    def stream(self, path: str, timeout_s: float, most_bytes: int) -> Iterator[bytes]:
        """Yields the lines of a watch until it is closed, or is silent for `timeout_s`. `most_bytes` limits each line.

        Raises:
            ApiFailed: the watch does not start.
        """
        with closing(self.route.connect(timeout_s)) as connection:
            try:
                connection.request("GET", path, headers=self.route.headers())
                response = connection.getresponse()
            except (OSError, HTTPException) as exc:
                raise Unreachable(f"cannot reach the API server: {exc}") from exc
            with response:
                if response.status != 200 or self.closed.is_set():
                    raise response_error(response.status, b"")
                self.clock.note(response.headers.get("Date", ""))
                with suppress(OSError, HTTPException):
                    while (line := response.readline(most_bytes)).endswith(b"\n"):
                        yield line

    def _send(
        self, path: str, timeout_s: float, most_bytes: int, method: str, sent: Document | None
    ) -> tuple[int, str | None, Page]:
        # The API server compares opaque parameters byte by byte. In any other form, a patch of their claim is rejected.
        encoded = json.dumps(sent, sort_keys=True, separators=(",", ":")) if sent else None
        headers = {**(_PATCH_HEADERS if method == "PATCH" else _HEADERS), **self.route.headers()}
        connection = self.route.connect(timeout_s)
        try:
            connection.request(method, path, encoded, headers)
            response = connection.getresponse()
            if response.status == 200 and "/proxy/" not in path:  # a pod's response has the date of its node
                self.clock.note(response.headers.get("Date", ""))
            body = response.read(most_bytes + 1)
            if response.length and len(body) <= most_bytes:
                raise IncompleteRead(body, response.length)
            page = Page(body, response.headers["Content-Encoding"] == "gzip", most_bytes)
            return response.status, response.headers["Retry-After"], page
        except TimeoutError as exc:
            raise TimedOut(markup(t"{_TIMED_OUT} after {timeout_s:g} s; {_ADVICE}")) from exc
        except (BrokenPipeError, ConnectionResetError, HTTPException) as exc:
            raise Unreachable("the connection to the API server was closed; try again") from exc
        except OSError as exc:
            raise Unreachable(f"cannot reach the API server: {exc}") from exc
        finally:
            connection.close()


def response_error(status: int, body: bytes) -> ApiFailed:
    """Returns the error for a failed response. The API server sends a Status object; proxies send text, or nothing."""
    server_error: type[Unreachable] = Unreachable
    try:
        document = parse_object(body)
    except ApiFailed:
        text = body.decode(errors="replace").strip()
        document = {"message": _proxy_message(status, text)}
        server_error = GatewayTimeout if _is_timeout(status, text) or _may_be_timeout(status, text) else Unreachable
    reported, metadata = document.get("message"), document.get("metadata")
    message = reported if reported and isinstance(reported, str) else f"the API server returned status {status}"
    match status:
        case 401:
            return ApiFailed(f"authentication to the API server failed ({message}); log in again")
        case 403:
            return Forbidden(message, status=document)
        case 404:
            return NotFound(message)
        case 429:
            return ApiFailed(f"the API server is overloaded ({message}); try again later")
        case 410 if isinstance(metadata, dict) and (token := metadata.get("continue")):
            return Expired(message, token)
        case _:
            return server_error(message) if status >= 500 else ApiFailed(message)


def _proxy_message(status: int, text: str) -> str:
    reason = text or f"HTTP status {status}"
    if status == TOO_MANY_REQUESTS:
        return reason
    if _is_timeout(status, text):
        return markup(t"{_TIMED_OUT} ({reason}); {_ADVICE}")
    if _may_be_timeout(status, text):
        return markup(t"{_TIMED_OUT} or could not connect; {_ADVICE}")
    return f"cannot reach the API server: {reason}"


def _is_timeout(status: int, text: str) -> bool:
    return status in (408, 504) or bool(_GO_TIMEOUT.search(text))


def _may_be_timeout(status: int, text: str) -> bool:
    return status == 502 and not text  # Go's reverse proxy reports every failure like this by default
