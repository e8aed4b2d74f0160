"""Replicas generate, share and renew one certificate (`SharedCertificate`), and the API server can always verify it."""

import asyncio
import base64
import ssl
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

import pytest

from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import webhook_configuration
from vgpu_webhook.certificates.policy.pair import make_pair
from vgpu_webhook.certificates.shared import SharedCertificate
from vgpu_webhook.certificates.upkeep import Certificates
from vgpu_webhook.entries.entries import WebhookEntries
from vgpu_webhook.metrics import Metrics

VALIDATING = "validatingwebhookconfigurations"
SECRET = {"metadata": {"namespace": "gpus", "name": "vgpu-webhook"}}


@dataclass
class Calendar:
    """The API server's date. It starts in the past, because OpenSSL verifies certificates against the real date."""

    day: int = 0
    first: datetime = datetime.now(UTC) - timedelta(days=200)

    def now(self) -> datetime:
        return self.first + timedelta(days=self.day)


@dataclass
class Replica:
    bench: Bench
    certificates: Certificates
    metrics: Metrics

    @property
    def fault_metric(self) -> float | None:
        return self.metrics.registry.get_sample_value("vgpu_webhook_certificate_fault")

    def handshake(self) -> str:
        """The served certificate, verified as by the API server: against the CA bundle and the name of the Service."""
        bundle = self.bench.server.get(VALIDATING, "vgpu-manager")["webhooks"][0]["clientConfig"]["caBundle"]
        trust = ssl.create_default_context(cadata=base64.b64decode(bundle).decode())
        up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
        client = trust.wrap_bio(down, up, server_hostname="vgpu-webhook.gpus.svc")
        for side in (client, self.certificates.context.wrap_bio(up, down, server_side=True), client):
            with suppress(ssl.SSLWantReadError):
                side.do_handshake()
        return ssl.DER_cert_to_PEM_cert(client.getpeercert(binary_form=True) or b"")


@pytest.fixture(autouse=True)
def calendar(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> Calendar:
    found = Calendar()
    monkeypatch.setattr(bench.api, "now", found.now)
    return found


@pytest.fixture(autouse=True)
def applied(bench: Bench) -> None:
    bench.server.put(VALIDATING, webhook_configuration("pods"))
    bench.server.put("secrets", SECRET)


async def start(bench: Bench) -> Replica:
    entries, metrics = WebhookEntries(bench.api, release=lambda: None), Metrics()
    certificates = Certificates(entries, metrics, now=bench.api.now)
    source = SharedCertificate(bench.api, "gpus", on_change=certificates.poll_now)
    await bench.start({**entries.background(), **source.background(), "certificate": certificates.serve(source)})
    return Replica(bench, certificates, metrics)


def stored(bench: Bench) -> str:
    return base64.b64decode(bench.server.get("secrets", "vgpu-webhook", "gpus")["data"]["tls.crt"]).decode()


async def test_replicas_that_start_together_serve_the_same_certificate(bench: Bench) -> None:
    replicas = await asyncio.gather(start(bench), start(bench))

    assert [(replica.handshake(), replica.certificates.fault, replica.fault_metric) for replica in replicas] == [
        (stored(bench), None, 0)
    ] * 2


async def test_certificate_that_is_not_due_is_reused_and_trusted_after_a_restart(bench: Bench, calendar: Calendar) -> None:
    first = (await start(bench)).handshake()
    await bench.close()
    bench.server.put(VALIDATING, webhook_configuration("pods"))
    calendar.day = 184

    assert (await start(bench)).handshake() == first


async def test_due_certificate_is_renewed_and_served_once_api_servers_trust_it(bench: Bench, calendar: Calendar) -> None:
    replicas = await asyncio.gather(start(bench), start(bench))
    first = stored(bench)

    calendar.day = 186
    await bench.time.advance(6)
    assert stored(bench) != first
    assert [replica.handshake() for replica in replicas] == [first] * 2

    await bench.time.advance(5)
    assert [replica.handshake() for replica in replicas] == [stored(bench)] * 2


@pytest.mark.parametrize("content", ["", "x", "Z2FyYmFnZQ=="])
async def test_corrupt_secret_is_replaced(bench: Bench, content: str) -> None:
    bench.server.put("secrets", {**SECRET, "data": {"tls.crt": content, "tls.key": content}})

    assert (await start(bench)).handshake() == stored(bench)


async def test_replica_is_not_ready_until_the_secret_exists(bench: Bench) -> None:
    bench.server.delete("secrets", "vgpu-webhook", "gpus")
    replica = await start(bench)
    assert "gpus/vgpu-webhook is missing" in str(replica.certificates.fault)

    await bench.put("secrets", SECRET)

    assert (replica.handshake(), replica.certificates.fault, replica.fault_metric) == (stored(bench), None, 0)


@pytest.mark.parametrize("failing", ["update secrets", f"update {VALIDATING}"])
async def test_failed_renewal_keeps_the_old_certificate_and_is_retried(bench: Bench, calendar: Calendar, failing: str) -> None:
    replica = await start(bench)
    first = stored(bench)

    bench.server.failures[failing] = 403
    calendar.day = 186
    await bench.time.advance(11)
    assert (replica.handshake(), replica.certificates.fault, replica.fault_metric) == (first, None, 1)

    bench.server.failures.clear()
    await bench.time.advance(11)
    assert replica.handshake() == stored(bench) != first
    assert replica.fault_metric == 0


async def test_replica_is_not_ready_once_its_certificate_has_expired(bench: Bench, calendar: Calendar) -> None:
    replica = await start(bench)

    bench.server.failures["update secrets"] = 503
    calendar.day = 366
    await bench.time.advance(6)

    assert "expired" in str(replica.certificates.fault)
    assert "cannot update secrets" in str(replica.certificates.fault)


async def test_certificate_that_was_restored_from_another_namespace_is_replaced(bench: Bench, calendar: Calendar) -> None:
    pair = make_pair("vgpu-webhook.old.svc", calendar.now())
    files = {"tls.crt": pair.certificate, "tls.key": pair.key, "ca.crt": pair.authority}
    bench.server.put("secrets", SECRET | {"data": {name: base64.b64encode(text).decode() for name, text in files.items()}})

    assert (await start(bench)).handshake() == stored(bench)
