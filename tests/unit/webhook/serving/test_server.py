"""What the API server is answered, also when a rule fails, a client sends nonsense, or the process is to end."""

import asyncio
import json
import ssl
from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import pytest
from structlog.processors import format_exc_info
from structlog.testing import capture_logs

from vgpu_testkit.logs.failures import find_failures
from vgpu_testkit.messages import Mentions
from vgpu_testkit.virtual_time import VirtualTime
from vgpu_testkit.webhook.api_server import ApiServer
from vgpu_testkit.webhook.served import REVIEW, Served, served
from vgpu_webhook.admission import AdmissionResponse, Review
from vgpu_webhook.cluster.view import ClusterView
from vgpu_webhook.serving.server import Limits

pytestmark = pytest.mark.usefixtures("virtual_time")


async def _reject(review: Review) -> AdmissionResponse:
    return AdmissionResponse(errors=(f"{review.object['metadata']['name']} asks for too much",))


async def _warn(_: Review) -> AdmissionResponse:
    return AdmissionResponse(warnings=("a word of advice",))


async def _fail(_: Review) -> AdmissionResponse:
    raise ValueError("a bug")


async def _hang(_: Review) -> AdmissionResponse:
    await asyncio.Event().wait()
    raise AssertionError("unreachable")


async def _give_up(_: Review) -> AdmissionResponse:
    raise TimeoutError("the rule's own reason")


_VALIDATORS = {"late": _give_up, "advice": _warn, "refused": _reject, "failed": _fail, "hanging": _hang}


@pytest.fixture
async def server(tmp_path: Path) -> AsyncIterator[Served]:
    async with served(tmp_path, _VALIDATORS, Limits(handler_s=0.1, body_s=0.1, drain_s=0.2)) as found:
        yield found


async def test_response_has_the_handlers_verdict(server: Served) -> None:
    assert await server.ask("/advice") == (200, {"uid": "7", "allowed": True, "warnings": ["a word of advice"]})
    status, answer = await server.ask("/refused")
    assert (status, answer["allowed"]) == (200, False)
    assert answer["status"]["message"] == "trainer asks for too much"


@pytest.mark.parametrize(
    ("subject", "text"),
    [
        (
            "failed",
            Mentions("internal error in the vGPU webhook: ValueError('a bug')", "report it"),
        ),
        (
            "hanging",
            Mentions("timed out after 0.1s", "the API server responds too slowly, or the webhook lacks CPU time"),
        ),
        ("late", "the vGPU webhook timed out after 0.1s: the rule's own reason"),
    ],
)
@pytest.mark.expects_traceback("a failed review")
async def test_api_server_hears_why_a_rule_fails_and_follows_its_failure_policy(server: Served, subject: str, text: str) -> None:
    assert await server.ask(f"/{subject}") == (500, text)
    asked = {"subject": subject, "answer": "failed"}
    assert server.metrics.registry.get_sample_value("vgpu_webhook_reviews_total", asked) == 1


@pytest.mark.parametrize(
    ("timeout", "seconds"),
    [("15s", 13.5), ("5s", 4.5), ("3s", 2.7), ("1s", 2), ("99s", 27), ("", 2), ("-5s", 2), ("infs", 2), ("1m0s", 2)],
)
@pytest.mark.expects_traceback("a failed review")
async def test_review_has_the_time_that_the_api_server_gives_it(
    tmp_path: Path, virtual_time: VirtualTime, timeout: str, seconds: float
) -> None:
    async with served(tmp_path, _VALIDATORS) as server:
        await server.ask("/advice")
        began_s = virtual_time.now_s

        assert await server.ask(f"/hanging?timeout={timeout}") == (500, Mentions(f"timed out after {seconds}s"))
        assert virtual_time.since(began_s) == seconds


