"""Serves clients in turn, so that a flood hardly delays the API server. Every pod of the cluster can reach the port.

A client is identified by its address. Each waiting client gets one turn per round, however many requests it sends.
"""

import asyncio
import socket
import ssl
from collections import deque
from collections.abc import Callable
from weakref import WeakValueDictionary

from vgpu_daemon import sockets
from vgpu_daemon.grpc.limits.connections import ConcurrencyLimit, ConnectionLimiter

_HANDSHAKE_S = 5.0
_RETRY_S = 0.1  # after accept has failed, such as for lack of file descriptors
# Limits the connections that are waiting for their handshake. Any further one is closed at once, which costs little.
_ARRIVING = ConcurrencyLimit(of_all=4096, of_group=512)
_HANDSHAKES = 8  # concurrent ones per client; each costs as much as several requests


class FairAcceptor:
    """Accepts the connections of one server, and schedules their handshakes and requests round-robin by client.

    `on_failure` gets the address of each client whose handshake fails.
    """

    def __init__(self, on_failure: Callable[[str], None]) -> None:
        self._on_failure = on_failure
        self._waiting: dict[str, deque[asyncio.Future[None]]] = {}
        self._has_waiting = asyncio.Event()
        self._arriving = ConnectionLimiter(_ARRIVING)
        self._handshakes = WeakValueDictionary[str, asyncio.Semaphore]()

    async def admit(self, listener: socket.socket, context: ssl.SSLContext, make: Callable[[], asyncio.Protocol]) -> None:
        """Accepts connections until cancelled, each with a protocol of its own."""
        listener.setblocking(False)
        async with asyncio.TaskGroup() as group:
            group.create_task(self.give_turns(), name="turns")
            while True:
                try:
                    connection, (address, *_) = await sockets.accept(listener)
                except OSError:
                    await asyncio.sleep(_RETRY_S)
                    continue
                if self._arriving.enter(address):
                    group.create_task(self._handshake(connection, address, context, make), name="greet")
                else:
                    connection.close()
                await asyncio.sleep(0)  # lets open connections proceed

    async def wait_turn(self, address: str) -> None:
        """Returns when it is this client's turn."""
        turn = asyncio.get_running_loop().create_future()
        self._waiting.setdefault(address, deque()).append(turn)
        self._has_waiting.set()
        await turn

    async def _handshake(
        self, connection: socket.socket, address: str, context: ssl.SSLContext, make: Callable[[], asyncio.Protocol]
    ) -> None:
        loop = asyncio.get_running_loop()
        try:
            async with self._handshakes.setdefault(address, asyncio.Semaphore(_HANDSHAKES)):
                await self.wait_turn(address)
                await loop.connect_accepted_socket(make, connection, ssl=context, ssl_handshake_timeout=_HANDSHAKE_S)
        except OSError:  # no TLS, the client does not trust the certificate, or it takes too long
            self._on_failure(address)
        finally:
            self._arriving.leave(address)

    async def give_turns(self) -> None:
        """Releases one waiting request or handshake of each client per round, until cancelled."""
        while True:
            await self._has_waiting.wait()
            for address in list(self._waiting):
                turn = self._waiting[address].popleft()
                if not self._waiting[address]:
                    del self._waiting[address]
                if not turn.done():
                    turn.set_result(None)
                    await asyncio.sleep(0)
            if not self._waiting:
                self._has_waiting.clear()
