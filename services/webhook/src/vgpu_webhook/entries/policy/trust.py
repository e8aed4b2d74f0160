"""Which authorities the API server should trust: the `caBundle` of each entry of a webhook configuration."""

import base64
from collections.abc import Sequence
from datetime import datetime

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from vgpu_webhook.admission import Document

# cert-manager's injector writes the `caBundle` of a configuration that has an annotation with this prefix.
_INJECTED = "cert-manager.io/inject-"
# The number of other CAs that stay in a bundle. Replicas that serve different certificates must not evict each other's.
_MOST_OTHERS = 8


def with_trust(configuration: Document, authority: bytes, now: datetime) -> Document:
    """The configuration in which each entry trusts the authority. It is the same if all did, and none has too many others.

    The others that were added last stay until they expire, because a replica may still serve a certificate of theirs.
    """
    if any(name.startswith(_INJECTED) for name in configuration["metadata"].get("annotations") or ()):
        return configuration
    wanted = x509.load_pem_x509_certificates(authority)
    before = configuration.get("webhooks") or []
    after = [_trusting(entry, wanted, now) for entry in before]
    return configuration if after == before else {**configuration, "webhooks": after}


def _trusting(entry: Document, wanted: Sequence[x509.Certificate], now: datetime) -> Document:
    trusted = _authorities(entry["clientConfig"].get("caBundle") or "")
    if set(wanted) <= set(trusted) and len(trusted) <= len(wanted) + _MOST_OTHERS:
        return entry
    kept = [authority for authority in trusted if authority not in wanted and authority.not_valid_after_utc > now][:_MOST_OTHERS]
    bundle = b"".join(authority.public_bytes(Encoding.PEM) for authority in (*wanted, *kept))
    return {**entry, "clientConfig": {**entry["clientConfig"], "caBundle": base64.b64encode(bundle).decode()}}


def _authorities(bundle: str) -> list[x509.Certificate]:
    """Returns the certificates in a `caBundle`. Empty if it cannot be parsed, because the API server then trusts no CA."""
    try:
        return x509.load_pem_x509_certificates(base64.b64decode(bundle))
    except ValueError:
        return []