@pytest.mark.expects_traceback("a failed review")
async def test_late_body_is_read_and_shortens_the_handlers_time(server: Served, virtual_time: VirtualTime) -> None:
    reader, writer = await server.connect()
    body, began_s = json.dumps(REVIEW).encode(), virtual_time.now_s
    writer.write(b"POST /hanging?timeout=15s HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % len(body))
    await virtual_time.advance(5)

    writer.write(body)

    assert (await reader.readline()).startswith(b"HTTP/1.1 500 ")
    assert virtual_time.since(began_s) == 13.5
    writer.close()


@pytest.mark.expects_traceback("a failed review")
async def test_log_shows_each_review_that_counts_as_failed(server: Served) -> None:
    """The cluster tests find failed reviews in the log, because the counter ends with its process."""
    for subject in _VALIDATORS:
        with capture_logs(processors=[format_exc_info]) as entries:
            await server.ask(f"/{subject}")
        counted = server.metrics.registry.get_sample_value("vgpu_webhook_reviews_total", {"subject": subject, "answer": "failed"})
        assert len(find_failures(map(json.dumps, entries))) == counted == (subject in ("late", "failed", "hanging"))


async def test_malformed_request_is_rejected_and_the_next_is_answered(server: Served) -> None:
    assert [(await server.ask(path, b"{"))[0] for path in ("/advice", "/nobody")] == [400, 404]
    assert (await server.ask("/advice"))[0] == 200


@pytest.mark.parametrize(("length", "status"), [(9, 408), (9_000_000, 413)])
async def test_client_that_withholds_the_body_or_sends_too_much_is_rejected(server: Served, length: int, status: int) -> None:
    reader, writer = await server.connect()
    writer.write(b"POST /advice HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n{" % length)

    assert (await reader.readline()).decode().startswith(f"HTTP/1.1 {status} ")
    writer.close()


async def test_ending_server_goes_on_to_answer_and_sends_each_connection_elsewhere(server: Served) -> None:
    url = f"https://{server.address}/advice"
    async with server.client.post(url, json=REVIEW) as response:
        assert "Connection" not in response.headers
    draining = asyncio.create_task(server.server.drain())
    await asyncio.sleep(0)

    for client in (server.client, aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=False))):
        async with client, client.post(url, json=REVIEW) as response:
            assert (response.status, response.headers["Connection"]) == (200, "close")
    await draining


async def test_client_with_the_most_connections_loses_its_oldest_for_a_new_one(tmp_path: Path) -> None:
    async with served(tmp_path, _VALIDATORS, Limits(connections=3)) as server:
        assert (await server.ask("/advice"))[0] == 200
        crowding = [await server.connect("127.0.0.2") for _ in range(3)]

        assert await crowding[0][0].read() == b""
        assert (await server.ask("/advice"))[0] == 200
        assert len(server.connected) == 1
        for _, writer in crowding:
            writer.close()


@pytest.mark.parametrize(("retry_after_s", "attempts"), [(1, 2), (4, 1)])
async def test_throttled_lookup_is_retried_only_while_the_review_can_still_be_answered(
    tmp_path: Path, retry_after_s: int, attempts: int
) -> None:
    api_server = ApiServer()
    api_server.failures["get deviceclasses"], api_server.retry_after_s = 429, retry_after_s

    async def validator(_: Review) -> AdmissionResponse:
        return AdmissionResponse(errors=() if await ClusterView(api_server.client()).has_class("new") else ("no such class",))

    async with served(tmp_path, {"claims": validator}, Limits()) as server:
        assert await server.ask("/claims") == (200, {"uid": "7", "allowed": True})

    assert len(api_server.requests) == attempts


async def test_malformed_http_is_rejected_without_a_traceback(server: Served, caplog: pytest.LogCaptureFixture) -> None:
    """Any pod can reach the port, and could fill the log."""
    reader, writer = await server.connect()

    writer.write(b"POST /advice HTTP/1.1\r\nHost: a\r\nContent-Length: many\r\n\r\n")

    assert (await reader.readline()).split()[1] == b"400"
    writer.transport.abort()
    assert [record for record in caplog.records if record.exc_info] == []


@pytest.mark.expects_traceback("a failed review")
async def test_call_that_its_client_has_abandoned_is_reported_but_no_answered_one(
    server: Served, virtual_time: VirtualTime
) -> None:
    assert [(await server.ask(path))[0] for path in ("/advice", "/hanging", "/unknown")] == [200, 500, 404]
    _, writer = await server.connect("127.0.0.2")
    body = json.dumps(REVIEW).encode()

    writer.write(b"POST /hanging HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
    writer.close()
    await virtual_time.advance(1)

    assert server.failed == ["127.0.0.2"]


async def test_client_that_rejects_the_certificate_is_reported(server: Served, virtual_time: VirtualTime) -> None:
    host, port = server.address.split(":")

    with pytest.raises(ssl.SSLCertVerificationError):
        await asyncio.open_connection(host, int(port), ssl=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    await virtual_time.advance(1)

    assert server.failed == ["127.0.0.1"]
