"""Requests to the API server, with plain JSON documents in and out. Every failure is raised as an error of `vgpu_kube.errors`.

kubernetes-asyncio is imported at the first request or by `prepare`, on a thread: the event loop must stay free for kubelet,
which waits one second for GetInfo. Its typed calls are not used, since they drop fields that only a newer API server has.
"""

import asyncio
import importlib
import json
import os
import ssl
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from contextlib import aclosing, suppress
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any

import aiohttp
import structlog

from vgpu_daemon import memory, waiting
from vgpu_daemon.api_outage import ApiOutage
from vgpu_kube import protobuf
from vgpu_kube.documents import Document as Document
from vgpu_kube.errors import ApiResponseTooLarge, ApiUnavailable
from vgpu_kube.http.proxy import proxy_for
from vgpu_kube.http.responses import decode_document, response_error
from vgpu_kube.http.retry_after import MAX_RETRIES, plan_retry_s
from vgpu_kube.http.server_clock import ServerClock
from vgpu_kube.http.trust import TrustStore

_log = structlog.get_logger()

_REQUEST_S = 10.0
_MAX_BYTES = 10 << 20  # etcd stores objects of up to 1.5 MiB, and JSON may escape each byte as six
_PAGE = 100
_CONTENT_TYPES: Mapping[str, str] = {"PATCH": "application/merge-patch+json"}
_OUTAGE_STATUSES = (401, 502, 503, 504)  # the credentials are no longer accepted, or only a load balancer has responded


def import_client() -> None:
    """Imports the parts of kubernetes-asyncio that `connect` needs."""
    importlib.import_module("vgpu_kube.http.slim_client")
    importlib.import_module("kubernetes_asyncio.config")


async def connect(
    kubeconfig: Path | None = None, *, user_agent: str
) -> Any:  # Any: kubernetes_asyncio's ApiClient, imported late
    """A client with the pod's service account, or outside a cluster with `kubeconfig`, by default $KUBECONFIG.

    `user_agent` is this program's name in the API server's audit log and in managedFields.

    Raises:
        ApiUnavailable: there is neither a service account nor a kubeconfig, or their certificates cannot be used.
    """
    await asyncio.to_thread(import_client)
    from kubernetes_asyncio import client, config

    configuration = client.Configuration()
    try:
        config.load_incluster_config(configuration)
    except config.ConfigException:
        try:
            async with asyncio.timeout(_REQUEST_S):  # it may run a credential plugin
                await config.load_kube_config(kubeconfig and str(kubeconfig), client_configuration=configuration)
        except TimeoutError as exc:
            raise ApiUnavailable(f"cannot configure the API server connection: no credentials within {_REQUEST_S:g}s") from exc
        except config.ConfigException as exc:
            raise ApiUnavailable(
                f"cannot configure the API server connection: {exc} (run in a cluster, or set KUBECONFIG)"
            ) from exc
    configuration.proxy = configuration.proxy or proxy_for(configuration.host or "", os.environ)
    trust = _trust_store(configuration)
    try:
        api = client.ApiClient(configuration)
    except ssl.SSLError:
        # Its own context is not used, but rejects some files that Go accepts. Without a file, it slowly loads the system's CAs.
        configuration.ssl_ca_cert = None
        api = client.ApiClient(configuration)
    api.user_agent = user_agent
    api.rest_client.pool_manager = _Session(api.rest_client.pool_manager, trust)  # type: ignore[assignment]
    memory.freeze_heap()
    return api


def _trust_store(configuration: Any) -> TrustStore | None:
    """Returns what to trust, or None if the kubeconfig has `insecure-skip-tls-verify` or a server without TLS."""
    if not (configuration.verify_ssl and configuration.host.startswith("https")):
        return None
    certificate = (configuration.cert_file, configuration.key_file) if configuration.cert_file else None
    try:
        return TrustStore(Path(configuration.ssl_ca_cert) if configuration.ssl_ca_cert else None, client_certificate=certificate)
    except (OSError, ValueError) as exc:
        raise ApiUnavailable(f"cannot load the certificates for the API server: {exc}") from exc


