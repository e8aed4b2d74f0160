"""Opens the TCP socket for admission requests. It outlives a killed process, so the next one serves the waiting connections."""

import socket

from vgpu_daemon.keeper import DescriptorStore
from vgpu_daemon.run import BadUsage, StartFailed

_NAME = "reviews"
_BACKLOG = 1024  # the backlog of connections that are not accepted yet


def open_listener(address: str, descriptor_store: DescriptorStore | None) -> socket.socket:
    """Returns the listener at HOST:PORT: the previous process's, or a new one.

    Raises:
        BadUsage: the address is malformed.
        StartFailed: another process has the address, or it is not this machine's.
    """
    kept = descriptor_store.take() if descriptor_store is not None else {}
    listener = socket.socket(fileno=kept[_NAME]) if _NAME in kept else _bound(address)
    if descriptor_store is not None:
        descriptor_store.put({_NAME: listener.fileno()})
    return listener


def _bound(address: str) -> socket.socket:
    host, _, port = address.rpartition(":")
    if not port.isdigit() or int(port) > 65535:
        raise BadUsage(f"--webhook-listen is {address!r}; expected HOST:PORT")
    try:
        # An empty host means all addresses of this machine.
        addresses = socket.getaddrinfo(host.strip("[]") or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        family, _, _, _, socket_address = addresses[0]
        return socket.create_server(socket_address[:2], family=family, backlog=_BACKLOG)
    except OSError as exc:
        raise StartFailed(f"cannot listen on {address}: {exc.strerror} (--webhook-listen)") from exc
