"""Serves clients on the sockets that dra-plugin hands over: one for each partition, so that a container can only fill its own.

While dra-plugin is unavailable, the sockets that it has handed over stay in use.
"""

import asyncio
import os
import socket
from pathlib import Path

import structlog

from vgpu_daemon import handover
from vgpu_daemon.faults import Fault
from vgpu_daemon.grpc.acceptor import Acceptor
from vgpu_daemon.grpc.client import REDIAL_PAUSE_S
from vgpu_daemon.grpc.server import GrpcServer
from vgpu_daemon.handover import HandoverComplete, SocketOpened, SocketWithdrawn
from vgpu_registry.containers.tenants import Tenants, tenant_of

_log = structlog.get_logger()

_LAST_CLIENTS_S = 1.0  # for the clients that wait on a socket which has been replaced


class RegistrationSockets:
    """The sockets on which `server` listens. dra-plugin hands them over at `path`. Each is also added to `tenants`."""

    def __init__(self, server: GrpcServer, path: Path, *, tenants: Tenants) -> None:
        self._server = server
        self._tenants = tenants
        self._path = os.fspath(path)
        self._acceptors: dict[str, Acceptor] = {}
        self._connect_fault = Fault()

    async def serve(self) -> None:
        """Receives the sockets until cancelled, and reconnects whenever dra-plugin restarts."""
        while True:
            try:
                await self._take_over()
            except OSError as exc:
                if self._connect_fault.begins(str(exc)):
                    _log.info("cannot receive sockets from dra-plugin", reason=exc.strerror or str(exc), socket=self._path)
            await asyncio.sleep(REDIAL_PAUSE_S)

    def leave(self) -> None:
        """Stops accepting clients. New clients wait for the next instance."""
        for name in list(self._acceptors):
            self._close(name)

    async def _take_over(self) -> None:
        with socket.socket(socket.AF_UNIX, handover.KIND | socket.SOCK_NONBLOCK) as connection:
            await asyncio.get_running_loop().sock_connect(connection, self._path)
            self._connect_fault.end()
            former = set(self._acceptors)  # of an earlier session, and not mentioned in this one yet
            while (message := await handover.receive(connection)) is not None:
                match message:
                    case SocketOpened(name, listener, _):
                        former.discard(name)
                        self._open(name, listener)
                    case SocketWithdrawn(name):
                        self._close(name)
                    case HandoverComplete():
                        for name in former:
                            self._close(name)
                        _log.info("registration sockets taken over", sockets=len(self._acceptors))

    def _open(self, name: str, listener: socket.socket) -> None:
        if (replaced := self._acceptors.pop(name, None)) is not None:
            asyncio.get_running_loop().call_later(_LAST_CLIENTS_S, self._server.ignore, replaced)
        self._tenants.add(name)
        self._acceptors[name] = self._server.listen(listener, name=tenant_of(name))

    def _close(self, name: str) -> None:
        if (acceptor := self._acceptors.pop(name, None)) is not None:
            self._tenants.discard(name)
            self._server.ignore(acceptor)
