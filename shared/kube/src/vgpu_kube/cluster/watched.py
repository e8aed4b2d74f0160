"""Caches all objects of one kind by namespace and name, with a list and a watch."""

import asyncio
import math
from collections.abc import Callable, Iterable, Iterator
from contextlib import aclosing, suppress
from urllib.parse import quote

import structlog

from vgpu_daemon import backoff
from vgpu_daemon.faults import Fault
from vgpu_daemon.waiting import is_set_within
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import Document
from vgpu_kube.errors import ApiExpired, ApiRejected, ApiUnavailable

_log = structlog.get_logger()

Key = tuple[str, str]
"""The namespace, "" for an object without one, and the name."""


_WATCH_S, _RECOVERY_WATCH_S = 300.0, 3.0
_FIRST_RETRY_S, _LONGEST_RETRY_S = 0.2, 10.0
_STALLED_S = 0.2


class WatchCache[T]:
    """The objects at `path`, such as `/apis/resource.k8s.io/v1/resourceclaims`.

    `keep` reduces each document to the value that is cached. `fields` and `labels` are selectors for the objects.
    `on_change` is called for each added, changed or deleted object, with its key and its old and new values. A value is None if
    the object does not exist.
    """

    def __init__(  # noqa: PLR0913 - the selectors are optional keywords
        self,
        api: KubeApi,
        path: str,
        keep: Callable[[Document], T],
        *,
        fields: str = "",
        labels: str = "",
        on_change: Callable[[Key, T | None, T | None], None] = lambda _key, _before, _now: None,
    ) -> None:
        self._api = api
        self._path = path
        self._keep = keep
        self._fields = {name: value for name, value in (("fieldSelector", fields), ("labelSelector", labels)) if value}
        self._on_change = on_change
        self._objects: dict[Key, T] = {}
        self._fault = Fault()
        self._is_listed = asyncio.Event()

    @property
    def fault(self) -> str | None:
        """Why the cache is not up to date. None if it is."""
        return self._fault.reason or (None if self._is_listed.is_set() else f"{self._path} has not been read yet")

    def get(self, namespace: str, name: str) -> T | None:
        return self._objects.get((namespace, name))

    async def find(self, namespace: str, name: str) -> T | None:
        """The object of a namespace. None if it does not exist, or cannot be read now.

        An object that is not cached is read from the API server: the same `kubectl apply` may have just created it.
        """
        if (known := self.get(namespace, name)) is not None:
            return known
        group, _, resource = self._path.rpartition("/")
        path = f"{group}/namespaces/{quote(namespace, safe='')}/{resource}/{quote(name, safe='')}"
        try:
            return self._keep(await self._api.request("GET", path))
        except ApiUnavailable, ApiRejected:
            return None

    def __iter__(self) -> Iterator[T]:
        return iter(self._objects.values())

    async def wait_listed(self) -> None:
        """Returns when the objects have been read once."""
        await self._is_listed.wait()

    async def serve(self) -> None:
        """Keeps the objects up to date until cancelled."""
        pauses_s = backoff.delays_s(first_s=_FIRST_RETRY_S, longest_s=_LONGEST_RETRY_S)
        was_rejected = False
        while True:
            try:
                version = await self._list()
                self._fault.end()
                self._is_listed.set()
                if not was_rejected:  # a ClusterRole may permit the list, but not the watch
                    pauses_s = backoff.delays_s(first_s=_FIRST_RETRY_S, longest_s=_LONGEST_RETRY_S)
                await self._follow(version)
            except ApiExpired:
                was_rejected = False  # nothing changed for long, or too much at once: all objects are read again
            except (ApiUnavailable, ApiRejected) as exc:
                self._note_fault(exc)
                was_rejected = isinstance(exc, ApiRejected)
            await asyncio.sleep(next(pauses_s))

    async def _list(self) -> str:
        """Lists all objects, and returns the resourceVersion at which the watch starts."""
        listed: dict[Key, T] = {}
        version = ""
        async with aclosing(self._api.pages(self._path, query=self._fields)) as pages:
            async for page in pages:
                listed |= {_key(document): self._cached_or_new(document) for document in page.get("items") or ()}
                version = page["metadata"]["resourceVersion"]
        for key in self._objects.keys() - listed.keys():
            self._put(key, None)
        for key, value in listed.items():
            self._put(key, value)
        return version

    def _cached_or_new(self, document: Document) -> T:
        """The cached value if it is unchanged. A second copy of each object would double the memory until the list ends."""
        cached, now = self._objects.get(_key(document)), self._keep(document)
        return cached if cached is not None and cached == now else now

    async def _follow(self, version: str) -> None:
        """Applies the watch's events until its resourceVersion expires or the API server is unavailable."""
        while True:
            query = {**self._fields, "resourceVersion": version, "allowWatchBookmarks": "true"}
            try:
                async with aclosing(self._api.watch(self._path, query=query, timeout_s=self._watch_s())) as events:
                    async for event in events:
                        version = self._apply(event)
                self._fault.end()
            except ApiUnavailable as exc:
                if exc.retry_after_s is None:
                    raise
                self._note_fault(exc)  # a new list would add to the overload
                await asyncio.sleep(max(exc.retry_after_s, _FIRST_RETRY_S))

    def _watch_s(self) -> float:
        """A watch can be silent for minutes. The regular end of a short one shows sooner that a fault is over."""
        return _RECOVERY_WATCH_S if self._fault.reason else _WATCH_S

    def _apply(self, event: Document) -> str:
        document = event["object"]
        self._fault.end()
        if event["type"] != "BOOKMARK":
            self._put(_key(document), None if event["type"] == "DELETED" else self._keep(document))
        return str(document["metadata"]["resourceVersion"])

    def _note_fault(self, failure: Exception) -> None:
        if self._fault.begins(str(failure)):
            _log.warning("objects cannot be read", path=self._path, reason=str(failure))

    def _put(self, key: Key, now: T | None) -> None:
        before = self._objects.pop(key, None)
        if now is not None:
            self._objects[key] = now
        if before is not now and before != now:
            self._on_change(key, before, now)


