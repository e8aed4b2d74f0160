"""Which claims occupy devices of this node, as read from the API server."""

from typing import Any

import pytest

from vgpu_dra.pools.allocations import ApiAllocations
from vgpu_state.ids import NodeName
from vgpu_testkit.webhook.api_server import ApiServer

pytestmark = pytest.mark.usefixtures("virtual_time")


def put(server: ApiServer, name: str, *results: dict[str, Any]) -> None:
    ours = [{"driver": "manager.nvidia.com", "pool": "node-a", "request": "gpu", **result} for result in results]
    status = {"allocation": {"devices": {"results": ours}}} if results else {}
    server.put("resourceclaims", {"metadata": {"namespace": "team", "name": name}, "spec": {}, "status": status})


async def test_only_claims_that_occupy_devices_of_this_node_are_listed_from_all_pages() -> None:
    server = ApiServer()
    for number in range(150):
        put(server, f"elsewhere-{number}", {"device": "gpu-0", "pool": "node-b"})
    put(server, "pending")
    put(server, "admin", {"device": "gpu-0", "adminAccess": True})
    put(server, "foreign", {"device": "gpu-0", "driver": "gpu.nvidia.com"})
    put(server, "two", {"device": "vgpu-0"}, {"device": "vgpu-3"})

    assert await ApiAllocations(server.client(), NodeName("node-a")).by_claim() == {"team/two": {"vgpu-0", "vgpu-3"}}


async def test_a_cluster_without_claims_is_listed_without_delay() -> None:
    assert await ApiAllocations(ApiServer().client(), NodeName("node-a")).list_delay_s() == 0


@pytest.mark.parametrize(("claim", "devices"), [("team/held", {"gpu-1"}), ("team/pending", set()), ("team/deleted", set())])
async def test_a_claim_occupies_nothing_once_it_is_deallocated_or_deleted(claim: str, devices: set[str]) -> None:
    server = ApiServer()
    put(server, "held", {"device": "gpu-1"})
    put(server, "pending")

    assert await ApiAllocations(server.client(), NodeName("node-a")).of_claim(claim) == devices
