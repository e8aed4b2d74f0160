"""What a client of the HTTP port can do wrong, and a page with a bug."""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from vgpu_daemon import sockets
from vgpu_daemon.http.connection import HttpResponse
from vgpu_daemon.http.server import HttpServer

pytestmark = pytest.mark.usefixtures("virtual_time")

REQUEST = b"GET /page HTTP/1.1\r\nHost: x\r\n\r\n"
LONG = b"x" * (8 << 20)  # more than the kernel keeps for a client that does not read


def fail() -> HttpResponse:
    raise RuntimeError("a bug")


@pytest.fixture
async def path(short_dir: Path) -> AsyncIterator[Path]:
    server = HttpServer({"/page": lambda: HttpResponse(body=b"text"), "/long": lambda: HttpResponse(body=LONG), "/bug": fail})
    await server.listen(sockets.publish(short_dir / "s", mode=0o600))
    yield short_dir / "s"
    server.close()
    await asyncio.sleep(0)


async def exchange(path: Path, sent: bytes) -> bytes:
    """All that the server answers until it closes the connection."""
    reader, writer = await asyncio.open_unix_connection(path)
    writer.write(sent)
    try:
        async with asyncio.timeout(10):
            return await reader.read()
    except ConnectionResetError:
        return b""
    finally:
        writer.close()


@pytest.mark.parametrize(
    "sent",
    [
        REQUEST.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n"),
        b"GET /page?x=1 HTTP/1.0\r\n\r\n",
        b"GET /page HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nab",
    ],
)
async def test_a_client_that_wants_one_answer_or_sends_a_body_gets_one(path: Path, sent: bytes) -> None:
    answer = await exchange(path, sent)

    assert answer.startswith(b"HTTP/1.1 200 OK\r\n")
    assert answer.endswith(b"\r\n\r\ntext")


@pytest.mark.parametrize("sent", [b"\x16\x03\x01\r\n\r\n", b"GET /page HTTP/1.1\r\n\r\n", b"GET /" + b"x" * 100_000])
async def test_what_is_no_request_ends_the_connection(path: Path, sent: bytes) -> None:
    assert await exchange(path, sent) == b""


async def send_for_ever(writer: asyncio.StreamWriter) -> None:
    while True:
        writer.write(REQUEST * 100)
        await writer.drain()
        await asyncio.sleep(0)


async def test_a_client_that_sends_without_reading_is_cut_off(path: Path) -> None:
    _, writer = await asyncio.open_unix_connection(path)
    writer.write(REQUEST.replace(b"/page", b"/long"))

    with pytest.raises(ConnectionError):
        await asyncio.wait_for(send_for_ever(writer), 10)
    writer.close()


async def test_a_long_answer_comes_whole_and_the_next_one_after_it(path: Path) -> None:
    reader, writer = await asyncio.open_unix_connection(path)
    writer.write(REQUEST.replace(b"/page", b"/long") + REQUEST)

    async with asyncio.timeout(20):
        await reader.readuntil(b"\r\n\r\n")
        assert await reader.readexactly(len(LONG)) == LONG
        assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 200 OK\r\n")
    writer.close()


async def test_a_page_with_a_bug_is_answered_and_logged(path: Path) -> None:
    with capture_logs() as logs:
        answer = await exchange(path, b"GET /bug HTTP/1.0\r\n\r\n")

    assert answer.startswith(b"HTTP/1.1 500 Internal Server Error\r\n")
    assert [(line["event"], line["path"]) for line in logs] == [("http handler failed", "/bug")]


@pytest.mark.parametrize("rest", [b"HTTP/1.0\r\n\r\n", b"HTTP/1.1\r\nHost: x\r\n\r\nno request\r\n\r\n"])
async def test_a_long_last_answer_logs_no_traceback(path: Path, rest: bytes, caplog: pytest.LogCaptureFixture) -> None:
    answer = await exchange(path, b"GET /long " + rest)

    assert answer.endswith(LONG)
    assert caplog.messages == []


@pytest.mark.parametrize("iterations", range(6))
async def test_close_ends_a_connection_at_each_stage_of_its_setup(short_dir: Path, iterations: int) -> None:
    """asyncio accepts a socket, creates its transport and announces it in three iterations of the event loop."""
    server, loop = HttpServer({"/page": lambda: HttpResponse(body=b"text")}), asyncio.get_running_loop()
    await server.listen(sockets.publish(short_dir / "s", mode=0o600))
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(short_dir / "s"))
        client.setblocking(False)
        for _ in range(iterations):
            await asyncio.sleep(0)

        server.close()

        with suppress(ConnectionError):
            client.send(REQUEST)
            assert await asyncio.wait_for(loop.sock_recv(client, 100), 10) == b""
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_unix_connection(short_dir / "s")
