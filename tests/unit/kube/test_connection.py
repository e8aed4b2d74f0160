"""How each answer of an API server reaches the caller."""

import asyncio
import json
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing, asynccontextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from kubernetes_asyncio import client

from vgpu_dra.claims.api import ApiClaims
from vgpu_kube import connection
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiConflict, ApiExpired, ApiNotFound, ApiRejected, ApiUnavailable
from vgpu_state.claims import ClaimRef
from vgpu_state.errors import PreconditionFailed
from vgpu_testkit.api.environment import cluster_environment
from vgpu_testkit.dra.values import CLAIM_UID
from vgpu_testkit.virtual_time import VirtualTime

pytestmark = pytest.mark.usefixtures("virtual_time")

Answer = Callable[[web.Request], Awaitable[web.StreamResponse]]


@asynccontextmanager
async def serving(answer: Answer) -> AsyncIterator[str]:
    """A server that answers every request so; its address."""
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", answer)
    runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.1, handler_cancellation=True)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    try:
        yield f"http://127.0.0.1:{runner.addresses[0][1]}"
    finally:
        await runner.cleanup()


@asynccontextmanager
async def closing(api: KubeApi) -> AsyncIterator[KubeApi]:
    try:
        yield api
    finally:
        await api.close()


@asynccontextmanager
async def answering(answer: Answer) -> AsyncIterator[KubeApi]:
    """The requests to an API server that answers every one so."""
    async with serving(answer) as address:

        async def connect() -> Any:
            return client.ApiClient(client.Configuration(host=address))

        async with closing(KubeApi(connect)) as api:
            yield api


def always(status: int, text: str) -> Answer:
    async def answer(_: web.Request) -> web.Response:
        return web.Response(status=status, text=text)

    return answer


