"""How the API server's release and a dry run are requested, and what an invalid response means."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
from aiohttp import web
from kubernetes_asyncio import client

from vgpu_dra.slices.api import ApiSlices
from vgpu_dra.slices.policy import features
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_state.ids import NodeName
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.api.slice_gates import Gates

pytestmark = pytest.mark.usefixtures("virtual_time")

NODE = NodeName("node-a")


class Answering(ApiServer):
    """Answers /version with what it is told."""

    answer: dict[str, Any]

    def _get_version(self, _: web.Request, __: Any) -> web.Response:
        return web.json_response(self.answer)


@asynccontextmanager
async def asked(server: ApiServer) -> AsyncIterator[ApiSlices]:
    async with server.serve() as address:

        async def connect() -> Any:
            return client.ApiClient(client.Configuration(host=address))

        api = KubeApi(connect)
        try:
            yield ApiSlices(api, NODE)
        finally:
            await api.close()


@pytest.mark.parametrize(
    ("release", "minor", "expected"),
    [
        ("v1.37.2", "37", (1, 37, 2)),
        ("v1.36.1-eks-1a2b3c4", "36+", (1, 36, 1)),
        ("v1.36.2-gke.1234000", "36", (1, 36, 2)),
        ("v1.36.1+k3s1", "36", (1, 36, 1)),
        ("v1.36.10+rke2r1", "36", (1, 36, 10)),
        ("v1.37.0-rc.1", "37", (1, 37, 0)),
        # Built without its version. Then the oldest patch release is assumed.
        ("v0.0.0-master+$Format:%H$", "36", (1, 36, 0)),
        ("", "37", (1, 37, 0)),
    ],
)
async def test_a_release_is_three_numbers_whatever_a_vendor_adds(
    release: str, minor: str, expected: tuple[int, int, int]
) -> None:
    server = Answering(node=NODE)
    server.answer = {"major": "1", "minor": minor, "gitVersion": release}

    async with asked(server) as api:
        assert await api.version() == expected


@pytest.mark.parametrize("answer", [{}, {"major": "1"}, {"major": 1, "minor": 37}, {"major": "1", "minor": "next"}])
async def test_an_answer_without_a_release_is_no_api_servers(answer: dict[str, Any]) -> None:
    server = Answering(node=NODE)
    server.answer = answer

    async with asked(server) as api:
        with pytest.raises(ApiUnavailable, match="it did not come from an API server"):
            await api.version()


async def test_a_rehearsal_answers_what_would_be_stored_and_stores_nothing() -> None:
    server = ApiServer(node=NODE, gates=Gates(partitionable_devices=False))

    async with asked(server) as api:
        spec = await api.rehearse(features.dry_run_slice(NODE, version=(1, 37, 2)))

    assert server.slices == []
    assert "consumesCounters" not in spec["devices"][0]
    assert spec["devices"][0]["taints"][0]["key"] == "manager.nvidia.com/rehearsal"


async def test_forbidden_dry_run_is_rejected() -> None:
    server = ApiServer(node=NODE)
    server.fail_next("rehearse", 403)

    async with asked(server) as api:
        with pytest.raises(ApiRejected, match="403"):
            await api.rehearse(features.dry_run_slice(NODE, version=(1, 37, 2)))


async def test_access_check_sends_each_kind_of_request_and_stores_nothing() -> None:
    server = ApiServer(node=NODE)

    async with asked(server) as api:
        await api.check_access()

    assert [(request.verb, request.status) for request in server.requests] == [
        ("version", 200),
        ("get", 200),
        ("rehearse", 201),
        ("rehearse", 404),
        ("rehearse", 404),
        ("list", 200),
        ("watch", 200),
    ]
    assert server.slices == []
