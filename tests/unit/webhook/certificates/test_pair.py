"""A certificate with its key: which ones are good, and those that the webhook makes itself."""

import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509

from vgpu_webhook.certificates.policy.pair import BadCertificate, KeyPair, make_pair, needs_renewal, parse_pair

_HOST = "vgpu-webhook.vgpu-manager.svc"
_NOW = datetime(2026, 12, 23, 3, 0, tzinfo=UTC)


def _parsed(pair: KeyPair, now: datetime = _NOW, **other: bytes) -> KeyPair:
    parts = {"certificate": pair.certificate, "key": pair.key, "authority": pair.authority, **other}
    return parse_pair(**parts, now=now)


def _greet(shown: KeyPair, *, trusted: bytes, host: str, folder: Path) -> None:
    """A TLS handshake without a network."""
    file = folder / "pair.pem"
    file.write_bytes(shown.key + shown.certificate)
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(file)
    client = ssl.create_default_context(cadata=trusted.decode())
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = [
        client.wrap_bio(to_client, to_server, server_hostname=host),
        server.wrap_bio(to_server, to_client, server_side=True),
    ]
    while ends:
        for end in list(ends):
            try:
                end.do_handshake()
                ends.remove(end)
            except ssl.SSLWantReadError:
                pass


def test_client_that_trusts_the_new_authority_reaches_the_service_by_its_name(tmp_path: Path) -> None:
    made, other = (make_pair(_HOST, datetime.now(UTC)) for _ in range(2))

    _greet(made, trusted=other.authority + made.authority, host=_HOST, folder=tmp_path)

    with pytest.raises(ssl.SSLCertVerificationError, match="unable to get local issuer certificate"):
        _greet(made, trusted=other.authority, host=_HOST, folder=tmp_path)
    with pytest.raises(ssl.SSLCertVerificationError, match="Hostname mismatch"):
        _greet(made, trusted=made.authority, host="vgpu-webhook.other.svc", folder=tmp_path)


def test_constraints_of_the_authority_are_critical_as_strict_clients_require() -> None:
    extensions = x509.load_pem_x509_certificate(make_pair(_HOST, _NOW).authority).extensions

    assert [type(extension.value) for extension in extensions if extension.critical] == [x509.BasicConstraints, x509.KeyUsage]


def test_certificate_is_valid_from_its_first_second() -> None:
    made = make_pair(_HOST, _NOW)

    assert _parsed(made, datetime(2026, 12, 23, 2, 0, tzinfo=UTC)) == made
    with pytest.raises(BadCertificate, match="not yet valid"):
        _parsed(made, datetime(2026, 12, 23, 1, 59, 59, tzinfo=UTC))


def test_pair_is_the_same_after_it_was_stored() -> None:
    made = make_pair(_HOST, _NOW)

    assert _parsed(made) == made
    assert made.ends_at == datetime(2027, 12, 23, 3, 0, tzinfo=UTC)


def test_certificate_is_renewed_half_a_year_before_its_end() -> None:
    made = make_pair(_HOST, _NOW)

    assert [needs_renewal(made, _NOW + timedelta(days=days)) for days in (0, 184, 186)] == [False, False, True]


@pytest.mark.parametrize(("is_ours", "years"), [(True, (2026, 2036)), (False, (2026, 2027))])
def test_new_certificate_inherits_the_validity_only_of_one_of_ours(is_ours: bool, years: tuple[int, int]) -> None:
    ten_years = make_pair(_HOST, _NOW.replace(year=2035), replaces=make_pair(_HOST, _NOW).certificate)
    replaced = ten_years.certificate if is_ours else ten_years.authority  # the authority has another subject

    made = x509.load_pem_x509_certificate(make_pair(_HOST, _NOW, replaces=replaced).certificate)

    assert (made.not_valid_before_utc.year, made.not_valid_after_utc.year) == years


def test_unusable_parts_are_rejected_with_the_file_and_the_reason() -> None:
    made, other = make_pair(_HOST, _NOW), make_pair(_HOST, _NOW)

    with pytest.raises(BadCertificate, match=r"^tls\.key is not the key of the certificate in tls\.crt$"):
        _parsed(made, key=other.key)
    for part, file in {"certificate": "tls.crt", "key": "tls.key", "authority": "ca.crt"}.items():
        with pytest.raises(BadCertificate, match=f"^{file} cannot be read: "):
            _parsed(made, **{part: b"no certificate"})
    with pytest.raises(
        BadCertificate, match="has expired or is not yet valid: it is valid from 2026-12-23 02:00 to 2027-12-23 03:00 UTC"
    ):
        _parsed(made, _NOW + timedelta(days=365))