def streaming(*chunks: bytes) -> Answer:
    async def answer(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        for chunk in chunks:
            await response.write(chunk)
        return response

    return answer


async def watched(api: KubeApi) -> list[Any]:
    async with aclosing(api.watch("/x", query={}, timeout_s=5)) as events:
        return [event async for event in events]


@pytest.mark.parametrize(
    ("status", "error"),
    [
        (400, ApiRejected),
        (401, ApiRejected),
        (403, ApiRejected),
        (404, ApiNotFound),
        (409, ApiConflict),
        (410, ApiExpired),
        (422, ApiRejected),
        (429, ApiUnavailable),
        (500, ApiUnavailable),
        (503, ApiUnavailable),
    ],
)
async def test_a_status_is_an_error_by_its_reaction_and_says_what_the_server_said(status: int, error: type[Exception]) -> None:
    async with answering(always(status, json.dumps({"kind": "Status", "message": "it is so"}))) as api:
        with pytest.raises(error, match=rf"GET /x: {status} it is so") as caught:
            await api.request("GET", "/x")
    assert type(caught.value) is error


@pytest.mark.parametrize("text", ["", "<html>", "[]", "null", "1", '"ok"', '{"a":', "[" * 9000])
async def test_response_that_is_not_an_object_is_attributed_to_another_server(text: str) -> None:
    async with answering(always(200, text)) as api:
        with pytest.raises(ApiUnavailable, match="did not come from"):
            await api.request("GET", "/x")


async def test_a_number_beyond_all_reason_is_an_answer_that_cannot_be_read() -> None:
    async with answering(always(200, '{"a": ' + "9" * 5000 + "}")) as api:
        with pytest.raises(ApiUnavailable, match=r"^cannot parse the response to GET /x: .*4300 digits"):
            await api.request("GET", "/x")


@pytest.mark.parametrize(("begin", "end"), [("[", "]"), ('{"]": ', "}"), ('["\\"[",', "]")])
async def test_of_what_is_nested_thousands_of_times_only_the_depths_are_lost(begin: str, end: str) -> None:
    """A claim may have such configuration, and is in one list with all others."""
    deep = f'{{"before": 1, "deep": {begin * 2000}7{end * 2000}, "after": [2]}}'

    async with answering(always(200, deep)) as api:
        listed = await api.request("GET", "/x")
    async with answering(streaming(deep.encode() + b"\n")) as api:
        (event,) = await watched(api)

    assert listed == event
    assert (listed["before"], listed["after"]) == (1, [2])
    assert json.dumps(listed["deep"]).endswith("null" + end * 98)


async def test_objects_come_in_lists_that_are_the_shorter_the_longer_the_objects_are() -> None:
    lengths = [10] * 150 + [6_000_000] * 2 + [10] * 8
    asked = []

    async def answer(request: web.Request) -> web.Response:
        begin, limit = int(request.query["continue"] or 0), int(request.query["limit"])
        asked.append(limit)
        end = begin + limit
        items = ["x" * length for length in lengths[begin:end]]
        return web.json_response({"metadata": {"continue": str(end)} if end < len(lengths) else {}, "items": items})

    async with answering(answer) as api, aclosing(api.pages("/x", query={"a": "b"})) as pages:
        found = [len(item) async for page in pages for item in page["items"]]

    assert found == lengths
    assert asked == [100, 100, 12, 24, 48, 6, 12, 1, 2, 4, 8, 1, 2, 1, 2, 4, 8]


async def test_an_object_that_is_longer_than_any_other_is_an_answer_that_cannot_be_read() -> None:
    async with answering(always(200, "x" * 11_000_000)) as api, aclosing(api.pages("/x")) as pages:
        with pytest.raises(ApiUnavailable, match="the response to GET /x exceeds 10485760 bytes"):
            await anext(pages)


async def test_an_error_page_in_another_encoding_is_an_answer_too() -> None:
    async def answer(_: web.Request) -> web.Response:
        return web.Response(status=502, body="Störung".encode("latin-1"), content_type="text/html")

    async with answering(answer) as api:
        with pytest.raises(ApiUnavailable, match="502 St\ufffdrung"):
            await api.request("GET", "/x")
        with pytest.raises(ApiUnavailable, match="502 St\ufffdrung"):
            await watched(api)


async def test_an_error_page_is_shown_in_part() -> None:
    async with answering(always(403, "<html>" + "x" * 1000)) as api:
        with pytest.raises(ApiRejected) as caught:
            await api.request("GET", "/x")
    assert str(caught.value) == "the API server rejected GET /x: 403 <html>" + "x" * 194


async def test_preparing_leaves_the_fault_to_the_first_request_and_is_tried_again() -> None:
    tries = []

    async def connect() -> Any:
        tries.append("tried")
        raise ApiUnavailable("no kubeconfig")

    api = KubeApi(connect)
    await api.prepare()
    assert tries == ["tried"]
    with pytest.raises(ApiUnavailable, match="no kubeconfig"):
        await api.request("GET", "/x")
    assert tries == ["tried", "tried"]


async def test_missing_server_counts_as_unavailable() -> None:
    async with answering(always(200, "{}")) as api:
        pass

    with pytest.raises(ApiUnavailable, match="API server unreachable"):
        await api.request("GET", "/x")
    with pytest.raises(ApiUnavailable, match="watch interrupted"):
        await watched(api)
    await api.close()


async def test_timeout_is_named_in_the_error(monkeypatch: pytest.MonkeyPatch) -> None:
    async def hang(_: web.Request) -> web.StreamResponse:
        return await asyncio.Future[web.StreamResponse]()

    monkeypatch.setattr(connection, "_REQUEST_S", 0.05)

    async with answering(hang) as api:
        with pytest.raises(ApiUnavailable, match=r"^API server unreachable: GET /version timed out after 0\.05s$"):
            await api.request("GET", "/version")
        with pytest.raises(ApiUnavailable, match=r"^watch interrupted: /x timed out$"):
            await anext(api.watch("/x", query={}, timeout_s=0))


async def test_events_are_whole_whatever_the_pieces_they_come_in() -> None:
    long = {"type": "ADDED", "object": {"text": "x" * 3_000_000}}
    text = json.dumps(long).encode()

    async with answering(streaming(b'{"type":', b'"A"}\n\n{"ty', b'pe":"B"}\n', text[:999], text[999:], b"\n")) as api:
        assert await watched(api) == [{"type": "A"}, {"type": "B"}, long]


async def test_an_event_in_another_encoding_is_an_event_too() -> None:
    """What the author of a claim wrote comes back byte by byte."""
    async with answering(streaming('{"type": "Störung"}\n'.encode("latin-1"))) as api:
        assert await watched(api) == [{"type": "St\ufffdrung"}]


async def test_an_event_that_never_ends_breaks_the_watch_off() -> None:
    async with answering(streaming(*[b"x" * (1 << 20)] * 12)) as api:
        with pytest.raises(ApiUnavailable, match="an event of more than 10485760 bytes"):
            await watched(api)


@pytest.mark.parametrize(
    ("event", "error"),
    [
        ({"type": "ERROR", "object": {"code": 410, "message": "too old resource version"}}, ApiExpired),
        ({"type": "ERROR", "object": {"code": 403, "message": "no"}}, ApiRejected),
        ({"type": "ERROR", "object": {}}, ApiUnavailable),
        ({"type": "ERROR"}, ApiUnavailable),
        ([], ApiUnavailable),
    ],
)
async def test_an_error_event_is_an_error(event: Any, error: type[Exception]) -> None:
    async with answering(streaming(json.dumps(event).encode() + b"\n")) as api:
        with pytest.raises(error) as caught:
            await watched(api)
    assert type(caught.value) is error


async def test_a_claims_name_leads_nowhere_else() -> None:
    asked = []

    async def answer(request: web.Request) -> web.Response:
        asked.append(request.raw_path)
        return web.json_response({"kind": "Status", "message": "not found"}, status=404)

    async with answering(answer) as api:
        with pytest.raises(PreconditionFailed, match=r"ResourceClaim a/b/\.\./c no longer exists"):
            await ApiClaims(api).fetch(ClaimRef(namespace="a/b", name="../c", uid=CLAIM_UID))

    assert asked == ["/apis/resource.k8s.io/v1/namespaces/a%2Fb/resourceclaims/..%2Fc"]


def with_token(folder: Path, address: str) -> KubeApi:
    """The requests to the API server at an address, with a token, as a kubeconfig in `folder` has it."""
    kubeconfig = Path(cluster_environment(folder, address, node="node-a", token="abc")["KUBECONFIG"])
    return KubeApi(lambda: connection.connect(kubeconfig, user_agent="vgpu-monitor"))


async def test_a_netrc_that_names_the_server_keeps_no_request_from_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / ".netrc").write_text("machine 127.0.0.1 login somebody password secret\n")

    async def answer(asked: web.Request) -> web.Response:
        return web.json_response({header: asked.headers.get(header) for header in ("Authorization", "User-Agent")})

    async with serving(answer) as address, closing(with_token(tmp_path, address)) as api:
        assert await api.request("GET", "/x") == {"Authorization": "Bearer abc", "User-Agent": "vgpu-monitor"}


