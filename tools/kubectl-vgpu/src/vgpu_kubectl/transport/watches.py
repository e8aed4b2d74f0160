"""Lists that are read once and then kept current by a watch, for a command that refreshes. It knows no paths and no HTTP.

A watch that is closed is resumed. If that fails for any reason, such as 410 Gone, a missing permission or an unavailable API
server, the next refresh lists again. So only a list reports errors to the user.

Source: kubernetes.io/docs/reference/using-api/api-concepts, "Efficient detection of changes".
"""

from __future__ import annotations

import json
import zlib
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from threading import Lock, Thread

from vgpu_kube.documents import Document
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_kubectl.transport.pages import Page
from vgpu_kubectl.transport.text import parse_object

_PAGE = 500
_UNUSED_S = 600  # A page that is closed or hidden must not cause traffic for ever.
_SHORT_WATCH_S = 1


class WatchedList:
    """The objects of one list, compressed and without `managedFields`. Threads may share it.

    `watch` returns the lines of a watch from a resourceVersion, and raises ApiFailed if it cannot start.
    """

    def __init__(self, listing: Iterator[Page], watch: Callable[[str], Iterable[bytes]], clock: Callable[[], float]) -> None:
        self.is_listed = False
        self.is_watched = False
        self._listing, self._watch, self._clock = listing, watch, clock
        self._lock = Lock()
        self._objects: dict[str, bytes] = {}  # by "namespace/name", which is also the API server's order
        self._version = ""
        self._failure: ApiFailed | None = None
        self._used_at = clock()

    def pages(self, namespace: str = "") -> Iterator[Page]:
        """Yields the objects of a namespace, or all, as an API server lists them. Raises ApiFailed if the list has failed."""
        prefix = namespace and f"{namespace}/"
        with self._lock:
            self._used_at = self._clock()
            self._ensure_listed()
            encoded = [self._objects[key] for key in sorted(key for key in self._objects if key.startswith(prefix))]
        for start in range(0, len(encoded), _PAGE):
            text = b'{"kind":"List","metadata":{},"items":[%b]}' % b",".join(map(zlib.decompress, encoded[start : start + _PAGE]))
            yield Page(text, is_compressed=False, most_bytes=len(text))

    def _ensure_listed(self) -> None:
        if self._failure:
            raise self._failure
        if self.is_listed:
            return
        try:
            for page in self._listing:
                document = parse_object(page.text)
                # Later pages have a newer version if the list has expired meanwhile. A watch from there would miss changes.
                self._version = self._version or (document.get("metadata") or {}).get("resourceVersion", "")
                self._objects.update((_key(item), _encode(item)) for item in document.get("items") or ())
        except ApiFailed as failure:
            self._failure = failure
            raise
        self.is_listed = self.is_watched = True
        Thread(target=self._follow, name="watch", daemon=True).start()

    def _follow(self) -> None:
        try:
            with suppress(ApiFailed, KeyError, TypeError):  # the last two for a line that is not an event
                while self._clock() - self._used_at < _UNUSED_S:
                    began, version = self._clock(), self._version
                    for line in self._watch(version):
                        self._apply(parse_object(line))
                    if version == self._version and self._clock() - began < _SHORT_WATCH_S:
                        return  # A gateway that closes each watch at once would cause a busy loop.
        finally:
            self.is_watched = False

    def _apply(self, event: Document) -> None:
        kind, changed = event["type"], event["object"]
        if kind == "ERROR":
            raise ApiFailed(str(changed["message"]))
        with self._lock:
            if kind == "DELETED":
                self._objects.pop(_key(changed), None)
            elif kind != "BOOKMARK":
                self._objects[_key(changed)] = _encode(changed)
            self._version = changed["metadata"]["resourceVersion"]


class Watches:
    """The watched lists, by resource, namespace and selectors. Only the thread that refreshes may use it."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._lists: dict[tuple[str, str, str], WatchedList] = {}

    def pages(
        self, key: tuple[str, str, str], begin: Callable[[], Iterator[Page]], watch: Callable[[str], Iterable[bytes]]
    ) -> Iterator[Page]:
        """Returns the pages of a list.

        A namespace is taken from the list of all namespaces if that exists. `begin` starts a list.
        """
        resource, namespace, selectors = key
        everywhere = self._lists.get((resource, "", selectors))
        if everywhere and everywhere.is_listed:
            return everywhere.pages(namespace)
        if key not in self._lists:
            self._lists[key] = WatchedList(begin(), watch, self._clock)
        return self._lists[key].pages()

    def discard_unwatched(self) -> None:
        self._lists = {key: watched for key, watched in self._lists.items() if watched.is_watched}


def _key(document: Document) -> str:
    return f"{document['metadata'].get('namespace', '')}/{document['metadata']['name']}"


def _encode(document: Document) -> bytes:
    """Compresses an object in the form of a list item, which has no kind, unlike the object of a watch event."""
    if "involvedObject" not in document:  # see `parse_items`
        document["metadata"].pop("managedFields", None)
    item = {name: value for name, value in document.items() if name not in ("kind", "apiVersion")}
    return zlib.compress(json.dumps(item, separators=(",", ":")).encode(), 1)
