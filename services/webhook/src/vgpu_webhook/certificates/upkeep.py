"""Ensures that the server always presents a valid certificate that the API server trusts."""

import asyncio
import ssl
from collections.abc import Callable
from datetime import datetime
from typing import Protocol

import structlog
from cryptography import x509
from cryptography.hazmat.primitives import hashes

from vgpu_daemon.faults import Fault
from vgpu_daemon.kernel import syscalls
from vgpu_daemon.waiting import is_set_within
from vgpu_kube.errors import ApiConflict, ApiRejected, ApiUnavailable
from vgpu_webhook.certificates.policy.pair import BadCertificate, KeyPair
from vgpu_webhook.cluster.write_limit import WriteDeferred
from vgpu_webhook.entries.entries import WebhookEntries
from vgpu_webhook.metrics import Metrics

_log = structlog.get_logger()

_POLL_S = 5.0
_PROPAGATION_S = 5.0  # the time for every API server to see a new CA


class CertificateSource(Protocol):
    """Where the certificate comes from."""

    async def pair(self) -> KeyPair: ...


class Certificates:
    """Maintains the server's TLS `context`. New connections get a new certificate, and open ones continue.

    `fingerprint` is the SHA-256 digest of the certificate, once there is one.
    """

    def __init__(self, entries: WebhookEntries, metrics: Metrics, *, now: Callable[[], datetime]) -> None:
        self._now = now
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.minimum_version = ssl.TLSVersion.TLSv1_2
        self.fingerprint = b""
        self._entries = entries
        self._metrics = metrics
        self._current: KeyPair | None = None
        self._is_loaded = asyncio.Event()
        self._changed = asyncio.Event()
        self._fault = Fault()

    @property
    def fault(self) -> str | None:
        """Why the API server cannot trust this webhook. A failed renewal is no fault until the certificate expires."""
        if self._current is None:
            return self._fault.reason or "there is no certificate yet"
        return None if self._now() < self._current.ends_at else f"the certificate has expired: {self._fault.reason}"

    def poll_now(self) -> None:
        """Triggers the next poll now, because the certificate may have changed."""
        self._changed.set()

    async def wait_loaded(self) -> None:
        """Returns when `context` has a certificate."""
        await self._is_loaded.wait()

    async def serve(self, source: CertificateSource) -> None:
        """Keeps the certificate valid until cancelled."""
        while True:
            self._changed.clear()
            try:
                await self._install(await source.pair())
                self._fault.end()
            except ApiConflict:
                pass  # another replica wrote first, and the watch will deliver its change
            except WriteDeferred as exc:
                self._fault.begins(str(exc))
            except (BadCertificate, ApiUnavailable, ApiRejected) as exc:
                if self._fault.begins(str(exc)):
                    _log.error("certificate renewal failed", reason=str(exc))
            self._metrics.certificate_fault.set(bool(self._fault.reason or self._entries.update_error))
            await is_set_within(self._changed, _POLL_S)

    async def _install(self, pair: KeyPair) -> None:
        if pair == self._current:
            return
        if pair.authority:
            await self._entries.publish_authority(pair.authority)
            if self._current is not None:
                await asyncio.sleep(_PROPAGATION_S)
        _load(self.context, pair)
        self._current = pair
        self.fingerprint = x509.load_pem_x509_certificate(pair.certificate).fingerprint(hashes.SHA256())
        self._metrics.certificate_end.set(pair.ends_at.timestamp())
        self._is_loaded.set()


def _load(context: ssl.SSLContext, pair: KeyPair) -> None:
    """Loads the pair through an anonymous file in memory, because Python's ssl module reads only files."""
    with open(syscalls.memfd_create("certificate"), "wb") as file:
        file.write(pair.key + b"\n" + pair.certificate)
        file.flush()
        context.load_cert_chain(f"/proc/self/fd/{file.fileno()}")
