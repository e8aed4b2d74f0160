"""Probes, metrics and debug documents, over TCP and over the private unix socket."""

import asyncio
import json
import os
import socket
import stat
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import aiohttp
import pytest
from prometheus_client import CollectorRegistry, Counter, Gauge

from vgpu_daemon import sockets
from vgpu_daemon.http import server
from vgpu_daemon.http.endpoint import Endpoint
from vgpu_daemon.kernel.host_directories import HostDirectories
from vgpu_daemon.run import BadUsage, StartFailed

pytestmark = pytest.mark.usefixtures("virtual_time")


class Process:
    """What the endpoint of a test answers."""

    def __init__(self) -> None:
        self.dead: str | None = None
        self.unready: str | None = None
        self.metrics = CollectorRegistry()
        self.endpoint = Endpoint(
            live=lambda: self.dead,
            ready=lambda: self.unready,
            directories=lambda: (),
            metrics=self.metrics,
            debug={"claims": lambda: {"uid": [1, 2]}},
        )


@pytest.fixture
def process() -> Process:
    return Process()


async def free_port() -> int:
    server = await asyncio.start_server(lambda _r, _w: None, "127.0.0.1", 0)
    port: int = server.sockets[0].getsockname()[1]
    server.close()
    await server.wait_closed()
    return port


@asynccontextmanager
async def over_unix(path: Path) -> AsyncIterator[aiohttp.ClientSession]:
    async with aiohttp.ClientSession("http://x", connector=aiohttp.UnixConnector(str(path))) as session:
        yield session


@asynccontextmanager
async def in_charge(process: Process, unix: Path, *, tcp: str = "") -> AsyncIterator[None]:
    async with process.endpoint.serve(tcp=tcp, unix=unix) as debug_socket:
        debug_socket.take_name()
        yield


async def get(session: aiohttp.ClientSession, path: str) -> tuple[int, str]:
    async with session.get(path) as answer:
        return answer.status, await answer.text()


def names(directory: Path) -> list[str]:
    return sorted(path.name for path in directory.iterdir())


async def unready(path: Path) -> str:
    async with over_unix(path) as session:
        return (await get(session, "/readyz"))[1]


async def answers(session: aiohttp.ClientSession) -> bool:
    try:
        return (await get(session, "/livez"))[0] == 200
    except aiohttp.ClientError:
        return False


