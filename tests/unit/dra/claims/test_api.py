"""Claims from an API server: a strict one in this process, reached through a kubeconfig."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from pathlib import Path

import pytest
from aiohttp import web

from vgpu_dra.claims.api import ApiClaims
from vgpu_kube import connection as kube_api
from vgpu_kube.connection import KubeApi
from vgpu_state.claims import ClaimRef
from vgpu_state.errors import NotReady, PreconditionFailed
from vgpu_testkit.dra.values import CLAIM, CLAIM_UID

pytestmark = pytest.mark.usefixtures("virtual_time")

ROUTE = "/apis/resource.k8s.io/v1/namespaces/research/resourceclaims/two-workers"
OBJECT = {"kind": "ResourceClaim", "metadata": {"namespace": "research", "name": "two-workers", "uid": CLAIM_UID}}

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class ApiServer:
    """Answers one GET and rejects everything else; `answer` may be replaced."""

    def __init__(self) -> None:
        self.answer: Handler = self._claim
        self.requests: list[str] = []
        self.port = 0

    async def serve(self, request: web.Request) -> web.StreamResponse:
        self.requests.append(f"{request.method} {request.path_qs}")
        if request.headers.get("Authorization") != "Bearer of-the-test":
            return status(401, "Unauthorized")
        return await self.answer(request)

    async def _claim(self, request: web.Request) -> web.StreamResponse:
        if request.method != "GET":
            return status(405, "MethodNotAllowed")
        if request.path_qs != ROUTE:
            return status(404, "NotFound")
        return web.json_response(OBJECT)


def status(code: int, reason: str) -> web.Response:
    """Returns an error response in the API server's format."""
    body = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": reason, "code": code}
    return web.Response(status=code, body=json.dumps(body), content_type="application/json")


@pytest.fixture
async def api() -> AsyncIterator[ApiServer]:
    server = ApiServer()
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", server.serve)
    runner = web.AppRunner(app, shutdown_timeout=0.1)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    server.port = runner.addresses[0][1]
    yield server
    await runner.cleanup()


@pytest.fixture
async def claims(api: ApiServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[ApiClaims]:
    kubeconfig = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "clusters": [{"name": "test", "cluster": {"server": f"http://127.0.0.1:{api.port}"}}],
        "users": [{"name": "test", "user": {"token": "of-the-test"}}],
    }
    (tmp_path / "kubeconfig").write_text(json.dumps(kubeconfig))
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    connection = KubeApi(partial(kube_api.connect, tmp_path / "kubeconfig", user_agent="test"))
    yield ApiClaims(connection)
    await connection.close()


async def rejection(claims: ApiClaims) -> str:
    with pytest.raises(NotReady) as rejected:
        await claims.fetch(CLAIM)
    return str(rejected.value)


async def test_claim_is_read_by_its_name_and_by_nothing_else(api: ApiServer, claims: ApiClaims) -> None:
    assert await claims.fetch(CLAIM) == OBJECT
    assert await claims.fetch(CLAIM) == OBJECT
    assert api.requests == [f"GET {ROUTE}", f"GET {ROUTE}"]


async def test_claims_that_are_read_at_once_share_one_client(api: ApiServer, claims: ApiClaims) -> None:
    async with asyncio.TaskGroup() as tasks:
        reads = [tasks.create_task(claims.fetch(CLAIM)) for _ in range(8)]

    assert [read.result() for read in reads] == [OBJECT] * 8


async def test_missing_claim_is_rejected_permanently(claims: ApiClaims) -> None:
    with pytest.raises(PreconditionFailed) as rejected:
        await claims.fetch(ClaimRef(namespace="research", name="none", uid=CLAIM_UID))

    assert str(rejected.value) == "ResourceClaim research/none no longer exists; delete the pod"


@pytest.mark.parametrize(
    ("code", "reason", "words"),
    [
        (429, "TooManyRequests", f"API server failed to serve GET {ROUTE}: 429 "),
        (500, "InternalError", f"API server failed to serve GET {ROUTE}: 500 "),
    ],
)
async def test_server_error_is_retryable(api: ApiServer, claims: ApiClaims, code: int, reason: str, words: str) -> None:
    async def reject(_: web.Request) -> web.StreamResponse:
        return status(code, reason)

    api.answer = reject

    assert (await rejection(claims)).startswith(words)


async def test_error_that_needs_an_operator_is_permanent(api: ApiServer, claims: ApiClaims) -> None:
    async def reject(_: web.Request) -> web.StreamResponse:
        return status(422, "Invalid")

    api.answer = reject

    with pytest.raises(PreconditionFailed, match=r"^API server rejected ResourceClaim research/two-workers: 422 "):
        await claims.fetch(CLAIM)


@pytest.mark.parametrize("code", [401, 403])
async def test_api_server_that_does_not_know_us_yet_is_retryable(api: ApiServer, claims: ApiClaims, code: int) -> None:
    async def forbid(_: web.Request) -> web.StreamResponse:
        return status(code, "Forbidden")

    api.answer = forbid

    assert (await rejection(claims)).startswith(f"API server rejected ResourceClaim research/two-workers: {code} ")


async def test_broken_connection_is_retryable(api: ApiServer, claims: ApiClaims) -> None:
    async def hang_up(request: web.Request) -> web.StreamResponse:
        assert request.transport is not None
        request.transport.abort()
        return web.Response()

    api.answer = hang_up

    assert (await rejection(claims)).startswith("API server unreachable: ")


async def test_truncated_response_is_retryable(api: ApiServer, claims: ApiClaims) -> None:
    async def cut_off(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": "application/json", "Content-Length": "1000"})
        await response.prepare(request)
        await response.write(b'{"kind"')
        assert request.transport is not None
        request.transport.abort()
        return response

    api.answer = cut_off

    assert (await rejection(claims)).startswith("API server unreachable: ")


@pytest.mark.parametrize("body", [b"not json", b"[]", b'"text"', b"null", b""])
async def test_response_that_is_not_an_object_is_retryable(api: ApiServer, claims: ApiClaims, body: bytes) -> None:
    """A proxy between may answer anything."""

    async def nonsense(_: web.Request) -> web.StreamResponse:
        return web.Response(body=body, content_type="application/json")

    api.answer = nonsense

    assert f"the response to GET {ROUTE} is not " in await rejection(claims)


async def test_unavailable_server_is_retryable(claims: ApiClaims, api: ApiServer, tmp_path: Path) -> None:
    unused = await asyncio.start_server(lambda _r, _w: None, "127.0.0.1", 0)
    port = unused.sockets[0].getsockname()[1]
    unused.close()
    await unused.wait_closed()
    text = (tmp_path / "kubeconfig").read_text().replace(f":{api.port}", f":{port}")
    (tmp_path / "kubeconfig").write_text(text)

    assert (await rejection(claims)).startswith("API server unreachable: ")


async def test_node_without_a_way_to_the_server_is_said(claims: ApiClaims, tmp_path: Path) -> None:
    (tmp_path / "kubeconfig").unlink()

    message = await rejection(claims)

    assert message.startswith("cannot configure the API server connection: ")
    assert message.endswith("(run in a cluster, or set KUBECONFIG)")
