"""The socket on which the API server asks."""

import socket

import pytest

from vgpu_daemon.keeper import DescriptorStore
from vgpu_daemon.run import BadUsage, StartFailed
from vgpu_webhook.serving.listener import open_listener


def test_client_that_came_while_the_process_was_killed_reaches_the_next_one() -> None:
    ends = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK)
    descriptor_store = DescriptorStore(*ends)
    first = open_listener("127.0.0.1:0", descriptor_store)
    address = first.getsockname()
    first.close()

    with socket.create_connection(address) as client, open_listener("127.0.0.1:0", descriptor_store) as second:
        served, _ = second.accept()
        assert served.getpeername() == client.getsockname()
        served.close()
    for left in (*(socket.socket(fileno=number) for number in descriptor_store.take().values()), *ends):
        left.close()


def test_address_that_cannot_be_used_is_named() -> None:
    with pytest.raises(BadUsage, match=r"^--webhook-listen is ':https'; expected HOST:PORT$"):
        open_listener(":https", None)
    with open_listener("127.0.0.1:0", None) as taken:
        port = taken.getsockname()[1]
        with pytest.raises(StartFailed, match=rf"^cannot listen on 127\.0\.0\.1:{port}: Address already in use"):
            open_listener(f"127.0.0.1:{port}", None)
