"""Reads the certificate from a folder, such as a mounted Secret. The webhook does not renew it."""

import asyncio
from collections.abc import Callable
from datetime import datetime
from pathlib import Path

from vgpu_webhook.certificates.policy.pair import BadCertificate, KeyPair, parse_pair


class MountedCertificate:
    """A folder with `tls.crt` and `tls.key`. If it also has `ca.crt`, that is published as the `caBundle`."""

    def __init__(self, folder: Path, *, now: Callable[[], datetime]) -> None:
        self._now = now
        self._folder = folder

    async def pair(self) -> KeyPair:
        """Returns the certificate that is in the folder now.

        Raises:
            BadCertificate: it cannot be used.
        """
        return await asyncio.to_thread(self._read)

    def _read(self) -> KeyPair:
        try:
            certificate, key = ((self._folder / name).read_bytes() for name in ("tls.crt", "tls.key"))
            authority = self._folder / "ca.crt"
            return parse_pair(
                certificate=certificate,
                key=key,
                authority=authority.read_bytes() if authority.exists() else b"",
                now=self._now(),
            )
        except OSError as exc:
            raise BadCertificate(f"cannot read {exc.filename}: {exc.strerror} (--certificate-dir)") from exc
