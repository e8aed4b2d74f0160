"""A certificate that the operator provides in a directory."""

from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from vgpu_testkit.webhook.served import new_pair
from vgpu_webhook.certificates.mounted import MountedCertificate


async def test_ca_certificate_is_optional(tmp_path: Path) -> None:
    pair, mounted = new_pair(), MountedCertificate(tmp_path, now=partial(datetime.now, UTC))
    (tmp_path / "tls.crt").write_bytes(pair.certificate)
    (tmp_path / "tls.key").write_bytes(pair.key)
    assert await mounted.pair() == replace(pair, authority=b"")

    (tmp_path / "ca.crt").write_bytes(pair.authority)

    assert await mounted.pair() == pair
