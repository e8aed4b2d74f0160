"""A request that the API server throttles is repeated after `Retry-After`, and nothing else is."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Any

import pytest
from aiohttp import test_utils, web
from kubernetes_asyncio import client
from structlog.testing import capture_logs

from vgpu_daemon import waiting
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_kube.pools.label_watch import watch_label
from vgpu_state.ids import NodeName
from vgpu_testkit.api.objects import too_many_requests
from vgpu_testkit.virtual_time import VirtualTime


class Server:
    """Sends `responses` in order, then `{}`. `seen` has the second, method, URL and body of each request."""

    api: KubeApi

    def __init__(self, time: VirtualTime) -> None:
        self.time = time
        self.responses: list[web.Response] = []
        self.seen: list[tuple[int, str, str, str]] = []

    @property
    def seconds(self) -> list[int]:
        return [request[0] for request in self.seen]

    async def respond(self, request: web.BaseRequest) -> web.Response:
        self.seen.append((round(self.time.now_s), request.method, request.path_qs, await request.text()))
        return self.responses.pop(0) if self.responses else web.Response(text="{}\n")


@pytest.fixture
async def server(virtual_time: VirtualTime) -> AsyncIterator[Server]:
    server = Server(virtual_time)
    async with test_utils.RawTestServer(server.respond) as raw:

        async def connect() -> Any:
            return client.ApiClient(client.Configuration(host=f"http://127.0.0.1:{raw.port}"))

        server.api = KubeApi(connect)
        yield server
        await server.api.close()


def failure(status: int, retry_after: str, text: str = "") -> web.Response:
    return web.Response(status=status, text=text, headers={"Retry-After": retry_after})


@pytest.mark.parametrize("method", ["POST", "PUT", "PATCH", "DELETE"])
async def test_write_is_repeated_unchanged_after_each_retry_after(server: Server, method: str) -> None:
    server.responses = [too_many_requests(1), too_many_requests(32)]

    assert await server.api.request(method, "/x", query={"dryRun": "All"}, body={"a": 1}) == {}

    assert server.seen == [(second, method, "/x?dryRun=All", '{"a": 1}') for second in (0, 1, 33)]


async def test_list_repeats_only_the_throttled_page(server: Server) -> None:
    first, last = {"metadata": {"continue": "b"}, "items": [1]}, {"metadata": {}, "items": [2]}
    server.responses = [web.json_response(first), too_many_requests(2), web.json_response(last)]

    assert [page["items"] async for page in server.api.pages("/x")] == [[1], [2]]

    assert [(second, url.rpartition("&")[2]) for second, _, url, _ in server.seen] == [
        (0, "continue="),
        (0, "continue=b"),
        (2, "continue=b"),
    ]


async def test_watch_is_repeated_from_the_same_version(server: Server) -> None:
    server.responses = [too_many_requests(20)]

    assert [event async for event in server.api.watch("/x", query={"resourceVersion": "7"}, timeout_s=5)] == [{}]

    assert server.seen == [(second, "GET", "/x?resourceVersion=7&watch=true&timeoutSeconds=5", "") for second in (0, 20)]


async def test_request_fails_after_ten_retries_and_is_logged_once(server: Server) -> None:
    server.responses = [too_many_requests() for _ in range(12)]

    with (
        capture_logs() as lines,
        pytest.raises(ApiUnavailable, match=r"GET /x: 429 Too many requests, please try again later\.$"),
    ):
        await server.api.request("GET", "/x")

    assert server.seconds == [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10]
    assert [line["event"] for line in lines] == ["API server is throttling requests"]


@pytest.mark.parametrize(("header", "second"), [("0", 0), ("-5", 0), ("+3", 3), ("007", 7), ("86400", 60)])
async def test_any_integer_is_a_delay_of_at_most_a_minute(server: Server, header: str, second: int) -> None:
    server.responses = [failure(429, header)]

    await server.api.request("GET", "/x")

    assert server.seconds == [0, second]


@pytest.mark.parametrize("header", [None, "", "1.5", "nan", "1_0", "9" * 5000, "Fri, 25 Dec 2026 21:00:00 GMT"], ids=range(7))
async def test_request_is_not_repeated_without_an_integer_retry_after(server: Server, header: str | None) -> None:
    server.responses = [web.Response(status=429) if header is None else failure(429, header)]

    with pytest.raises(ApiUnavailable, match="429"):
        await server.api.request("GET", "/x")


@pytest.mark.parametrize("status", [500, 503, 504])
async def test_server_error_repeats_a_read_but_no_write_that_may_have_been_stored(server: Server, status: int) -> None:
    server.responses = [failure(status, "2"), failure(status, "2")]

    with pytest.raises(ApiUnavailable):
        await server.api.request("POST", "/x", body={"a": 1})
    await server.api.request("GET", "/x")

    assert [request[:2] for request in server.seen] == [(0, "POST"), (0, "GET"), (2, "GET")]


async def test_client_error_is_not_repeated(server: Server) -> None:
    server.responses = [failure(403, "1")]

    with pytest.raises(ApiRejected):
        await server.api.request("GET", "/x")


async def test_eviction_that_a_disruption_budget_denies_is_not_repeated(server: Server) -> None:
    status = '{"message": "Cannot evict pod", "details": {"causes": [{"reason": "DisruptionBudget"}], "retryAfterSeconds": 10}}'
    server.responses = [failure(429, "10", status)]

    with pytest.raises(ApiUnavailable, match="429 Cannot evict pod"):
        await server.api.request("POST", "/x/eviction", body={"a": 1})


@pytest.mark.parametrize("text", ["[]", '{"details": 1}', '{"details": {"causes": [1]}}', '{"details": {"causes": null}}'])
async def test_request_is_repeated_whatever_else_the_body_says(server: Server, text: str) -> None:
    server.responses = [failure(429, "1", text)]

    assert await server.api.request("POST", "/x/eviction", body={"a": 1}) == {}


async def test_request_fails_at_once_if_the_retry_would_miss_the_innermost_or_outer_deadline(server: Server) -> None:
    server.responses = [too_many_requests(1), too_many_requests(2), too_many_requests(5)]

    with pytest.raises(ApiUnavailable, match="429"):
        async with waiting.deadline(2.5), waiting.deadline(60):
            await server.api.request("GET", "/x")
    await server.api.request("GET", "/x")

    assert server.seconds == [0, 1, 1, 6]


async def test_cancelled_request_is_not_repeated(server: Server) -> None:
    server.responses = [too_many_requests(5)]

    with pytest.raises(TimeoutError):
        async with asyncio.timeout(2):
            await server.api.request("POST", "/x", body={"a": 1})
    await server.time.advance(10)

    assert server.seconds == [0]


async def test_label_watch_reports_a_long_retry_after_and_waits_for_it(server: Server) -> None:
    event = '{"type": "ADDED", "object": {"metadata": {"labels": {"pool": "a"}}}}\n'
    server.responses = [too_many_requests(32), web.Response(text=event)]

    async with aclosing(watch_label(server.api, NodeName("node-a"), "pool")) as updates:
        assert "429 Too many requests" in str(await anext(updates))
        assert await anext(updates) == "a"

    assert server.seconds == [0, 33]  # and its own first backoff
