"""The listening sockets that the next dra-plugin goes on with."""

import asyncio
import socket
from pathlib import Path

import pytest

from vgpu_dra.open_sockets import InheritableSockets
from vgpu_dra.peers.handover_service import HandoverService, receiving_sockets

pytestmark = pytest.mark.usefixtures("virtual_time")


def client_of(path: Path) -> socket.socket:
    client = socket.socket(socket.AF_UNIX)
    client.settimeout(5)
    client.connect(str(path))
    return client


async def test_clients_that_come_between_two_instances_are_served_by_the_second(short_dir: Path) -> None:
    place, meeting = short_dir / "claims.sock", short_dir / "next.sock"
    first, second = InheritableSockets(None), InheritableSockets(None)
    serving = first.publish(place, mode=0o600)
    service = HandoverService(first)

    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(service.serve(meeting, mode=0o600))
        while not meeting.exists():
            await asyncio.sleep(0.01)
        async with receiving_sockets({meeting: second}):
            assert service.has_receiver
            task.cancel()
    serving.close()
    first.forget(lambda _: True)
    with client_of(place) as client:
        listener = second.publish(place, mode=0o600)
        accepted, _ = listener.accept()
        accepted.sendall(b"served")
        assert client.recv(10) == b"served"
    accepted.close()
    listener.close()


async def test_receiver_that_has_ended_is_none(short_dir: Path) -> None:
    meeting = short_dir / "next.sock"
    service = HandoverService(InheritableSockets(None))

    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(service.serve(meeting, mode=0o600))
        while not meeting.exists():
            await asyncio.sleep(0.01)
        async with receiving_sockets({meeting: InheritableSockets(None)}):
            assert service.has_receiver
        async with asyncio.timeout(5):
            while service.has_receiver:
                await asyncio.sleep(0.01)
        task.cancel()


def test_replaced_socket_is_not_taken_over(short_dir: Path) -> None:
    place = short_dir / "claims.sock"
    left = InheritableSockets(None)
    left.publish(place, mode=0o600).close()
    with socket.socket(socket.AF_UNIX) as other:
        other.bind(str(short_dir / "other"))
        (short_dir / "other").rename(place)

        assert left.take_over(place) is None


def test_abandoned_sockets_are_removed_unless_another_process_has_them_open(short_dir: Path) -> None:
    left, still_open = InheritableSockets(None), short_dir / "open.sock"
    left.publish(short_dir / "closed.sock", mode=0o600).close()
    listener = left.publish(still_open, mode=0o600)

    left.abandon()

    assert list(short_dir.iterdir()) == [still_open]
    listener.close()
