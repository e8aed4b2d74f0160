"""The webhook's HTTPS server on a port of its own, asked as the API server asks it."""

import asyncio
import io
import json
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import aiohttp

from vgpu_daemon import run
from vgpu_daemon.http.endpoint import Endpoint
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiUnavailable
from vgpu_testkit.logs import watched
from vgpu_webhook.admission import AdmissionHandler, AdmissionResponse, Review
from vgpu_webhook.certificates.mounted import MountedCertificate
from vgpu_webhook.certificates.policy.pair import KeyPair, make_pair
from vgpu_webhook.certificates.upkeep import Certificates
from vgpu_webhook.entries.entries import WebhookEntries
from vgpu_webhook.metrics import Metrics
from vgpu_webhook.serving.listener import open_listener
from vgpu_webhook.serving.server import AdmissionServer, Limits

REVIEW = {
    "request": {
        "uid": "7",
        "resource": {"group": "", "version": "v1", "resource": "pods"},
        "operation": "CREATE",
        "namespace": "research",
        "object": {"metadata": {"name": "trainer"}},
    }
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Served:
    """The server. Its certificate is in `folder`."""

    folder: Path
    server: AdmissionServer
    certificates: Certificates
    metrics: Metrics
    address: str
    client: aiohttp.ClientSession
    failed: list[str]  # the addresses whose calls got no response
    connected: list[None] = field(default_factory=list)
    """Has one entry for each connection that `client` has made."""

    async def ask(self, path: str, body: bytes = json.dumps(REVIEW).encode()) -> tuple[int, Any]:
        """The status, and what the document in the answer says, or else its text."""
        async with self.client.post(f"https://{self.address}{path}", data=io.BytesIO(body)) as response:
            text = await response.text()
            return response.status, json.loads(text)["response"] if response.status == 200 else text

    async def connect(self, client: str = "127.0.0.1") -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """A connection of the test's own, on which it may send anything."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        host, port = self.address.split(":")
        return await asyncio.open_connection(host, int(port), ssl=context, local_addr=(client, 0))

    def put(self, pair: KeyPair) -> None:
        """Replaces the files, as kubelet does for a mounted Secret."""
        (self.folder / "tls.crt").write_bytes(pair.certificate)
        (self.folder / "tls.key").write_bytes(pair.key)
        self.certificates.poll_now()

    async def shown(self) -> str:
        """The certificate that a new connection gets."""
        host, port = self.address.split(":")
        return await asyncio.to_thread(ssl.get_server_certificate, (host, int(port)))


class PlainPaths:
    """Paths that are the names of their subjects."""

    def __init__(self) -> None:
        self.failed: list[str] = []

    async def subject_at(self, path: str, address: str) -> str:
        del address
        return path.removeprefix("/")

    def note_failure(self, address: str) -> None:
        self.failed.append(address)


def new_pair() -> KeyPair:
    return make_pair("vgpu-webhook.vgpu-manager.svc", datetime.now(UTC))


@asynccontextmanager
async def served(folder: Path, handlers: Mapping[str, AdmissionHandler], limits: Limits | None = None) -> AsyncIterator[Served]:
    """Serves these handlers during the block, each at the path that has its name. There is no API server."""

    async def connect() -> Any:
        raise ApiUnavailable("there is no API server")

    metrics, known = Metrics(), asyncio.Event()
    certificates = Certificates(WebhookEntries(KubeApi(connect), release=lambda: None), metrics, now=partial(datetime.now, UTC))
    paths = PlainPaths()
    server = AdmissionServer(handlers, paths, metrics, known, limits)
    known.set()
    listener = open_listener("127.0.0.1:0", None)
    host, port = listener.getsockname()
    connected: list[None] = []

    async def count(*_: object) -> None:
        connected.append(None)

    tracing = aiohttp.TraceConfig()
    tracing.on_connection_create_end.append(count)
    connector = aiohttp.TCPConnector(ssl=False)
    async with aiohttp.ClientSession(connector=connector, trace_configs=[tracing]) as client:
        found = Served(
            folder=folder,
            server=server,
            certificates=certificates,
            metrics=metrics,
            address=f"{host}:{port}",
            client=client,
            connected=connected,
            failed=paths.failed,
        )
        found.put(new_pair())
        async with run.background_tasks(
            {"certificate": certificates.serve(MountedCertificate(folder, now=partial(datetime.now, UTC)))}
        ):
            await certificates.wait_loaded()
            async with run.background_tasks({"reviews": server.serve(listener, certificates.context)}):
                yield found
    for subject in handlers:
        if metrics.registry.get_sample_value("vgpu_webhook_reviews_total", {"subject": subject, "answer": "failed"}):
            watched.report(watched.Failure(service="webhook", text=f"a failed review of {subject}; see the captured output"))


async def _allow(_: Review) -> AdmissionResponse:
    return AdmissionResponse()


@asynccontextmanager
async def scraped_webhook(folder: Path, address: str) -> AsyncIterator[None]:
    """Serves the metrics of a healthy webhook at HOST:PORT during the block."""
    async with served(folder, {"pods": _allow}) as found:
        endpoint = Endpoint(
            live=lambda: None, ready=lambda: None, directories=lambda: (), metrics=found.metrics.registry, debug={}
        )
        async with endpoint.serve(tcp=address, unix=folder / "webhook.sock"):
            yield
