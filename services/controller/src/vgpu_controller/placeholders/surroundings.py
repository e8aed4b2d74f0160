"""Watches what restricts a waiting pod's zone: its volumes, and the other pods of its namespace."""

import asyncio
from collections.abc import Callable, Iterable, Set

from vgpu_controller.placeholders.policy.zone_rules import Neighbor, read_neighbor
from vgpu_kube.cluster.watched import VersionedWatchCache, WatchCache
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import Document
from vgpu_kube.scheduling import volumes

_BOUND_PODS = "spec.nodeName!=,status.phase!=Succeeded,status.phase!=Failed"


class Volumes:
    """The cluster's PersistentVolumeClaims, PersistentVolumes and StorageClasses. The caller serves the `caches`."""

    def __init__(self, api: KubeApi) -> None:
        self._claims = VersionedWatchCache(api, "/api/v1/persistentvolumeclaims", volumes.keep_volume_claim)
        self._volumes = VersionedWatchCache(api, "/api/v1/persistentvolumes", volumes.keep_volume)
        self._classes = VersionedWatchCache(api, "/apis/storage.k8s.io/v1/storageclasses", volumes.keep_storage_object)
        self.caches = (self._claims, self._volumes, self._classes)

    def find_claim(self, namespace: str, name: str) -> Document | None:
        """Returns None also without a current view, so that the claim's pod gets no node in a wrong zone."""
        return None if any(cache.fault for cache in self.caches) else self._claims.get(namespace, name)

    def read_storage(self) -> volumes.Storage:
        found, classes = ({name: kept for (_, name), kept in cache.items()} for cache in (self._volumes, self._classes))
        return volumes.Storage(volumes=found, classes=classes)


class Neighbors:
    """The bound pods of some namespaces. Those of a whole cluster would take much memory, and few pods need them."""

    def __init__(self, api: KubeApi, tasks: asyncio.TaskGroup, on_change: Callable[..., None]) -> None:
        self._api, self._tasks, self._on_change = api, tasks, on_change
        self._caches: dict[str, WatchCache[Neighbor]] = {}
        self._watches: dict[str, asyncio.Task[None]] = {}

    def follow(self, namespaces: Set[str]) -> None:
        """Watches these namespaces, and no others."""
        for namespace in self._caches.keys() - namespaces:
            del self._caches[namespace]
            self._watches.pop(namespace).cancel()
        for namespace in namespaces - self._caches.keys():
            path = f"/api/v1/namespaces/{namespace}/pods"
            cache = WatchCache(self._api, path, read_neighbor, fields=_BOUND_PODS, on_change=self._on_change)
            self._caches[namespace], self._watches[namespace] = cache, self._tasks.create_task(cache.serve())

    def find(self, namespace: str) -> Iterable[Neighbor] | None:
        """Returns None without a current view of the namespace."""
        cache = self._caches.get(namespace)
        return None if cache is None or cache.fault else cache
