"""Keeps a small file for a service's next process. A disk fault or invalid content is logged, and raises no error."""

from collections.abc import Callable
from pathlib import Path

import structlog

from vgpu_daemon.faults import Fault
from vgpu_state import durable
from vgpu_state.errors import VgpuError

_log = structlog.get_logger()


class SavedFile:
    """A file that is replaced as a whole. Its methods block. `content` is a plural noun for the log."""

    def __init__(self, path: Path, content: str, *, is_synced: bool = True) -> None:
        self._path = path
        self._content = content
        self._replace = durable.replace_file if is_synced else durable.replace_file_unsynced
        self._unsaved = Fault()

    def read[T](self, decode: Callable[[bytes], T]) -> T | None:
        """Returns the decoded content, or None if the file is missing or unusable."""
        try:
            return decode(self._path.read_bytes())
        except FileNotFoundError:
            return None
        except (OSError, VgpuError) as exc:
            _log.error(f"saved {self._content} are unusable", reason=f"{self._path}: {exc}")
            return None

    def write(self, raw: bytes) -> bool:
        """Replaces the file, and returns whether that succeeded."""
        try:
            self._replace(self._path, raw, mode=0o600)
        except VgpuError as exc:
            if self._unsaved.begins(str(exc)):
                _log.error(f"failed to save the {self._content}", reason=str(exc))
            return False
        self._unsaved.end()
        return True
