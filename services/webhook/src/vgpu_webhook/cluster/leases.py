"""Reservations for objects that were admitted but may not be stored yet, in one Lease per namespace and purpose.

All replicas decide by the same Lease, and only one of them can change a given version. The Lease is in the webhook's namespace,
where no tenant can change it. The tenant's namespace owns it, so both are deleted together.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass

from vgpu_kube.connection import Document, KubeApi
from vgpu_kube.errors import ApiConflict, ApiNotFound
from vgpu_state import driver

_ANNOTATION = f"{driver.NAME}/reservations"
_TOLERANCE_S = 60.0  # for the clocks of several API servers


@dataclass(frozen=True, slots=True, kw_only=True)
class Lease:
    """A Lease as it was read. `version` is None if it does not exist yet."""

    name: str
    owner: Document
    version: str | None


class Leases:
    """The Leases whose names start with `prefix`. `namespace` is the webhook's own.

    `new_end_s` returns when a reservation that is made now expires. Each reservation has that time in its field `end`.
    """

    def __init__(self, api: KubeApi, namespace: str, *, prefix: str, new_end_s: Callable[[], float]) -> None:
        self._new_end_s = new_end_s
        self._api = api
        self._prefix = prefix
        self._path = f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases"

    async def read(self, place: Document) -> tuple[Lease, Mapping[str, Document]]:
        """The Lease of a Namespace object, and its reservations by UID.

        A reservation from a clock that was ahead is shortened in the Lease first. It could otherwise hold its room for days.
        """
        while True:
            lease, reservations = await self._get(place)
            end_s = self._new_end_s()
            late = {uid: {**entry, "end": end_s} for uid, entry in reservations.items() if entry["end"] > end_s + _TOLERANCE_S}
            if not late:
                return lease, reservations
            await self.replace(lease, {**reservations, **late})

    async def replace(self, lease: Lease, reservations: Mapping[str, Document]) -> bool:
        """Stores the reservations. Returns False, and changes nothing, if another replica has written since the read."""
        metadata = {"name": lease.name, "annotations": {_ANNOTATION: json.dumps(reservations)}, "ownerReferences": [lease.owner]}
        body = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata}
        loop = asyncio.get_running_loop()
        began_s = loop.time()
        try:
            if lease.version is None:
                await self._api.request("POST", self._path, body=body)
            else:
                metadata["resourceVersion"] = lease.version
                await self._api.request("PUT", f"{self._path}/{lease.name}", body=body)
        except ApiConflict:
            # Two busy replicas read and write in the same rhythm, so the one that has lost would lose every time. After a
            # pause of one request, its read and write fall between two writes of the other.
            await asyncio.sleep(loop.time() - began_s)
            return False
        return True

    async def _get(self, place: Document) -> tuple[Lease, Mapping[str, Document]]:
        metadata = place["metadata"]
        # A recreated namespace has a new UID, and therefore starts without reservations.
        name = f"{self._prefix}-{metadata['uid']}"
        owner = {"apiVersion": "v1", "kind": "Namespace", "name": metadata["name"], "uid": metadata["uid"]}
        try:
            stored = (await self._api.request("GET", f"{self._path}/{name}"))["metadata"]
        except ApiNotFound:
            return Lease(name=name, owner=owner, version=None), {}
        reservations = json.loads((stored.get("annotations") or {}).get(_ANNOTATION, "{}"))
        return Lease(name=name, owner=owner, version=stored["resourceVersion"]), reservations


async def read_with_namespace[T](
    api: KubeApi, name: str, cached: Document | None, read: Callable[[Document], Awaitable[T]]
) -> tuple[Document, T]:
    """Returns the current Namespace object, and what `read` returns for it, such as its Lease.

    `read` may depend only on the name and the UID. Both requests are concurrent, unless `cached` is None or has an earlier UID.
    """
    request = api.request("GET", f"/api/v1/namespaces/{name}")
    if cached is None:
        current = await request
    else:
        current, result = await asyncio.gather(request, read(cached))
        if current["metadata"]["uid"] == cached["metadata"]["uid"]:
            return current, result
    return current, await read(current)