class _Session:
    """Replaces the aiohttp session of kubernetes-asyncio, which builds its TLS context only once.

    That session also looks for a .netrc file and for a proxy at each request, on a thread. That is a fifth of the cost of a
    Prepare. And a .netrc file that names the API server's host would make every request with a token fail.
    """

    def __init__(self, replaced: aiohttp.ClientSession, trust: TrustStore | None) -> None:
        self._session = aiohttp.ClientSession(connector=replaced.connector)
        self._trust = trust
        replaced.detach()

    async def request(self, **arguments: Any) -> aiohttp.ClientResponse:
        """Sends a request. aiohttp pools connections by context, so none that a removed CA verified gets a new request."""
        if self._trust is None:
            return await self._session.request(**arguments)
        *contexts, last = self._trust.contexts()
        for context in contexts:
            try:
                return await self._session.request(**arguments, ssl=context)
            except aiohttp.ClientConnectorCertificateError:
                self._trust.demote(context)
        return await self._session.request(**arguments, ssl=last)

    async def close(self) -> None:
        await self._session.close()


class KubeApi:
    """Requests to one API server. The client is made by `partial(connect, user_agent="…")` when it is first needed.

    A throttled request is retried after `Retry-After`, unless that would outlast the caller's `waiting.deadline`.
    `outage` is told whether each request has reached the API server.
    """

    def __init__(self, connect: Callable[[], Awaitable[Any]], *, outage: ApiOutage | None = None) -> None:
        self._connect = connect
        self._outage = outage or ApiOutage()
        self._client: Any = None
        self._connecting = asyncio.Lock()
        self._clock = ServerClock()

    def now(self) -> datetime:
        """The API server's time, to about a second, on which clients with different clocks agree.

        It is the local time until a successful response has had a valid Date header.
        """
        return self._clock.now()

    async def prepare(self) -> None:
        """Creates the client, so that the first request need not wait for it. If this fails, that request reports why."""
        with suppress(ApiUnavailable):
            await self._connected()

    async def request(
        self, method: str, path: str, *, query: Mapping[str, str] | None = None, body: Document | None = None
    ) -> Document:
        """Sends a request, and returns the document in the response.

        Raises:
            ApiUnavailable: the API server cannot be reached or is overloaded, or there is no configuration to reach it with.
            ApiResponseTooLarge: the response has more than 10 MiB.
            ApiRejected: the API server rejected the request. A subclass is raised where a caller can react.
        """
        return decode_document(await self._exchange(method, path, query=query, body=body), what=f"{method} {path}")

    async def get_as(self, user: str, path: str) -> Document:
        """Like a GET with `request`, but impersonates the user."""
        return decode_document(await self._exchange("GET", path, query=None, body=None, user=user), what=f"GET {path}")

    async def request_protobuf(self, method: str, path: str, body: bytes = b"") -> bytes:
        """Like `request`, with both bodies in protobuf encoding."""
        return await self._exchange(method, path, query=None, body=body)

    async def _exchange(
        self, method: str, path: str, *, query: Mapping[str, str] | None, body: Document | bytes | None, user: str = ""
    ) -> bytes:
        try:
            return await _with_retries(partial(self._read, method, path, query=query, body=body, user=user))
        except TimeoutError as exc:
            raise self._unreachable(f"API server unreachable: {method} {path} timed out after {_REQUEST_S:g}s") from exc
        except (OSError, aiohttp.ClientError) as exc:
            raise self._unreachable(f"API server unreachable: {str(exc) or type(exc).__name__}") from exc

    async def pages(self, path: str, *, query: Mapping[str, str] | None = None) -> AsyncGenerator[Document]:
        """Yields a consistent list of all objects at `path`, page by page. Pages get smaller if the objects are large.

        Raises:
            ApiExpired: the API server no longer has the list's resourceVersion.
            ApiUnavailable, ApiRejected: as for `request`.
        """
        page_size, token = _PAGE, ""
        while True:
            try:
                page = await self.request("GET", path, query={**(query or {}), "limit": str(page_size), "continue": token})
            except ApiResponseTooLarge:
                if page_size == 1:
                    raise
                page_size = max(page_size // 8, 1)
                continue
            yield page
            token, page_size = page["metadata"].get("continue", ""), min(page_size * 2, _PAGE)
            if not token:
                return

    async def watch(self, path: str, *, query: Mapping[str, str], timeout_s: float) -> AsyncGenerator[Document]:
        """Yields the events of a watch as they arrive. The API server closes the watch after `timeout_s` seconds.

        Raises:
            ApiExpired: the API server no longer has the changes since the query's resourceVersion.
            ApiUnavailable: the connection broke, or the API server did not close the watch in time.
            ApiRejected: the API server rejected the request.
        """
        what = f"watch {path}"
        # A server that does not close the watch in time counts as unreachable.
        limit = aiohttp.ClientTimeout(total=timeout_s + _REQUEST_S, sock_connect=_REQUEST_S)
        parameters = {**query, "watch": "true", "timeoutSeconds": str(int(timeout_s))}
        try:
            response = await _with_retries(partial(self._send, "GET", path, query=parameters, body=None, limit=limit))
            async with response, aclosing(_lines(response.content)) as lines:
                async for line in lines:
                    event = decode_document(line, what=what)
                    if event.get("type") == "ERROR":
                        status = event.get("object") or {}
                        raise response_error(int(status.get("code") or 500), json.dumps(status).encode(), what=what)
                    yield event
        except TimeoutError as exc:
            raise self._unreachable(f"watch interrupted: {path} timed out") from exc
        except (OSError, aiohttp.ClientError) as exc:
            raise self._unreachable(f"watch interrupted: {str(exc) or type(exc).__name__}") from exc

    async def close(self) -> None:
        if self._client is not None:
            await self._client.close()

    def _unreachable(self, message: str) -> ApiUnavailable:
        self._outage.note_failure()
        return ApiUnavailable(message)

    async def _read(
        self, method: str, path: str, *, query: Mapping[str, str] | None, body: Document | bytes | None, user: str
    ) -> bytes:
        await self._connected()  # outside the timeout: on a node that is short of CPU, the import alone can exceed it
        async with asyncio.timeout(_REQUEST_S), await self._send(method, path, query=query, body=body, user=user) as response:
            return await _body(response.content, what=f"{method} {path}")

    async def _send(  # noqa: PLR0913 - the last four are keyword-only
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, str] | None,
        body: Document | bytes | None,
        user: str = "",
        limit: aiohttp.ClientTimeout | None = None,
    ) -> aiohttp.ClientResponse:
        client = await self._connected()
        headers = {"Accept": "application/json", "Content-Type": _CONTENT_TYPES.get(method, "application/json")}
        if isinstance(body, bytes):
            headers = dict.fromkeys(headers, protobuf.CONTENT_TYPE)
        response: aiohttp.ClientResponse = await client.call_api(
            path,
            method,
            query_params=list((query or {}).items()),
            header_params=headers | ({"Impersonate-User": user} if user else {}),
            body=body,
            auth_settings=["BearerToken"],
            _preload_content=False,
            _request_timeout=limit,
        )
        if response.status in _OUTAGE_STATUSES:
            self._outage.note_failure()
        else:
            self._outage.end()
        if response.status < 300:
            self._clock.note(response.headers.get("Date", ""))
            return response
        what = f"{'watch' if 'watch' in (query or ()) else method} {path}"
        async with response:
            content = await _body(response.content, what=what)
        error = response_error(response.status, content, what=what)
        if isinstance(error, ApiUnavailable):
            text = content.decode(errors="replace")
            error.retry_after_s = plan_retry_s(method, response.status, header=response.headers.get("Retry-After"), body=text)
        raise error

    async def _connected(self) -> Any:
        async with self._connecting:
            if self._client is None:
                try:
                    self._client = await self._connect()
                except ApiUnavailable:
                    self._outage.note_failure()
                    raise
        return self._client


