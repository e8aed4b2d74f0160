"""The Secret and the webhook configurations stay bounded in size and in write rate, even if their writers disagree."""

import asyncio
import base64
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from structlog.testing import capture_logs

from vgpu_kube.cluster.watched import WatchCache
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.clocks import Clocks
from vgpu_testkit.webhook.objects import webhook_configuration
from vgpu_testkit.webhook.served import new_pair
from vgpu_testkit.webhook.slices import Object
from vgpu_webhook.certificates.mounted import MountedCertificate
from vgpu_webhook.certificates.policy.pair import KeyPair, make_pair
from vgpu_webhook.certificates.shared import SharedCertificate
from vgpu_webhook.certificates.upkeep import Certificates
from vgpu_webhook.entries.entries import WebhookEntries
from vgpu_webhook.metrics import Metrics

VALIDATING, MUTATING = "validatingwebhookconfigurations", "mutatingwebhookconfigurations"
SECRET = {"metadata": {"namespace": "gpus", "name": "vgpu-webhook"}}
PACED = "another client keeps reverting the webhook's updates"


@dataclass
class Replica:
    entries: WebhookEntries
    certificates: Certificates
    metrics: Metrics

    def metric(self, name: str) -> float | None:
        return self.metrics.registry.get_sample_value(f"vgpu_webhook_certificate_{name}")


