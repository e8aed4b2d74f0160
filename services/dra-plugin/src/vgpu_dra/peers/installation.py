"""Remembers since when this installation has run on the node, so that containers from before it are left alone.

The manager directory outlives an uninstall, a backup restores it with other times, and the wall clock can jump. So the record
names the installation and the boot, and counts from that boot.
"""

import base64
import json
import math
from dataclasses import asdict, dataclass
from pathlib import Path

from vgpu_daemon.saved_file import SavedFile
from vgpu_state import jsonshape
from vgpu_state.errors import MalformedInput

SCHEMA = 1
TOKEN_FILE = Path("/var/run/secrets/kubernetes.io/serviceaccount/token")


class Installation:
    """The file installation.json in the manager directory.

    `since_s` is the time since boot from which a container is newer than the installation. None is, until `recover` has run.
    """

    def __init__(self, manager_dir: Path, *, token_file: Path = TOKEN_FILE) -> None:
        self._file = SavedFile(manager_dir / "installation.json", "installation times", is_synced=False)
        self._token_file = token_file
        self.since_s = math.inf

    def recover(self, *, boot_id: str, now_s: float) -> None:
        """Reads the record, or starts a new one if there is none of this installation. It blocks."""
        account_uid = _read_account_uid(self._token_file)
        first = self._file.read(_decode)
        if first is None or first.account_uid != account_uid:
            first = _FirstStart(account_uid=account_uid, boot_id=boot_id, boottime_ms=int(now_s * 1000))
            self._file.write(json.dumps({"schema": SCHEMA, **asdict(first)}).encode())
        self.since_s = first.boottime_ms / 1000 if first.boot_id == boot_id else 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class _FirstStart:
    """An installation's first start. Its ServiceAccount identifies it, which an upgrade keeps and an uninstall deletes."""

    account_uid: str
    boot_id: str
    boottime_ms: int


def _read_account_uid(token_file: Path) -> str:
    """Returns "" without a token, as outside a pod."""
    try:
        claims = json.loads(base64.urlsafe_b64decode(token_file.read_text().split(".")[1] + "=="))
        return str(claims["kubernetes.io"]["serviceaccount"]["uid"])
    except OSError, ValueError, LookupError, TypeError:
        return ""


def _decode(raw: bytes) -> _FirstStart:
    try:
        stored = jsonshape.parse_versioned(raw, schema=SCHEMA)
        return _FirstStart(
            account_uid=jsonshape.text(stored, "account_uid"),
            boot_id=jsonshape.text(stored, "boot_id"),
            boottime_ms=jsonshape.whole(stored, "boottime_ms"),
        )
    except (ValueError, jsonshape.ShapeError) as exc:
        raise MalformedInput(f"invalid installation record: {exc}") from exc
