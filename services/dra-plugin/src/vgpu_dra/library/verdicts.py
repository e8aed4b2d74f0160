"""Caches the probe's verdict on the installed library, because every Prepare and every new container needs it."""

import hashlib
import threading
from collections.abc import Callable
from pathlib import Path

from vgpu_state import durable

# A rejection expires, because a node that is short of memory or PIDs can fail the probe of a good library.
RETRY_S = 30.0


class VerdictCache:
    """Probes a library when its content changes. Threads that arrive meanwhile wait for the same probe."""

    def __init__(self, probe: Callable[[bytes], str | None], *, clock: Callable[[], float]) -> None:
        self._probe = probe
        self._clock = clock
        self._lock = threading.Lock()
        self._identity: tuple[object, ...] = ()
        self.accepted_digest = b""
        self._fault: str | None = None
        self._retry_at_s = 0.0

    def fault_of(self, library: Path) -> str | None:
        """What is wrong with the library, or None. Costs one stat while the file is unchanged.

        Raises:
            StorageFailed: the file cannot be read.
        """
        with self._lock, durable.storage("read", library):
            status = library.stat()
            identity = (library, status.st_ino, status.st_ctime_ns, status.st_size)
            if identity != self._identity or (self._fault and self._clock() >= self._retry_at_s):
                self._fault = self._validate(library.read_bytes())
                self._identity, self._retry_at_s = identity, self._clock() + RETRY_S
            return self._fault

    def _validate(self, content: bytes) -> str | None:
        digest = hashlib.sha256(content).digest()
        if digest == self.accepted_digest:
            return None
        fault = self._probe(content)
        if fault is None:
            self.accepted_digest = digest
        return fault