@pytest.mark.parametrize(("no_proxy", "reached"), [("", "proxy"), ("0.0.0.0/8", "server"), ("0.0.0.0:{port}", "server")])
async def test_the_environments_proxy_is_used_unless_no_proxy_matches(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, no_proxy: str, reached: str
) -> None:
    def named(name: str) -> Answer:
        async def answer(_: web.Request) -> web.Response:
            return web.json_response({"reached": name})

        return answer

    async with serving(named("proxy")) as proxy, serving(named("server")) as server:
        port = server.rpartition(":")[2]
        monkeypatch.delenv("no_proxy", raising=False)
        monkeypatch.setenv("HTTP_PROXY", proxy)
        monkeypatch.setenv("NO_PROXY", no_proxy.format(port=port))
        # A loopback address is never proxied. Linux routes this one to the same server.
        async with closing(with_token(tmp_path, f"http://0.0.0.0:{port}")) as api:
            assert await api.request("GET", "/x") == {"reached": reached}


_IMPORTING_THREADS = """
import asyncio, functools, sys, threading
on_event_loop = set()
def note(event, arguments):
    if event == "import" and arguments[0].startswith("kubernetes_asyncio"):
        on_event_loop.add(threading.current_thread() is threading.main_thread())
sys.addaudithook(note)
import vgpu_dra.app
from vgpu_kube.connection import KubeApi, connect
asyncio.run(KubeApi(functools.partial(connect, user_agent="test")).prepare())
print(on_event_loop)
"""


def test_the_slow_import_of_the_client_leaves_the_event_loop_free_for_kubelet(tmp_path: Path) -> None:
    env = {"KUBECONFIG": str(tmp_path / "missing"), "HOME": str(tmp_path)}  # the user may have no entry in /etc/passwd

    assert subprocess.check_output([sys.executable, "-c", _IMPORTING_THREADS], env=env, text=True) == "{False}\n"


_LOADED_CLASSES = """
import asyncio, functools, sys
import vgpu_webhook.app
from vgpu_kube.connection import KubeApi, connect
async def main():
    api = KubeApi(functools.partial(connect, user_agent="test"))
    print(await api.request("POST", "/x", body={"sent": [1]}))
    await api.close()
asyncio.run(main())
print([name for name in sys.modules if name.startswith(("kubernetes_asyncio.client.api.", "kubernetes_asyncio.client.models."))])
"""


async def test_request_loads_no_generated_class_of_the_client(tmp_path: Path) -> None:
    """They would take over 20 MiB in each service."""

    async def echo(request: web.Request) -> web.Response:
        return web.json_response(await request.json())

    async with serving(echo) as address:
        env = {"KUBECONFIG": cluster_environment(tmp_path, address, node="a")["KUBECONFIG"], "HOME": str(tmp_path)}
        printed = await asyncio.to_thread(subprocess.check_output, [sys.executable, "-c", _LOADED_CLASSES], env=env, text=True)

    assert printed == "{'sent': [1]}\n[]\n"


async def test_time_follows_the_date_of_successful_responses(virtual_time: VirtualTime) -> None:
    async def answer(request: web.Request) -> web.Response:
        return web.json_response({}, status=int(request.query["status"]), headers={"Date": request.query["date"]})

    async with answering(answer) as api:
        await api.request("GET", "/version", query={"status": "200", "date": "Sat, 03 Feb 2001 04:05:06 GMT"})
        with pytest.raises(ApiUnavailable):
            await api.request("GET", "/version", query={"status": "502", "date": "Thu, 01 Jan 1970 00:00:00 GMT"})
        await virtual_time.advance(60)
        assert api.now().replace(microsecond=0) == datetime(2001, 2, 3, 4, 6, 6, tzinfo=UTC)

        await api.request("GET", "/version", query={"status": "200", "date": "today"})
        assert api.now().year > 2025
