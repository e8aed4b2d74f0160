"""A server on a container's registration socket that sends given bytes, and the frames of which registry's answers consist."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager

from vgpu_state.container_abi import REGISTRY_DIR, CompatibilityMode
from vgpu_testkit.library.container import Container


def frame(kind: int, flags: int = 0, payload: bytes = b"") -> bytes:
    """Source: RFC 9113, section 4.1."""
    return len(payload).to_bytes(3) + bytes([kind, flags]) + int(kind != 4).to_bytes(4) + payload


def message(content: bytes) -> bytes:
    return b"\0" + len(content).to_bytes(4) + content


SETTINGS = frame(4)
HEADERS = frame(1, 4, b"\x88")  # :status 200
TRAILERS = frame(1, 5, b"\0\x0bgrpc-status\x010")
UNAVAILABLE = frame(1, 5, b"\x88\0\x0bgrpc-status\x0214")


def answer(content: bytes) -> bytes:
    return SETTINGS + HEADERS + frame(0, 0, message(content)) + TRAILERS


@contextmanager
def listening(container: Container) -> Iterator[socket.socket]:
    """Makes the container's processes register. They wait in the socket's queue until `respond` is called."""
    container.set_limits({0: container.slot()}, mode=CompatibilityMode.CLIENT)
    container.path(REGISTRY_DIR).mkdir()
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(container.path(f"{REGISTRY_DIR}/socket.sock")))
        server.listen()
        yield server


def respond(server: socket.socket, content: bytes) -> None:
    """Reads the next client's request, sends the bytes, and disconnects."""
    with server.accept()[0] as client:
        client.recv(4096)
        client.sendall(content)
