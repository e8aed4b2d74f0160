"""Holds and parses the pages of long lists.

In a large cluster, one process would take too long. So several processes parse a page each, and return only what is needed.
"""

import gc
import json
import os
import re
import signal
import zlib
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future
from contextlib import contextmanager
from threading import Lock
from typing import NamedTuple

from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_kubectl.transport.text import parse_object
from vgpu_state.units import MIB

_PROCESSES = min(os.cpu_count() or 1, 8)
_GZIP = 31
_HEAD = 4096  # the metadata of a list comes first, and is shorter than this
_TOKEN = re.compile(rb'"continue":("[^"]*")')
_REMAINING = re.compile(rb'"remainingItemCount":(\d+)')


class Page(NamedTuple):
    """A response body as it was received. It is decompressed on access, and its text is limited to `most_bytes`."""

    body: bytes
    is_compressed: bool
    most_bytes: int

    @property
    def text(self) -> bytes:
        """The whole text.

        Raises:
            ApiFailed: it is too long, or its compression is invalid.
        """
        text = self._read_prefix(self.most_bytes + 1)
        if len(text) > self.most_bytes:
            raise ApiFailed(f"the response is larger than {self.most_bytes // MIB} MiB")
        return text

    @property
    def next_token(self) -> str:
        """The continue token for the next page of the list, or "" on the last page."""
        head, items, _ = self._read_prefix(_HEAD).partition(b'"items":')
        if not items or b'"metadata":' not in head:  # a list of custom resources has its metadata last
            return str((parse_object(self.text).get("metadata") or {}).get("continue") or "")
        match = _TOKEN.search(head)
        return str(json.loads(match[1])) if match else ""

    @property
    def remaining(self) -> int | None:
        """How many objects follow this page. The API server does not count them for a list with a selector."""
        match = _REMAINING.search(self._read_prefix(_HEAD).partition(b'"items":')[0])
        return int(match[1]) if match else None

    def _read_prefix(self, size_bytes: int) -> bytes:
        """Returns the first bytes of the text."""
        if not self.is_compressed:
            return self.body[:size_bytes]
        stream = zlib.decompressobj(wbits=_GZIP)
        try:
            text = stream.decompress(self.body, size_bytes)
        except zlib.error as exc:
            raise ApiFailed("the response is corrupt: invalid gzip data") from exc
        if len(text) < size_bytes and not stream.eof:
            raise ApiFailed("the response is corrupt: it is truncated")
        return text


class PageParserPool:
    """A pool of processes that parse pages. It starts only when a list has more than one page."""

    def __init__(self) -> None:
        self._processes: Executor | None = None
        self._lock = Lock()

    def read[Part](self, read: Callable[[bytes], Part], pages: Iterator[Page]) -> Iterator[Part]:
        """Yields the result of `read` for the text of each page, in order. `read` must be a module-level function."""
        first = next(pages, None)
        second = next(pages, None)
        if first is None or second is None:
            yield from [read(first.text)] if first is not None else []
            return
        running: deque[Future[Part]] = deque(self._pool().submit(_read, read, page) for page in (first, second))
        for page in pages:
            running.append(self._pool().submit(_read, read, page))
            if len(running) > 2 * _PROCESSES:
                yield running.popleft().result()
        while running:
            yield running.popleft().result()

    def close(self) -> None:
        """Waits for the processes. Python's exit would do so too, but prints a traceback if the pool closes at that moment."""
        with self._lock:
            if self._processes:
                self._processes.shutdown(cancel_futures=True)

    def _pool(self) -> Executor:
        """Returns the pool. It is created on first use, because even an idle pool starts multiprocessing's resource tracker."""
        with self._lock:
            if self._processes is None:
                import multiprocessing
                from concurrent.futures import ProcessPoolExecutor

                spawning = multiprocessing.get_context("spawn")  # a fork would copy the locks of our threads
                self._processes = ProcessPoolExecutor(_PROCESSES, spawning, initializer=_prepare_process)
            return self._processes


def reduce_gc_frequency() -> None:
    """Makes garbage collection rarer. API objects have no cycles, yet collection would take half of the parsing time."""
    gc.set_threshold(100_000, 50, 50)


@contextmanager
def paused_gc() -> Iterator[None]:
    """Collects no garbage, for a command that keeps all that it parses until it exits. Each collection would visit it all."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


def _prepare_process() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent process stops it
    reduce_gc_frequency()


def _read[Part](read: Callable[[bytes], Part], page: Page) -> Part:
    return read(page.text)