async def test_both_probes_fail_when_a_directory_of_the_host_was_replaced(
    process: Process, short_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with in_charge(process, short_dir / "d.sock"), over_unix(short_dir / "d.sock") as session:
        monkeypatch.setattr(HostDirectories, "fault", lambda _: "/run/cdi: removed")

        assert await get(session, "/livez") == (503, "/run/cdi: removed\n")
        assert await get(session, "/readyz") == (503, "/run/cdi: removed\n")


async def test_probes_are_ok_or_503_with_the_reason(process: Process, short_dir: Path) -> None:
    async with in_charge(process, short_dir / "d.sock"), over_unix(short_dir / "d.sock") as session:
        assert await get(session, "/livez") == (200, "ok\n")
        assert await get(session, "/readyz") == (200, "ok\n")

        process.unready = "waiting for kubelet"
        assert await get(session, "/readyz") == (503, "waiting for kubelet\n")
        assert await get(session, "/livez") == (200, "ok\n")

        process.dead = "no session for 2 min"
        assert await get(session, "/livez") == (503, "no session for 2 min\n")


async def test_metrics_are_those_of_the_registry(process: Process, short_dir: Path) -> None:
    Counter("vgpu_x_things", "Things", registry=process.metrics).inc(3)

    async with in_charge(process, short_dir / "d.sock"), over_unix(short_dir / "d.sock") as session:
        status, text = await get(session, "/metrics")

    assert status == 200
    assert "vgpu_x_things_total 3.0\n" in text


async def test_metrics_say_whether_the_process_is_ready(process: Process, short_dir: Path) -> None:
    async with in_charge(process, short_dir / "d.sock"), over_unix(short_dir / "d.sock") as session:
        assert "vgpu_ready 1.0\n" in (await get(session, "/metrics"))[1]

        process.unready = "waiting for kubelet"
        assert "vgpu_ready 0.0\n" in (await get(session, "/metrics"))[1]


async def test_debug_is_json_on_the_private_socket_only(process: Process, short_dir: Path) -> None:
    port = await free_port()

    async with in_charge(process, short_dir / "d.sock", tcp=f"127.0.0.1:{port}"):
        async with over_unix(short_dir / "d.sock") as session:
            status, text = await get(session, "/debug/claims")
        async with aiohttp.ClientSession(f"http://127.0.0.1:{port}") as session:
            over_tcp = await get(session, "/debug/claims")
            probes = [(await get(session, path))[0] for path in ("/livez", "/readyz", "/metrics")]

    assert (status, json.loads(text)) == (200, {"uid": [1, 2]})
    assert over_tcp[0] == 404
    assert probes == [200, 200, 200]


async def test_private_socket_is_its_owners(process: Process, short_dir: Path) -> None:
    async with in_charge(process, short_dir / "debug/d.sock"):
        assert stat.S_IMODE((short_dir / "debug").stat().st_mode) == 0o700
        assert stat.S_IMODE((short_dir / "debug/d.sock").stat().st_mode) == 0o600


@pytest.mark.parametrize("address", ["localhost", "localhost:", "localhost:http", "127.0.0.1:65536", ":-1"])
async def test_malformed_address_is_a_sentence(process: Process, short_dir: Path, address: str) -> None:
    with pytest.raises(StartFailed) as rejection:
        async with process.endpoint.serve(tcp=address, unix=short_dir / "d.sock"):
            pass

    assert str(rejection.value) == f"--http-listen is {address!r}; expected HOST:PORT"


async def test_taken_address_is_waited_for_while_the_private_socket_serves(process: Process, short_dir: Path) -> None:
    predecessor = await asyncio.start_server(lambda _r, writer: writer.close(), "127.0.0.1", 0)
    port = predecessor.sockets[0].getsockname()[1]

    async with in_charge(process, short_dir / "d.sock", tcp=f"127.0.0.1:{port}"):
        async with over_unix(short_dir / "d.sock") as session:
            assert await get(session, "/readyz") == (200, "ok\n")
        predecessor.close()
        await predecessor.wait_closed()
        async with aiohttp.ClientSession(f"http://127.0.0.1:{port}") as session, asyncio.timeout(20):
            while not await answers(session):
                await asyncio.sleep(0.02)


async def test_an_end_while_the_address_is_taken_leaves_nothing(process: Process, short_dir: Path) -> None:
    predecessor = await asyncio.start_server(lambda _r, writer: writer.close(), "127.0.0.1", 0)

    async with in_charge(process, short_dir / "d.sock", tcp=f"127.0.0.1:{predecessor.sockets[0].getsockname()[1]}"):
        tasks = {task.get_name() for task in asyncio.all_tasks()}
    predecessor.close()
    await predecessor.wait_closed()

    assert "http address" in tasks
    assert "http address" not in {task.get_name() for task in asyncio.all_tasks()}
    assert names(short_dir) == []


async def test_address_that_cannot_be_had_is_a_sentence(process: Process, short_dir: Path) -> None:
    with pytest.raises(StartFailed, match=r"^cannot listen on 192\.0\.2\.1:1: "):
        async with process.endpoint.serve(tcp="192.0.2.1:1", unix=short_dir / "d.sock"):
            pass

    assert names(short_dir) == []


async def test_waiting_instance_has_a_socket_of_its_own_until_it_takes_the_plain_name(process: Process, short_dir: Path) -> None:
    other = Process()
    async with in_charge(other, short_dir / "d.sock"):
        process.unready = other.unready = "I am another"
        async with process.endpoint.serve(tcp="", unix=short_dir / "d.sock") as debug_socket:
            other.unready = "I am the other"
            own = short_dir / f"d-{os.getpid()}.sock"
            assert await unready(own) == "I am another\n"
            assert await unready(short_dir / "d.sock") == "I am the other\n"

            debug_socket.take_name()

            assert not own.exists()
            assert await unready(short_dir / "d.sock") == "I am another\n"

    assert names(short_dir) == []


async def test_the_end_of_a_predecessor_leaves_the_name_to_who_has_taken_it(process: Process, short_dir: Path) -> None:
    async with AsyncExitStack() as predecessor:
        await predecessor.enter_async_context(in_charge(Process(), short_dir / "d.sock"))
        async with in_charge(process, short_dir / "d.sock"):
            await predecessor.aclose()

            async with over_unix(short_dir / "d.sock") as session:
                assert await get(session, "/livez") == (200, "ok\n")


async def test_instance_that_takes_the_name_removes_the_leftovers_of_killed_standbys(process: Process, short_dir: Path) -> None:
    sockets.publish(short_dir / "d-1.sock", mode=0o600).close()
    with sockets.publish(short_dir / "d-2.sock", mode=0o600):
        async with in_charge(process, short_dir / "d.sock"):
            assert names(short_dir) == ["d-2.sock", "d.sock"]


async def test_debug_socket_whose_path_is_too_long_is_a_sentence(process: Process, short_dir: Path) -> None:
    with pytest.raises(BadUsage, match=r"^socket path .* bytes.*107.*--run-dir$"):
        async with process.endpoint.serve(tcp="", unix=short_dir / ("d" * 90) / "d.sock"):
            pass


async def test_directory_that_cannot_be_made_is_a_sentence(process: Process, short_dir: Path) -> None:
    (short_dir / "debug").touch()

    with pytest.raises(StartFailed, match=r"^cannot create .*/debug: File exists \(--run-dir\)$"):
        async with process.endpoint.serve(tcp="", unix=short_dir / "debug/d.sock"):
            pass


REQUEST = b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n"


async def connect(port: int, *, address: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    return await asyncio.open_connection("127.0.0.1", port, local_addr=(address, 0))


async def is_closed(reader: asyncio.StreamReader) -> bool:
    """Whether the server has closed the connection, or does so within a second."""
    try:
        return await asyncio.wait_for(reader.read(1), 1) == b""
    except ConnectionResetError:
        return True
    except TimeoutError:
        return False


async def test_an_address_that_opens_too_many_connections_loses_its_oldest_ones(
    process: Process, short_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "_IDLE_S", 60.0)
    port = await free_port()

    async with in_charge(process, short_dir / "d.sock", tcp=f"127.0.0.1:{port}"), AsyncExitStack() as ends:
        kept, writer = await connect(port, address="127.0.0.2")
        ends.callback(writer.close)
        hoarded = []
        for _ in range(100):
            reader, other = await connect(port, address="127.0.0.1")
            ends.callback(other.close)
            hoarded.append(reader)

        closed = await asyncio.gather(*map(is_closed, hoarded))
        writer.write(REQUEST)

        assert closed == [True] * 37 + [False] * 63
        assert await asyncio.wait_for(kept.readline(), 10) == b"HTTP/1.1 200 OK\r\n"


async def test_an_address_that_asks_without_end_waits_and_another_is_answered(process: Process, short_dir: Path) -> None:
    port = await free_port()

    async with in_charge(process, short_dir / "d.sock", tcp=f"127.0.0.1:{port}"), AsyncExitStack() as ends:
        asking = []
        for _ in range(40):
            reader, writer = await connect(port, address="127.0.0.1")
            ends.callback(writer.close)
            writer.write(REQUEST.replace(b"livez", b"metrics") * 50)
            asking.append(reader)
        reader, writer = await connect(port, address="127.0.0.2")
        ends.callback(writer.close)
        writer.write(REQUEST)

        assert await asyncio.wait_for(reader.readline(), 10) == b"HTTP/1.1 200 OK\r\n"
        answers = [bytes(reader._buffer).count(b"200 OK") for reader in asking]  # type: ignore[attr-defined]  # what has come so far
        assert sum(answers) < 40 * 50 / 2


async def test_a_probe_is_answered_although_others_at_its_address_ask_without_end(process: Process, short_dir: Path) -> None:
    """The address of kubelet is also that of pods on the host's network."""
    port = await free_port()

    async def flood(ends: AsyncExitStack) -> None:
        while True:
            client = ends.enter_context(socket.create_connection(("127.0.0.1", port)))
            client.sendall(REQUEST.replace(b"livez", b"metrics"))
            await asyncio.sleep(0)

    async with in_charge(process, short_dir / "d.sock", tcp=f"127.0.0.1:{port}"), AsyncExitStack() as ends:
        flooding = asyncio.create_task(flood(ends))
        for left in reversed(range(6)):
            if not left:  # asyncio reports a fault if the server ends while clients still wait for their connections
                flooding.cancel()
            reader, writer = await connect(port, address="127.0.0.1")
            ends.callback(writer.close)
            writer.write(REQUEST)
            assert await asyncio.wait_for(reader.readline(), 10) == b"HTTP/1.1 200 OK\r\n"


async def test_a_waiting_probe_gets_its_response_when_its_connection_is_evicted(
    process: Process, short_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("_INTERVAL_S", "_LONGEST_PROBE_S"):
        monkeypatch.setattr(server, name, 3600.0)
    port = await free_port()

    async with in_charge(process, short_dir / "d.sock", tcp=f"127.0.0.1:{port}"), AsyncExitStack() as ends:
        reader, writer = await connect(port, address="127.0.0.1")
        ends.callback(writer.close)
        writer.write(REQUEST * 2)
        await reader.readuntil(b"200 OK")  # now the second request waits
        for _ in range(64):
            ends.callback((await connect(port, address="127.0.0.1"))[1].close)

        assert (await reader.read()).count(b"200 OK") == 1


async def test_metrics_are_rendered_once_a_second_for_all_clients(process: Process, short_dir: Path) -> None:
    made = Gauge("vgpu_x_looks", "Looks", registry=process.metrics)
    made.set_function(iter(range(100)).__next__)
    port = await free_port()

    serving, client = in_charge(process, short_dir / "d.sock", tcp=f"127.0.0.1:{port}"), aiohttp.ClientSession
    async with serving, client(f"http://127.0.0.1:{port}") as session:
        pages = {(await get(session, "/metrics"))[1] for _ in range(3)}

    assert len(pages) == 1


async def test_requests_whose_clients_have_left_leave_nothing(process: Process, short_dir: Path) -> None:
    port = await free_port()

    async with in_charge(process, short_dir / "d.sock", tcp=f"127.0.0.1:{port}"):
        before = len(asyncio.all_tasks())
        for _ in range(300):
            _, writer = await connect(port, address="127.0.0.1")
            writer.write(REQUEST)
            writer.close()
        async with asyncio.timeout(10):
            while len(asyncio.all_tasks()) > before + 5:
                await asyncio.sleep(0.01)

        reader, writer = await connect(port, address="127.0.0.1")
        writer.write(REQUEST)
        assert await asyncio.wait_for(reader.readline(), 10) == b"HTTP/1.1 200 OK\r\n"
        writer.close()


@pytest.mark.parametrize("sent", [b"", b"GET /livez HTT", b"GET /livez HTTP/1.1\r\nHost:", REQUEST])
async def test_a_connection_that_is_silent_is_closed(
    process: Process, short_dir: Path, monkeypatch: pytest.MonkeyPatch, sent: bytes
) -> None:
    monkeypatch.setattr(server, "_IDLE_S", 0.1)
    port = await free_port()

    async with in_charge(process, short_dir / "d.sock", tcp=f"127.0.0.1:{port}"):
        reader, writer = await connect(port, address="127.0.0.1")
        writer.write(sent)
        async with asyncio.timeout(10):
            await reader.read()  # until the server closes the connection
        writer.close()


async def test_a_connection_is_kept_for_the_next_request(process: Process, short_dir: Path) -> None:
    port = await free_port()

    async with in_charge(process, short_dir / "d.sock", tcp=f"127.0.0.1:{port}"):
        reader, writer = await connect(port, address="127.0.0.1")
        for _ in range(3):
            writer.write(REQUEST)
            answer = await asyncio.wait_for(reader.readuntil(b"ok\n"), 10)
            assert answer.startswith(b"HTTP/1.1 200 OK\r\n")
        writer.close()


@pytest.mark.parametrize(("method", "status"), [("GET", 200), ("HEAD", 200), ("POST", 405)])
async def test_pages_are_only_read(process: Process, short_dir: Path, method: str, status: int) -> None:
    async with (
        in_charge(process, short_dir / "d.sock"),
        over_unix(short_dir / "d.sock") as session,
        session.request(method, "/livez") as answer,
    ):
        assert answer.status == status
