"""Lists that are read once and then kept current by a watch, for a command that refreshes. It knows no paths and no HTTP.

A watch that is closed is resumed. If that fails for any reason, such as 410 Gone, a missing permission or an unavailable API
server, the next refresh lists again. So only a list reports errors to the user.

Source: kubernetes.io/docs/reference/using-api/api-concepts, "Efficient detection of changes".
"""

import json
import zlib
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import islice
from threading import Lock, Thread
from typing import Any

from vgpu_kube.documents import Document
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_kubectl.transport.pages import Page
from vgpu_kubectl.transport.text import parse_object

_PAGE = 500
_UNUSED_S = 600  # A page that is closed or hidden must not cause traffic for ever.
_SHORT_WATCH_S = 1


class WatchedObject:
    """One revision of an object, compressed and without `managedFields`, with the values that have been read from it."""

    __slots__ = ("_compressed", "_values", "name", "namespace")

    def __init__(self, document: Document) -> None:
        self.namespace: str = document["metadata"].get("namespace", "")
        self.name: str = document["metadata"]["name"]
        self._compressed = _encode(document)
        self._values: dict[object, Any] = {}

    @property
    def text(self) -> bytes:
        return zlib.decompress(self._compressed)

    def read[Value](self, read: Callable[[Document], Value]) -> Value:
        """Returns the result of `read`, which it calls only once."""
        if read not in self._values:
            self._values[read] = read(parse_object(self.text))
        value: Value = self._values[read]
        return value


def whole(document: Document) -> Document:
    """Reads an object as it is. That takes much memory, so it is for short lists."""
    return document


def as_pages(objects: Iterator[WatchedObject]) -> Iterator[Page]:
    """Yields the objects as an API server lists them."""
    while batch := [watched.text for watched in islice(objects, _PAGE)]:
        text = b'{"kind":"List","metadata":{},"items":[%b]}' % b",".join(batch)
        yield Page(text, is_compressed=False, most_bytes=len(text))


class WatchedList:
    """The objects of one list. Threads may share it.

    `watch` returns the lines of a watch from a resourceVersion, and raises ApiFailed if it cannot start.
    """

    def __init__(self, listing: Iterator[Page], watch: Callable[[str], Iterable[bytes]], clock: Callable[[], float]) -> None:
        self.is_listed = False
        self.is_watched = False
        self._listing, self._watch, self._clock = listing, watch, clock
        self._lock = Lock()
        self._objects: defaultdict[str, dict[str, WatchedObject]] = defaultdict(dict)  # by namespace and name
        self._version = ""
        self._failure: ApiFailed | None = None
        self._used_at = clock()

    def objects(self, namespace: str = "") -> Iterator[WatchedObject]:
        """Yields the objects of a namespace, or all, in the API server's order. Raises ApiFailed if the list has failed."""
        with self._lock:
            self._used_at = self._clock()
            self._ensure_listed()
            namespaces = [namespace] if namespace else sorted(self._objects, key=lambda name: f"{name}/")
            listed = [named[name] for named in map(self._objects.__getitem__, namespaces) for name in sorted(named)]
        yield from listed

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
                for item in document.get("items") or ():
                    self._store(item)
        except ApiFailed as failure:
            self._failure = failure
            raise
        self.is_listed = self.is_watched = True
        Thread(target=self._follow, name="watch", daemon=True).start()

    def _follow(self) -> None:
        try:
            with suppress(ApiFailed, KeyError, TypeError):  # the last two for a line that is not an event
                while self.is_watched and self._clock() - self._used_at < _UNUSED_S:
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
                self._objects[changed["metadata"].get("namespace", "")].pop(changed["metadata"]["name"], None)
            elif kind != "BOOKMARK":
                self._store(changed)
            self._version = changed["metadata"]["resourceVersion"]

    def _store(self, document: Document) -> None:
        watched = WatchedObject(document)
        self._objects[watched.namespace][watched.name] = watched


class Watches:
    """The watched lists, by resource, namespace and selectors. Only the thread that refreshes may use it."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._lists: dict[tuple[str, str, str], WatchedList] = {}

    def objects(
        self, key: tuple[str, str, str], begin: Callable[[], Iterator[Page]], watch: Callable[[str], Iterable[bytes]]
    ) -> Iterator[WatchedObject]:
        """Returns the objects of a list.

        A namespace is taken from the list of all namespaces if that exists. `begin` starts a list.
        """
        resource, namespace, selectors = key
        everywhere = self._lists.get((resource, "", selectors))
        if everywhere and everywhere.is_listed:
            return everywhere.objects(namespace)
        if key not in self._lists:
            self._lists[key] = WatchedList(begin(), watch, self._clock)
        return self._lists[key].objects()

    def discard_unwatched(self) -> bool:
        """Discards the lists that are no longer current, and returns whether any of them had objects."""
        lists = self._lists
        self._lists = {key: watched for key, watched in lists.items() if watched.is_watched}
        return any(watched.is_listed for key, watched in lists.items() if key not in self._lists)

    def abandon(self) -> None:
        """Lets the next refresh list everything again. Each watch ends when its current request does."""
        for watched in self._lists.values():
            watched.is_watched = False


def _encode(document: Document) -> bytes:
    """Compresses an object in the form of a list item, which has no kind, unlike the object of a watch event."""
    if "involvedObject" not in document:  # see `parse_items`
        document["metadata"].pop("managedFields", None)
    item = {name: value for name, value in document.items() if name not in ("kind", "apiVersion")}
    return zlib.compress(json.dumps(item, separators=(",", ":")).encode(), 1)
