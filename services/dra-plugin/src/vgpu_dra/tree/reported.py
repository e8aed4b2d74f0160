"""Stores which states were reported in an Event and have not ended, so that the next process can report their end.

A state is a file in `reported/`, named after the Event's reason and its subject. A disk fault loses the file, and fails no call.
"""

import os
from contextlib import suppress
from pathlib import PurePosixPath

from vgpu_state import durable
from vgpu_state.errors import VgpuError
from vgpu_state.reader import read_file

_MAX_BYTES = 1024


class ReportedStates:
    """The files in one directory. Threads for different keys may call at once."""

    def __init__(self, directory: PurePosixPath) -> None:
        self._directory = directory

    def read(self, reason: str) -> dict[str, str]:
        """Returns the text of each state with this reason, by key."""
        texts = {}
        with suppress(OSError, VgpuError):
            for name in os.listdir(self._directory):
                if (key := name.removeprefix(f"{reason}_")) != name:
                    texts[key] = (read_file(self._directory / name, limit=_MAX_BYTES) or b"").decode(errors="replace")
        return texts

    def add(self, reason: str, key: str, text: str = "") -> None:
        with suppress(VgpuError):
            durable.make_directory(self._directory, mode=0o700)
            durable.replace_file_unsynced(self._directory / f"{reason}_{key}", text.encode(), mode=0o600)

    def remove(self, reason: str, key: str) -> None:
        with suppress(VgpuError):
            durable.remove_file(self._directory / f"{reason}_{key}")
