"""Certificates of the kinds that real clusters have, and a TLS server on loopback whose certificate a test can replace."""

import asyncio
import json
import ssl
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

from aiohttp import web
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

from vgpu_simulator import polling
from vgpu_simulator.node.daemons import Daemon

LOOPBACK = x509.IPAddress(ip_address("127.0.0.1"))
_PEM = serialization.Encoding.PEM


@dataclass(frozen=True)
class Certificate:
    key: ec.EllipticCurvePrivateKey
    content: x509.Certificate
    has_key_ids: bool

    @property
    def pem(self) -> bytes:
        return self.content.public_bytes(_PEM)

    @property
    def key_pem(self) -> bytes:
        return self.key.private_bytes(_PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())


def authority(name: str = "kubernetes", *, issuer: Certificate | None = None, has_key_ids: bool = True) -> Certificate:
    """Makes a CA. kubeadm gives each one this name. Go has added key identifiers since 1.15."""
    usage = x509.KeyUsage(True, False, True, False, False, True, False, False, False)
    return _make(name, issuer, [(x509.BasicConstraints(ca=True, path_length=None), True), (usage, True)], has_key_ids, 365)


def leaf(
    issuer: Certificate | None,
    *,
    name: str = "kube-apiserver",
    names: Sequence[x509.GeneralName] = (LOOPBACK,),
    usage: x509.ObjectIdentifier = ExtendedKeyUsageOID.SERVER_AUTH,
    days_left: int = 365,
) -> Certificate:
    """Makes a certificate that is not a CA. Without `issuer`, it is self-signed."""
    extensions = [(x509.BasicConstraints(ca=False, path_length=None), True), (x509.ExtendedKeyUsage([usage]), False)]
    if names:
        extensions.append((x509.SubjectAlternativeName(names), False))
    return _make(name, issuer, extensions, issuer is not None and issuer.has_key_ids, days_left)


def _make(
    name: str, issuer: Certificate | None, extensions: list[tuple[x509.ExtensionType, bool]], has_key_ids: bool, days_left: int
) -> Certificate:
    key, subject, now = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string(f"CN={name}"), datetime.now(UTC)
    signer, issuer_name = (key, subject) if issuer is None else (issuer.key, issuer.content.subject)
    start, end = now - timedelta(days=30), now + timedelta(days=days_left)
    builder = x509.CertificateBuilder(issuer_name, subject, key.public_key(), x509.random_serial_number(), start, end)
    if has_key_ids:
        builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False)
        builder = builder.add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), False)
    for extension, is_critical in extensions:
        builder = builder.add_extension(extension, is_critical)
    return Certificate(key, builder.sign(signer, hashes.SHA256()), has_key_ids)


@dataclass
class TlsServer:
    """An API server that returns `status` and an empty object for any path. `handshakes` counts those that began."""

    folder: Path
    context: ssl.SSLContext = field(default_factory=lambda: ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER))
    port: int = 0
    status: int = 200
    handshakes: int = 0
    watches: list[web.StreamResponse] = field(default_factory=list)
    runner: web.ServerRunner | None = None

    def restart_with(self, *chain: Certificate) -> None:
        """Presents this chain from now on, and closes all connections."""
        (self.folder / "server.pem").write_bytes(b"".join(certificate.pem for certificate in chain) + chain[0].key_pem)
        self.context.load_cert_chain(self.folder / "server.pem")
        if self.runner:
            for connection in self.runner.server.connections:
                connection.force_close()

    def write_kubeconfig(self, *, cluster: Mapping[str, object] | None = None, user: Mapping[str, str] | None = None) -> Path:
        """Writes a kubeconfig for this server into `folder`. By default it has a token, and trusts `ca.crt` beside it."""
        tls = {"certificate-authority": "ca.crt"} if cluster is None else cluster
        document = {
            "current-context": "c",
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
            "clusters": [{"name": "c", "cluster": {"server": f"https://127.0.0.1:{self.port}", **tls}}],
            "users": [{"name": "u", "user": user or {"token": "abc"}}],
        }
        (self.folder / "kubeconfig").write_text(json.dumps(document))
        return self.folder / "kubeconfig"

    def count_handshake(self, *_: object) -> None:
        self.handshakes += 1

    async def respond(self, request: web.BaseRequest) -> web.StreamResponse:
        if "watch" not in request.query or self.status != 200:
            return web.json_response({}, status=self.status)
        self.watches.append(response := web.StreamResponse())
        await response.prepare(request)
        await response.write(b'{"type": "ADDED"}\n')
        return await asyncio.Future()


@asynccontextmanager
async def serving(folder: Path, *chain: Certificate) -> AsyncIterator[TlsServer]:
    server = TlsServer(folder)
    server.restart_with(*chain)
    server.context.sni_callback = server.count_handshake
    server.runner = web.ServerRunner(web.Server(server.respond, access_log=None, handler_cancellation=True), shutdown_timeout=0.1)
    await server.runner.setup()
    await web.TCPSite(server.runner, "127.0.0.1", 0, ssl_context=server.context).start()
    server.port = server.runner.addresses[0][1]
    try:
        yield server
    finally:
        await server.runner.cleanup()


async def check_outage_is_reported(daemon: Daemon, folder: Path) -> None:
    """Starts the service with an API server that it does not trust. Its metric must rise, and its liveness probe pass."""

    async def has_outage() -> bool:
        return (await daemon.metrics())["vgpu_api_server_unreachable_seconds"] > 0

    (folder / "ca.crt").write_bytes(authority().pem)
    async with serving(folder, leaf(authority())) as server:
        daemon.environment |= {"VGPU_NODE_NAME": "node-a", "KUBECONFIG": str(server.write_kubeconfig())}
        daemon.start()
        await daemon.ready(path="/livez")
        await polling.until(has_outage)
        assert await daemon.answer("/livez") == (200, "ok\n")
        daemon.kill()
        await _wait_for_handshakes(server)


async def _wait_for_handshakes(server: TlsServer) -> None:
    """Waits until a killed client's connections have ended. asyncio leaks one that it accepts just before the server closes."""
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port)  # it is accepted after all earlier ones
    writer.write_eof()
    await reader.read()
    writer.close()
    await writer.wait_closed()
    await asyncio.gather(*(task for task in asyncio.all_tasks() if "_accept_connection" in task.get_coro().__qualname__))
