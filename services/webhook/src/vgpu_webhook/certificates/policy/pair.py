"""Parses and generates a certificate with its key."""

from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import lru_cache

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from vgpu_state.errors import VgpuError

_LIFETIME = timedelta(days=365)
_RENEW_BEFORE = timedelta(days=180)
_CLOCK_SKEW = timedelta(hours=1)
# RFC 5280 requires it of an authority. Strict clients, such as Python 3.13's, reject one without it.
_SIGNS_CERTIFICATES = x509.KeyUsage(
    digital_signature=False,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    key_cert_sign=True,
    crl_sign=False,
    encipher_only=False,
    decipher_only=False,
)
_SUBJECT = "vgpu-webhook"


class BadCertificate(VgpuError):
    """Raised when a certificate cannot be used. The previous one stays in use."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyPair:
    """A certificate, its key and its CA, all in PEM.

    `authority` is the CA that the API server must trust. It is empty if another program maintains the `caBundle`.
    """

    certificate: bytes
    key: bytes = field(repr=False)
    authority: bytes
    ends_at: datetime


def parse_pair(*, certificate: bytes, key: bytes, authority: bytes, now: datetime) -> KeyPair:
    """Returns the pair, after checking that it is valid at `now`.

    Raises:
        BadCertificate: a part cannot be read, the key does not match, or the certificate has expired or is not yet valid.
    """
    leaf = _parse_leaf(certificate, key, authority)
    begins_at, ends_at = leaf.not_valid_before_utc, leaf.not_valid_after_utc
    if not begins_at <= now < ends_at:
        raise BadCertificate(
            f"the certificate in tls.crt has expired or is not yet valid: it is valid from {begins_at:%F %R} to {ends_at:%F %R} "
            "UTC"
        )
    return KeyPair(certificate=certificate, key=key, authority=authority, ends_at=ends_at)


@lru_cache(maxsize=1)  # Each poll parses the pair, which rarely changes, and validating a key is slow.
def _parse_leaf(certificate: bytes, key: bytes, authority: bytes) -> x509.Certificate:
    leaf = _read("tls.crt", x509.load_pem_x509_certificates, certificate)[0]
    private_key = _read("tls.key", lambda text: serialization.load_pem_private_key(text, password=None), key)
    if authority:
        _read("ca.crt", x509.load_pem_x509_certificates, authority)
    if leaf.public_key() != private_key.public_key():
        raise BadCertificate("tls.key is not the key of the certificate in tls.crt")
    return leaf


def _read[T](file: str, load: Callable[[bytes], T], text: bytes) -> T:
    try:
        return load(text)
    except (ValueError, TypeError, UnsupportedAlgorithm) as exc:
        raise BadCertificate(f"{file} cannot be read: {exc}") from exc


def needs_renewal(pair: KeyPair, now: datetime) -> bool:
    """Whether a generated certificate must be renewed, which is half a year before it expires."""
    return pair.ends_at - now < _RENEW_BEFORE


def make_pair(host: str, now: datetime, *, replaces: bytes = b"") -> KeyPair:
    """Generates a certificate for `host` with a new CA. The CA's key is discarded, so it never signs anything else.

    It is valid whenever the certificate that it `replaces` was, if that is one of ours. Otherwise two replicas whose clocks
    differ by months would replace each other's certificates for ever: one finds them due, the other not yet valid.
    """
    validity = _validity(now, replaces)
    authority_key, key = ec.generate_private_key(ec.SECP256R1()), ec.generate_private_key(ec.SECP256R1())
    # Two authorities of one name would be hard to tell apart in `caBundle`.
    issuer = _name(f"vgpu-webhook {now:%F %T}")
    authority_id = x509.SubjectKeyIdentifier.from_public_key(authority_key.public_key())
    authority = (
        _builder(issuer, issuer, authority_key.public_key(), validity)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_SIGNS_CERTIFICATES, critical=True)
        .add_extension(authority_id, critical=False)
        .sign(authority_key, hashes.SHA256())
    )
    certificate = (
        _builder(_name(_SUBJECT), issuer, key.public_key(), validity)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(host)]), critical=False)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(authority_id), critical=False)
        .sign(authority_key, hashes.SHA256())
    )
    return KeyPair(
        certificate=certificate.public_bytes(serialization.Encoding.PEM),
        key=key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()),
        authority=authority.public_bytes(serialization.Encoding.PEM),
        ends_at=certificate.not_valid_after_utc,
    )


def _validity(now: datetime, replaces: bytes) -> tuple[datetime, datetime]:
    begins_at, ends_at = now - _CLOCK_SKEW, now + _LIFETIME
    try:
        previous = x509.load_pem_x509_certificate(replaces)
    except ValueError:
        return begins_at, ends_at
    if previous.subject != _name(_SUBJECT):
        return begins_at, ends_at
    return min(begins_at, previous.not_valid_before_utc), max(ends_at, previous.not_valid_after_utc)


def _builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePublicKey, validity: tuple[datetime, datetime]
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(validity[0])
        .not_valid_after(validity[1])
    )


def _name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])