async def _with_retries[T](attempt: Callable[[], Awaitable[T]]) -> T:
    for retries in range(MAX_RETRIES):
        try:
            return await attempt()
        except ApiUnavailable as exc:
            if exc.retry_after_s is None or exc.retry_after_s >= waiting.time_left_s():
                raise
            if not retries:
                _log.info("API server is throttling requests", reason=str(exc))
            await asyncio.sleep(exc.retry_after_s)
    return await attempt()


async def _body(content: aiohttp.StreamReader, *, what: str) -> bytes:
    body = bytearray()
    async for chunk in content.iter_any():
        body += chunk
        if len(body) > _MAX_BYTES:
            raise ApiResponseTooLarge(f"the response to {what} exceeds {_MAX_BYTES} bytes")
    return bytes(body)


async def _lines(content: aiohttp.StreamReader) -> AsyncGenerator[bytes]:
    """The lines of a stream. aiohttp's own readline rejects those longer than its buffer."""
    line = bytearray()
    async for chunk in content.iter_any():
        end, *others = chunk.split(b"\n")
        line += end
        for begin in others:
            if line.strip():
                yield bytes(line)
            line = bytearray(begin)
        if len(line) > _MAX_BYTES:
            raise aiohttp.ClientPayloadError(f"an event of more than {_MAX_BYTES} bytes")
