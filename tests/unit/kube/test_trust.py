"""Which API servers the services and `kubectl vgpu` trust, over real TLS and with the shipped periods."""

import asyncio
import ssl
from contextlib import aclosing, asynccontextmanager
from functools import partial

import pytest
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID
from kubernetes_asyncio.config import incluster_config

from vgpu_kube.connection import KubeApi, connect
from vgpu_kube.errors import ApiUnavailable
from vgpu_kube.http.trust import TrustStore
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_kubectl.transport.http import HttpClient
from vgpu_kubectl.transport.in_cluster import InCluster
from vgpu_simulator.polling import PATIENCE_S
from vgpu_testkit.api.tls import authority, leaf, serving

pytestmark = pytest.mark.usefixtures("virtual_time")

OLD, NEW, AGED = authority(), authority(), authority(has_key_ids=False)
AGED_TOO, ISSUING, SELF_SIGNED = authority(has_key_ids=False), authority("issuing", issuer=OLD), leaf(None)
LEAF = leaf(OLD)
BROKEN_BLOCK = b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"

# The CA file, the server's chain, and whether client-go trusts it.
CASES = {
    "current kubeadm": (OLD.pem, [LEAF], True),
    "no key identifiers": (AGED.pem, [leaf(AGED)], True),
    "intermediate CA in the file": (ISSUING.pem, [leaf(ISSUING)], True),
    "intermediate CA from the server": (OLD.pem, [leaf(ISSUING), ISSUING], True),
    "the server's own certificate in the file": (LEAF.pem, [LEAF], True),
    "self-signed": (SELF_SIGNED.pem, [SELF_SIGNED], True),
    "successor of an aged CA": (AGED.pem + NEW.pem, [leaf(NEW)], True),
    "aged CA after its successor": (NEW.pem + AGED.pem, [leaf(AGED)], True),
    "first of two aged CAs": (AGED.pem + AGED_TOO.pem, [leaf(AGED)], True),
    "second of two aged CAs": (AGED.pem + AGED_TOO.pem, [leaf(AGED_TOO)], True),
    "comment and broken block in the file": ("# Főtanúsítvány\n".encode() + BROKEN_BLOCK + OLD.pem, [LEAF], True),
    "CRLF in the file": (OLD.pem.replace(b"\n", b"\r\n"), [LEAF], True),
    "another CA of the same name": (NEW.pem, [LEAF], False),
    "none of several namesakes": (AGED.pem + NEW.pem, [leaf(AGED_TOO)], False),
    "intermediate CA missing": (OLD.pem, [leaf(ISSUING)], False),
    "issued by a certificate that is not a CA": (LEAF.pem, [leaf(LEAF, name="forged"), LEAF], False),
    "expired": (OLD.pem, [leaf(OLD, days_left=-1)], False),
    "another host": (OLD.pem, [leaf(OLD, names=[x509.DNSName("kubernetes.default")])], False),
    "client certificate": (OLD.pem, [leaf(OLD, usage=ExtendedKeyUsageOID.CLIENT_AUTH)], False),
}


@asynccontextmanager
async def service(kubeconfig):
    api = KubeApi(partial(connect, kubeconfig, user_agent="test"))
    try:
        yield api
    finally:
        await api.close()


@pytest.fixture
def is_trusted(virtual_time):
    async def attempt(request):
        try:
            with virtual_time.paused():  # the kernel may delay a segment of the handshake
                await request()
        except (ApiUnavailable, ApiFailed) as exc:
            if "certificate verify failed" not in str(exc):
                raise
            return False
        return True

    return attempt


@pytest.fixture(autouse=True)
def outside_a_pod(monkeypatch):
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)


@pytest.fixture(params=["service in a pod", "service with a kubeconfig", "kubectl vgpu in a pod"])
def program(request, tmp_path, monkeypatch, is_trusted):
    """Starts a program with this CA file against a server with this chain. Yields the server, and a test of its trust."""

    @asynccontextmanager
    async def start(ca_file, chain):
        (tmp_path / "ca.crt").write_bytes(ca_file)
        (tmp_path / "token").write_text("abc")
        async with serving(tmp_path, *chain) as server, service(server.write_kubeconfig()) as api:
            if request.param.endswith("in a pod"):
                (tmp_path / "kubeconfig").unlink()
                monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
                monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(server.port))
                monkeypatch.setattr(incluster_config, "SERVICE_TOKEN_FILENAME", str(tmp_path / "token"))
                monkeypatch.setattr(incluster_config, "SERVICE_CERT_FILENAME", str(tmp_path / "ca.crt"))
            get = partial(api.request, "GET", "/version")
            if request.param.startswith("kubectl"):
                get = partial(asyncio.to_thread, HttpClient(InCluster(tmp_path)).request, "/version", PATIENCE_S, 100)
            yield server, partial(is_trusted, get)

    return start


@pytest.mark.parametrize("case", CASES)
async def test_server_is_trusted_exactly_when_client_go_trusts_it(program, case):
    ca_file, chain, expected = CASES[case]

    async with program(ca_file, chain) as (_, trusts):
        assert [await trusts(), await trusts()] == [expected, expected]


@pytest.mark.parametrize("is_published", [True, False], ids=["rotation", "control: the file stays"])
@pytest.mark.parametrize("old", [OLD, AGED], ids=["current CA", "aged CA"])
async def test_rotation_is_followed_within_ten_seconds(program, virtual_time, tmp_path, old, is_published):
    async with program(old.pem, [leaf(old)]) as (server, trusts):
        assert await trusts()
        if is_published:
            (tmp_path / "ca.crt").write_bytes(old.pem + NEW.pem)
        server.restart_with(leaf(NEW))
        await virtual_time.advance(10)

        assert await trusts() is is_published