class VersionedWatchCache[T](WatchCache[T]):
    """A cache that also knows up to which resourceVersion it has all changes. `listeners` are called like `on_change`.

    Resource versions of one resource are ordered as integers. Source: Kubernetes KEP-5504
    """

    def __init__(self, api: KubeApi, path: str, keep: Callable[[Document], T], *, fields: str = "") -> None:
        super().__init__(api, path, keep, fields=fields, on_change=self._notify_listeners)
        self.listeners: list[Callable[[Key, T | None, T | None], None]] = []
        self.version = 0
        self._advanced = asyncio.Event()
        self._connection: asyncio.Timeout | None = None
        self._reconnected_s = -math.inf

    def items(self) -> Iterable[tuple[Key, T]]:
        return self._objects.items()

    async def catch_up(self, is_current: Callable[[], bool]) -> bool:
        """Waits for `is_current` while events arrive. Returns False if they do not, and then reconnects.

        A connection can die silently. And only a bookmark, which precedes the end of a watch, reports a version without an event.
        """
        while not is_current():
            if not await is_set_within(self._advanced, _STALLED_S):
                self._reconnect()
                return False
        return True

    def _reconnect(self) -> None:
        if self._connection is not None and not self._has_just_reconnected():
            self._reconnected_s = asyncio.get_running_loop().time()
            self._connection.reschedule(self._reconnected_s)

    def _has_just_reconnected(self) -> bool:
        return asyncio.get_running_loop().time() < self._reconnected_s + _RECOVERY_WATCH_S

    def _watch_s(self) -> float:
        return _RECOVERY_WATCH_S if self._has_just_reconnected() else super()._watch_s()

    async def _follow(self, version: str) -> None:
        self._advance(version)
        try:
            while True:
                with suppress(TimeoutError):
                    async with asyncio.timeout(None) as self._connection:
                        await super()._follow(str(self.version))
        finally:
            self._connection = None

    def _apply(self, event: Document) -> str:
        version = super()._apply(event)
        self._advance(version)
        return version

    def _advance(self, version: str) -> None:
        self.version = int(version)
        self._advanced.set()
        self._advanced = asyncio.Event()

    def _notify_listeners(self, key: Key, before: T | None, now: T | None) -> None:
        for listener in self.listeners:
            listener(key, before, now)


def _key(document: Document) -> Key:
    return document["metadata"].get("namespace", ""), document["metadata"]["name"]
