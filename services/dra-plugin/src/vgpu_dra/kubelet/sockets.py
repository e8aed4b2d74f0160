"""The two unix sockets by which kubelet finds this driver. They are made again if removed: kubelet reports no lost driver."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Collection
from pathlib import Path

import structlog

from vgpu_daemon import sockets
from vgpu_daemon.grpc.connection import PeerLimits
from vgpu_daemon.grpc.server import GrpcServer
from vgpu_daemon.waiting import is_set_within
from vgpu_dra.kubelet import dra_service, health_service
from vgpu_dra.kubelet.dra_service import DraNode
from vgpu_dra.kubelet.health_service import HealthReports
from vgpu_dra.kubelet.paths import KubeletPaths
from vgpu_dra.kubelet.plugin_registration import RegistrationService
from vgpu_dra.open_sockets import LeftOpen

_log = structlog.get_logger()

_LOOK_S = 1.0
# For calls that run when a successor waits. Those that take longer wait for something, perhaps for a call that only the successor
# will answer. kubelet makes them again.
_LAST_ANSWERS_S = 0.5
_UNANSWERED_S = 30.0  # after a failed registration kubelet may never try the socket again (kubernetes#133725)
_LIMITS = PeerLimits(max_message_bytes=4 << 20)


class _Served:
    """One of the two sockets, while this process serves it."""

    def __init__(self, services: Collection[object], path: Path, listener: socket.socket) -> None:
        self.path = path
        self.listener = listener
        self._identity = sockets.identity(path)
        self._server = GrpcServer(services, name=path.name, limits=_LIMITS)
        self._server.listen(listener)
        _log.info("serving kubelet", socket=str(path))

    @property
    def is_found(self) -> bool:
        """Whether kubelet finds this socket at the path."""
        return sockets.is_same(self.path, self._identity)

    def withdraw(self) -> None:
        sockets.withdraw(self.path, self._identity)

    async def stop(self, drain_s: float) -> None:
        await self._server.stop(drain_s)


class KubeletSockets:
    """Serves the DRA service first, then the registration service, which tells kubelet where the first one is.

    If kubelet had registered the predecessor, this instance goes on with the predecessor's sockets. kubelet then notices only
    that its connection ends. Its calls wait in the socket until they are served here. With sockets of its own, kubelet would be
    without this driver for a second or two, and would try the pods of that time again only after ten seconds or more.
    """

    def __init__(
        self, node: DraNode, health: HealthReports, paths: KubeletPaths, left_open: LeftOpen, *, clock: Callable[[], float]
    ) -> None:
        self._paths = paths
        self._left_open = left_open
        self._clock = clock
        self._services = [*dra_service.services(node), *health_service.services(health)]
        self.registration = RegistrationService(
            endpoint=str(paths.service), further_services=health_service.VERSIONS, clock=clock
        )
        self.registration.on_registered = self._leave_open
        self._pair: tuple[_Served, ...] = ()
        self._published_at_s = 0.0

    def namesake(self) -> Path | None:
        """The socket of another DRA driver that has our name and lives. None if there is none.

        Call it only with the writer lock: then no other dra-plugin has a socket for kubelet.
        """
        others = (pair.registration for pair in self._paths.predecessors())
        return next((path for path in others if path.is_socket() and not sockets.is_dead(path)), None)

    async def serve(self, stop: asyncio.Event, *, drain_s: float, has_successor: Callable[[], bool]) -> None:
        """Serves until `stop` is set, then drains. Makes a socket again if it was removed or kubelet never registered through it.

        Call it only with the writer lock: then all other sockets of dra-plugins here belong to dead ones, and are removed.
        `has_successor` says whether another dra-plugin has got the sockets that are left open, and will serve them.

        Raises:
            StartFailed: a directory of kubelet's refuses.
        """
        self._pair = service, registration = self._take_over() or self._begin()
        self._clear_away_dead()
        try:
            while not await is_set_within(stop, _LOOK_S):
                if not service.is_found:
                    service = await self._replace(service, self._services, drain_s)
                if not registration.is_found or self._is_unanswered():
                    registration = await self._replace(registration, [self.registration], drain_s)
                    self._published_at_s = self._clock()
                self._pair = service, registration
                if self.registration.registered_at_s is not None:  # one that was made again is not registered again
                    self._leave_open()
        finally:
            _log.info("stopping", has_successor=has_successor())
            if has_successor():
                drain_s = _LAST_ANSWERS_S
            else:
                registration.withdraw()  # tells kubelet to send no more calls
            await registration.stop(drain_s)
            await service.stop(drain_s)
            if not has_successor():  # it may have ended meanwhile
                registration.withdraw()
                service.withdraw()

    def _take_over(self) -> tuple[_Served, _Served] | None:
        """Serves the sockets of a predecessor that kubelet has registered. None if it left none, or one was removed."""
        left = self._paths.left_open(self._left_open.current())
        if left is None:
            return None
        service, registration = (self._left_open.take_over(path) for path in (left.service, left.registration))
        if service is None or registration is None:
            # Closed, so that what is left of the pair counts as dead.
            self._left_open.forget({str(left.service), str(left.registration)}.__contains__)
            return None
        self._paths = left
        self.registration.take_over(str(left.service))
        return _Served(self._services, left.service, service), _Served([self.registration], left.registration, registration)

    def _begin(self) -> tuple[_Served, _Served]:
        service = self._publish(self._services, self._paths.service)
        registration = self._publish([self.registration], self._paths.registration)
        self._published_at_s = self._clock()
        return service, registration

    def _leave_open(self) -> None:
        """Lets the next dra-plugin go on with the sockets, now that kubelet has registered them."""
        for served in self._pair:
            self._left_open.leave(served.path, served.listener)

    def _clear_away_dead(self) -> None:
        """Removes the sockets of predecessors that were killed: kubelet would dial them for ever.

        This comes after the new sockets are published, so that kubelet is without this driver for as short as possible. Of each
        pair the registration socket goes first: without it kubelet does not ask for the service socket, by whose name the pair is
        found.
        """
        for pair in self._paths.predecessors():
            for path in (pair.registration, pair.service):
                try:
                    if sockets.remove_dead(path):
                        _log.info("removed stale socket of a previous instance", socket=str(path))
                except OSError as exc:
                    _log.warning("cannot remove stale socket of a previous instance", socket=str(path), reason=exc.strerror)

    async def _replace(self, served: _Served, services: Collection[object], drain_s: float) -> _Served:
        """Makes the socket again. The one before is left to nobody."""
        await served.stop(drain_s)
        self._left_open.forget(str(served.path).__eq__)
        return self._publish(services, served.path)

    def _publish(self, services: Collection[object], path: Path) -> _Served:
        return _Served(services, path, sockets.publish(path, mode=0o600))

    def _is_unanswered(self) -> bool:
        if self.registration.registered_at_s is not None:
            return False
        return self._clock() - self._published_at_s > _UNANSWERED_S
