"""A TCP proxy on 127.0.0.1 that delays HTTP requests, and distributes connections over several ports."""

import asyncio
import ssl
from collections.abc import Sequence
from contextlib import closing, suppress
from itertools import cycle
from threading import Thread

from vgpu_placement.control_plane import free_port
from vgpu_simulator.cluster.certificates import Certificates

_CHUNK_BYTES = 1 << 16
_METHODS = (b"GET /", b"POST /", b"PUT /", b"PATCH /", b"DELETE /")


class Proxy:
    """Listens at `port`. `requests` counts the HTTP requests that it can read."""

    def __init__(self, ports: Sequence[int], upstream: ssl.SSLContext | None) -> None:
        self.port = free_port()
        self.delay_s = 0.0
        self.requests = 0
        self._ports = cycle(ports)
        self._upstream = upstream

    async def forward(self, client_reader: asyncio.StreamReader, client_writer: asyncio.StreamWriter) -> None:
        """Serves one connection until either side closes it."""
        with closing(client_writer), suppress(OSError):
            reader, writer = await asyncio.open_connection("127.0.0.1", next(self._ports), ssl=self._upstream)
            responses = asyncio.create_task(_copy(reader, client_writer))
            with closing(writer):
                await self._copy_delayed(client_reader, writer)
            await responses

    async def _copy_delayed(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Delays the start of each request. Its body follows at once, because a client sends one request at a time."""
        while chunk := await reader.read(_CHUNK_BYTES):
            if chunk.startswith(_METHODS):
                self.requests += 1
                await asyncio.sleep(self.delay_s)
            writer.write(chunk)


def start_proxy(ports: Sequence[int], certificates: Certificates | None = None) -> Proxy:
    """Starts a proxy that runs until the process exits. With `certificates` it terminates TLS, so that it sees the requests."""
    listening, upstream = _contexts(certificates) if certificates else (None, None)
    proxy, loop = Proxy(ports, upstream), asyncio.new_event_loop()
    loop.run_until_complete(asyncio.start_server(proxy.forward, "127.0.0.1", proxy.port, ssl=listening))
    Thread(target=loop.run_forever, daemon=True).start()
    return proxy


def _contexts(certificates: Certificates) -> tuple[ssl.SSLContext, ssl.SSLContext]:
    """Returns the contexts of both sides. The proxy acts as the administrator, so its clients need a certificate too."""
    listening = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=certificates.authority)
    listening.verify_mode = ssl.CERT_REQUIRED
    listening.load_cert_chain(certificates.certificate("tls"), certificates.key("tls"))
    upstream = ssl.create_default_context(cafile=certificates.authority)
    upstream.load_cert_chain(certificates.certificate("admin"), certificates.key("admin"))
    return listening, upstream


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer), suppress(OSError):
        while chunk := await reader.read(_CHUNK_BYTES):
            writer.write(chunk)
