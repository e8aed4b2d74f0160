"""The file that persists GPU health across restarts and power failures. Each service has its own."""

import threading
from collections.abc import Callable
from pathlib import Path

from vgpu_gpus.health import encoding
from vgpu_gpus.health.values import NodeHealth
from vgpu_state import durable


class HealthFile:
    """The file at `path`. Its directory must exist."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._writing = threading.Lock()

    def load(self) -> NodeHealth | None:
        """The health that was saved last, None if there is no file.

        Raises:
            StorageFailed: the file cannot be read.
            HealthUnusable: the file cannot be decoded.
        """
        with durable.storage("read", self._path):
            try:
                with self._path.open("rb") as file:
                    raw = file.read(encoding.MAX_BYTES + 1)
            except FileNotFoundError:
                return None
        if len(raw) > encoding.MAX_BYTES:
            raise encoding.HealthUnusable(f"{self._path} has more than {encoding.MAX_BYTES} bytes")
        return encoding.decode_health(raw)

    def save(self, current: Callable[[], NodeHealth]) -> NodeHealth:
        """Saves and returns the result of `current`. It is called under the lock, so a delayed save never undoes a later one.

        Raises:
            StorageFailed: the write failed; the file is unchanged.
        """
        with self._writing:
            node = current()
            durable.replace_file(self._path, encoding.encode_health(node), mode=0o600)
            return node
