"""The generated certificate, which all replicas share through one Secret. Any replica may renew it."""

import base64
import binascii
from collections.abc import Callable, Coroutine
from datetime import datetime
from typing import Any

import structlog
from cryptography import x509

from vgpu_kube import fields
from vgpu_kube.cluster.watched import WatchCache
from vgpu_kube.connection import KubeApi
from vgpu_webhook.admission import Document
from vgpu_webhook.certificates.policy.pair import BadCertificate, KeyPair, make_pair, needs_renewal, parse_pair
from vgpu_webhook.cluster.write_limit import WriteLimit

_log = structlog.get_logger()

NAME = "vgpu-webhook"
"""The name of the Service, and of the Secret. The manifests of `components/webhook` have both."""


class SharedCertificate:
    """The certificate in the Secret, which the manifests create empty.

    The webhook may not create Secrets, because that would let it obtain the tokens of other ServiceAccounts.
    """

    def __init__(self, api: KubeApi, namespace: str, on_change: Callable[[], None]) -> None:
        self._api = api
        self._namespace = namespace
        path = f"/api/v1/namespaces/{namespace}/secrets"
        self._path = f"{path}/{NAME}"
        self._secrets = WatchCache[Document](api, path, dict, fields=f"metadata.name={NAME}", on_change=lambda *_: on_change())
        self._limit = WriteLimit(f"secrets/{NAME}", burst=5, interval_s=600)

    def background(self) -> dict[str, Coroutine[Any, Any, None]]:
        """Returns the task that watches the Secret. It runs until cancelled."""
        return {"secret": self._secrets.serve()}

    async def pair(self) -> KeyPair:
        """Returns the pair in the Secret, after replacing it if it is missing, invalid or due for renewal.

        Raises:
            BadCertificate: the Secret does not exist.
            ApiConflict: another replica has just written a new pair, which the watch will deliver.
            ApiUnavailable, ApiRejected: the new pair cannot be written.
            WriteDeferred: too many pairs were written recently.
        """
        await self._secrets.wait_listed()
        secret = self._secrets.get(self._namespace, NAME)
        if secret is None:
            raise BadCertificate(f"the Secret {self._namespace}/{NAME} is missing: apply the manifests of the webhook again")
        now = self._api.now()  # the API server verifies the certificate by its own clock
        stored, host = _stored(secret, now), f"{NAME}.{self._namespace}.svc"
        if stored is not None and not needs_renewal(stored, now) and _is_for(stored, host):
            return stored
        self._limit.check()
        generated = make_pair(host, now, replaces=_file(secret, "tls.crt"))
        await self._api.request("PUT", self._path, body={**secret, "data": _data(generated)})
        self._limit.note_write()
        _log.info("certificate generated")
        return generated


def _stored(secret: Document, now: datetime) -> KeyPair | None:
    certificate, key, authority = (_file(secret, name) for name in ("tls.crt", "tls.key", "ca.crt"))
    try:
        return parse_pair(certificate=certificate, key=key, authority=authority, now=now)
    except BadCertificate:
        return None


def _file(secret: Document, name: str) -> bytes:
    try:
        return base64.b64decode(fields.mapping(secret, "data").get(name, ""))
    except binascii.Error:
        return b""


def _is_for(pair: KeyPair, host: str) -> bool:
    """Whether the certificate is for this host. It is not in a Secret that was restored into another namespace."""
    extensions = (extension.value for extension in x509.load_pem_x509_certificate(pair.certificate).extensions)
    names = (extension for extension in extensions if isinstance(extension, x509.SubjectAlternativeName))
    return any(x509.DNSName(host) in alternative_names for alternative_names in names)


def _data(pair: KeyPair) -> dict[str, str]:
    files = {"tls.crt": pair.certificate, "tls.key": pair.key, "ca.crt": pair.authority}
    return {name: base64.b64encode(text).decode() for name, text in files.items()}
