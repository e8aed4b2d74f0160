"""Reads which devices of this node the scheduler can see, and which it has allocated. kubelet reports a claim only at Prepare."""

import random
from contextlib import aclosing

from vgpu_dra.claims.api import claim_path, is_claim_missing
from vgpu_dra.slices.api import ApiSlices
from vgpu_dra.slices.policy.kinds import StoredDevices, parse_published
from vgpu_kube import fields
from vgpu_kube.connection import Document, KubeApi
from vgpu_kube.errors import ApiNotFound
from vgpu_state import driver
from vgpu_state.ids import DeviceName, NodeName

_API = "/apis/resource.k8s.io/v1"
# The API server cannot select claims by node. The nodes of a pool switch together, so they spread their lists over this time.
_SPREAD_PER_CLAIM_S = 0.02


class ApiAllocations:
    """Reads this node's allocations from the API server.

    A claim is named `namespace/name`. Every method raises ApiUnavailable or ApiRejected, as `KubeApi` does.
    """

    def __init__(self, api: KubeApi, node: NodeName) -> None:
        self._api = api
        self._node = node

    async def published(self) -> StoredDevices:
        """What this node's ResourceSlices contain."""
        return parse_published([stored.spec for stored in (await ApiSlices(self._api, self._node).list()).slices])

    async def list_delay_s(self) -> float:
        """A random time to wait before `by_claim`. Its range grows with the number of claims in the cluster."""
        first = await self._api.request("GET", f"{_API}/resourceclaims", query={"limit": "1"})
        return random.random() * _SPREAD_PER_CLAIM_S * int(fields.mapping(first, "metadata").get("remainingItemCount", 0))

    async def by_claim(self) -> dict[str, frozenset[DeviceName]]:
        """The claims that occupy devices of this node. Lists all claims of the cluster."""
        devices_by_claim = {}
        async with aclosing(self._api.pages(f"{_API}/resourceclaims")) as pages:
            async for page in pages:
                for claim in page.get("items") or ():
                    if devices := self._devices(claim):
                        devices_by_claim[f"{claim['metadata']['namespace']}/{claim['metadata']['name']}"] = devices
        return devices_by_claim

    async def of_claim(self, claim: str) -> frozenset[DeviceName]:
        """The devices of this node that one claim occupies."""
        namespace, _, name = claim.partition("/")
        try:
            return self._devices(await self._api.request("GET", claim_path(namespace, name)))
        except ApiNotFound as exc:
            if not is_claim_missing(exc, name):
                raise
            return frozenset()

    def _devices(self, claim: Document) -> frozenset[DeviceName]:
        results = fields.allocation_results(claim)
        ours = (result for result in results if (result["driver"], result["pool"]) == (driver.NAME, self._node))
        return frozenset(result["device"] for result in ours if not result.get("adminAccess"))