async def test_removed_ca_is_dropped_although_a_connection_is_open(program, virtual_time, tmp_path):
    async with program(OLD.pem + NEW.pem, [LEAF]) as (server, trusts):
        assert await trusts()
        (tmp_path / "ca.crt").write_bytes(NEW.pem)
        await virtual_time.advance(10)
        assert not await trusts()

        server.restart_with(leaf(NEW))
        assert await trusts()


@pytest.mark.parametrize("content", [None, b"", BROKEN_BLOCK], ids=["missing", "empty", "invalid"])
async def test_file_that_breaks_keeps_the_last_cas_until_it_is_repaired(program, virtual_time, tmp_path, content):
    ca_file = tmp_path / "ca.crt"
    async with program(OLD.pem, [LEAF]) as (server, trusts):
        assert await trusts()
        ca_file.unlink() if content is None else ca_file.write_bytes(content)
        server.restart_with(LEAF)
        await virtual_time.advance(10)
        assert await trusts()

        ca_file.write_bytes(NEW.pem)
        await virtual_time.advance(10)
        assert not await trusts()


async def test_file_without_a_certificate_is_named(program):
    with pytest.raises((ApiUnavailable, ApiFailed), match=r"/ca\.crt has no valid PEM certificate"):
        async with program(BROKEN_BLOCK, [LEAF]) as (_, trusts):
            await trusts()


async def test_ca_that_verified_the_server_is_tried_first_from_then_on(program, virtual_time):
    async with program(AGED.pem + AGED_TOO.pem, [leaf(AGED)]) as (server, trusts):
        for issuer in (AGED, AGED_TOO):
            server.restart_with(leaf(issuer))
            assert await trusts()
            server.restart_with(leaf(issuer))
            await virtual_time.advance(1)
            before = server.handshakes

            assert (await trusts(), server.handshakes - before) == (True, 1)


async def test_file_is_read_at_most_every_ten_seconds_and_only_a_change_builds_a_context(tmp_path, virtual_time):
    (ca_file := tmp_path / "ca.crt").write_bytes(OLD.pem)
    store = TrustStore(ca_file)
    first = store.contexts()
    await virtual_time.advance(10)
    assert store.contexts() == first

    ca_file.write_bytes(NEW.pem)
    await virtual_time.advance(9)
    assert store.contexts() == first
    await virtual_time.advance(1)
    assert store.contexts() != first


async def test_running_watch_survives_a_rotation(tmp_path, virtual_time, is_trusted):
    (tmp_path / "ca.crt").write_bytes(OLD.pem)
    async with (
        serving(tmp_path, LEAF) as server,
        service(server.write_kubeconfig()) as api,
        aclosing(api.watch("/x", query={}, timeout_s=300)) as events,
    ):
        assert await anext(events) == {"type": "ADDED"}
        (tmp_path / "ca.crt").write_bytes(OLD.pem + NEW.pem)
        await virtual_time.advance(10)
        assert await is_trusted(partial(api.request, "GET", "/version"))

        await server.watches[0].write(b'{"type": "DELETED"}\n')
        assert await anext(events) == {"type": "DELETED"}


@pytest.mark.parametrize(
    ("cluster", "certificate", "expected"),
    [
        ({"certificate-authority": "ca.crt", "tls-server-name": "api"}, leaf(OLD, names=[x509.DNSName("api")]), True),
        ({"certificate-authority": "ca.crt", "tls-server-name": "api"}, leaf(OLD, name="api", names=()), False),
        ({"insecure-skip-tls-verify": True}, leaf(NEW), True),
        ({}, LEAF, False),
        ({}, leaf(NEW), True),
    ],
    ids=["another name", "name only in the common name", "insecure", "not one of the system's CAs", "one of the system's CAs"],
)
async def test_tls_settings_of_a_kubeconfig_apply(tmp_path, monkeypatch, is_trusted, cluster, certificate, expected):
    (tmp_path / "ca.crt").write_bytes(OLD.pem)
    (tmp_path / "system.crt").write_bytes(NEW.pem)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "system.crt"))

    async with serving(tmp_path, certificate) as server, service(server.write_kubeconfig(cluster=cluster)) as api:
        assert await is_trusted(partial(api.request, "GET", "/version")) is expected


async def test_client_certificate_is_presented_also_after_a_rotation(tmp_path, virtual_time, is_trusted):
    user = leaf(OLD, usage=ExtendedKeyUsageOID.CLIENT_AUTH)
    for name, content in {"ca.crt": OLD.pem, "user.crt": user.pem, "user.key": user.key_pem}.items():
        (tmp_path / name).write_bytes(content)
    credentials = {"client-certificate": "user.crt", "client-key": "user.key"}

    async with serving(tmp_path, LEAF) as server, service(server.write_kubeconfig(user=credentials)) as api:
        server.context.load_verify_locations(cadata=OLD.pem.decode())
        server.context.verify_mode = ssl.CERT_REQUIRED
        assert await is_trusted(partial(api.request, "GET", "/version"))

        (tmp_path / "ca.crt").write_bytes(NEW.pem)
        server.restart_with(leaf(NEW))
        await virtual_time.advance(10)
        assert await is_trusted(partial(api.request, "GET", "/version"))
