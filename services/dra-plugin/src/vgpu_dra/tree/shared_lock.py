"""A lock for threads that many readers can hold at once. The writer does not queue, so a stuck reader blocks no other."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager


class SharedLock:
    """Readers wait only while the writer holds the lock."""

    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._readers = 0

    @contextmanager
    def shared(self) -> Iterator[None]:
        with self._guard:
            self._readers += 1
        try:
            yield
        finally:
            with self._guard:
                self._readers -= 1

    @contextmanager
    def try_exclusive(self) -> Iterator[bool]:
        """Yields whether the caller holds the lock alone."""
        with self._guard:
            yield self._readers == 0