@pytest.fixture(autouse=True)
def clocks(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> Clocks:
    bench.server.put(VALIDATING, webhook_configuration("pods"))
    bench.server.put("secrets", SECRET)
    return Clocks(bench.server, monkeypatch)


async def start(bench: Bench, namespace: str = "gpus", folder: Path | None = None) -> Replica:
    entries, metrics = WebhookEntries(bench.api, release=lambda: None), Metrics()
    certificates = Certificates(entries, metrics, now=bench.api.now)
    if folder is None:
        own = SharedCertificate(bench.api, namespace, on_change=certificates.poll_now)
        work = {**own.background(), "certificate": certificates.serve(own)}
    else:
        work = {"certificate": certificates.serve(MountedCertificate(folder, now=bench.api.now))}
    await bench.start({**entries.background(), **work})
    return Replica(entries, certificates, metrics)


async def start_reverter(bench: Bench, resource: str, wanted: Object, is_enabled: Callable[[], bool] = lambda: True) -> None:
    """A controller that restores its object 0.1 s after each change, as GitOps self-healing does."""
    changed, metadata = asyncio.Event(), wanted["metadata"]
    root = "/api/v1" if resource == "secrets" else "/apis/admissionregistration.k8s.io/v1"
    fields = f"metadata.name={metadata['name']}"
    watch = WatchCache(bench.api, f"{root}/{resource}", dict, fields=fields, on_change=lambda *_: changed.set())

    async def revert() -> None:
        while await changed.wait():
            await bench.time.advance(0.1)
            changed.clear()
            stored = bench.server.get(resource, metadata["name"], metadata.get("namespace", ""))
            if is_enabled() and stored | {"metadata": metadata} != wanted:
                bench.server.put(resource, wanted)

    await bench.start({"reverter": revert(), "reverter's watch": watch.serve()})


def mount(folder: Path, pair: KeyPair) -> Path:
    folder.mkdir(exist_ok=True)
    for name, text in {"tls.crt": pair.certificate, "tls.key": pair.key, "ca.crt": pair.authority}.items():
        (folder / name).write_bytes(text)
    return folder


def client(bench: Bench, resource: str = VALIDATING) -> Object:
    return dict(bench.server.get(resource, "vgpu-manager")["webhooks"][0]["clientConfig"])


def bundle(bench: Bench, resource: str = VALIDATING) -> bytes:
    return base64.b64decode(client(bench, resource)["caBundle"])


def secret(bench: Bench, name: str) -> bytes:
    return base64.b64decode(bench.server.get("secrets", "vgpu-webhook", "gpus")["data"][name])


def writes(bench: Bench, resource: str) -> int:
    return bench.server.requests.count(f"update {resource}")


@pytest.mark.parametrize("days_ahead", [(0, 0.01), (2, 2), (200, 0), (0, 4000), (0, -4000)])
async def test_replicas_with_different_clocks_agree_on_a_certificate_that_the_api_server_accepts(
    bench: Bench, clocks: Clocks, days_ahead: tuple[float, float]
) -> None:
    replicas = []
    for days in days_ahead:
        with clocks.ahead(days=days):
            replicas.append(await start(bench))

    await bench.time.advance(120)

    assert (writes(bench, "secrets"), bundle(bench).count(b"BEGIN")) == (1, 1)
    assert len(bench.server.versions(VALIDATING)) == 4  # the manifest's, with paths, with the CA, and with the next paths
    stored = x509.load_pem_x509_certificate(secret(bench, "tls.crt"))
    assert stored.not_valid_before_utc < bench.server.now() < stored.not_valid_after_utc
    assert [replica.metric("end_seconds") for replica in replicas] == [stored.not_valid_after_utc.timestamp()] * 2
    assert [replica.certificates.fault for replica in replicas] == [None, None]


async def test_replica_whose_clock_is_behind_accepts_a_new_mounted_certificate(
    bench: Bench, clocks: Clocks, tmp_path: Path
) -> None:
    with clocks.ahead(days=-2):
        replica = await start(bench, folder=mount(tmp_path, new_pair()))

    await bench.time.advance(6)

    assert replica.certificates.fault is None


async def test_bundle_with_too_many_authorities_shrinks_to_the_newest_authorities(bench: Bench) -> None:
    await start(bench)
    await bench.close()
    others = [new_pair().authority for _ in range(300)]
    grown = bench.server.get(VALIDATING, "vgpu-manager")
    grown["webhooks"][0]["clientConfig"]["caBundle"] = base64.b64encode(b"".join(others) + bundle(bench)).decode()
    bench.server.put(VALIDATING, grown)
    bench.server.requests.clear()

    await start(bench)
    await start(bench)
    await bench.time.advance(50)  # less than the age at which paths are replaced

    assert bundle(bench) == secret(bench, "ca.crt") + b"".join(others[:8])
    assert writes(bench, VALIDATING) == 1


async def test_replica_whose_mounted_certificate_is_outdated_stays_trusted_in_a_bounded_bundle(
    bench: Bench, tmp_path: Path
) -> None:
    old = new_pair()
    await start(bench, folder=mount(tmp_path / "late", old))
    await start(bench, folder=mount(tmp_path / "updated", old))
    await bench.time.advance(70)  # past the new paths that follow a start
    bench.server.requests.clear()

    for _ in range(12):
        mount(tmp_path / "updated", new := new_pair())
        await bench.time.advance(31)
        assert old.authority in bundle(bench)
        assert new.authority in bundle(bench)

    assert (bundle(bench).count(b"BEGIN"), writes(bench, VALIDATING)) == (9, 13)


async def test_two_installations_share_the_bundle(bench: Bench) -> None:
    bench.server.put("secrets", {"metadata": {"namespace": "other", "name": "vgpu-webhook"}})
    await start(bench)
    await start(bench, "other")

    await bench.time.advance(120)

    assert (writes(bench, "secrets"), len(bench.server.versions(VALIDATING)), bundle(bench).count(b"BEGIN")) == (2, 5, 2)


async def test_reverted_configuration_is_updated_twice_a_minute_by_each_replica_until_the_conflict_ends(bench: Bench) -> None:
    is_reverting = True
    await start_reverter(bench, VALIDATING, webhook_configuration("pods"), lambda: is_reverting)

    with capture_logs() as logs:
        replicas = [await start(bench), await start(bench)]
        await bench.time.advance(620)

    assert sum("path" in version["webhooks"][0]["clientConfig"]["service"] for version in bench.server.versions(VALIDATING)) == 60
    assert [entry["resource"] for entry in logs if entry["event"] == PACED] == [f"{VALIDATING}/vgpu-manager"] * 2
    assert [replica.metric("fault") for replica in replicas] == [1, 1]

    is_reverting = False
    await bench.time.advance(30)
    assert bundle(bench) == secret(bench, "ca.crt")
    await bench.time.advance(310)
    assert [replica.metric("fault") for replica in replicas] == [0, 0]


async def test_reverted_configuration_delays_neither_the_others_nor_a_renewal_for_ever(bench: Bench, tmp_path: Path) -> None:
    replica = await start(bench, folder=mount(tmp_path, new_pair()))
    await start_reverter(bench, VALIDATING, webhook_configuration("pods"))
    await bench.time.advance(10)
    renewed = make_pair("vgpu-webhook.gpus.svc", datetime.now(UTC) - timedelta(minutes=5))

    await bench.put(MUTATING, webhook_configuration("old-names"))
    assert bundle(bench, MUTATING).count(b"BEGIN") == 1
    mount(tmp_path, renewed)
    await bench.time.advance(15)
    assert replica.metric("end_seconds") != renewed.ends_at.timestamp()
    await bench.time.advance(25)

    assert replica.metric("end_seconds") == renewed.ends_at.timestamp()
    assert (replica.entries.fault, replica.certificates.fault) == (None, None)


async def test_reverted_secret_gets_a_certificate_every_ten_minutes_from_each_replica(bench: Bench) -> None:
    await start_reverter(bench, "secrets", SECRET)

    with capture_logs() as logs:
        replicas = [await start(bench), await start(bench)]
        await bench.time.advance(1300)

    assert sum("data" in version for version in bench.server.versions("secrets")) == 14
    assert bundle(bench).count(b"BEGIN") == 9
    assert [(entry["event"], entry["resource"]) for entry in logs if entry["log_level"] != "info"] == [
        (PACED, "secrets/vgpu-webhook")
    ] * 2
    assert [(replica.certificates.fault, replica.metric("fault")) for replica in replicas] == [(None, 1)] * 2


async def test_path_from_a_clock_that_was_ahead_is_replaced(bench: Bench) -> None:
    future = webhook_configuration("pods")
    future["webhooks"][0]["clientConfig"]["service"]["path"] = path = f"/4070908800-{'a' * 32}/pods"
    bench.server.put(VALIDATING, future)

    await start(bench)
    assert client(bench)["service"]["path"] != path

    await bench.put(VALIDATING, future)
    assert client(bench)["service"]["path"] != path
