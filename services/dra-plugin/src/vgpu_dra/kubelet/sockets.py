"""Serves the two Unix sockets through which kubelet finds this driver.

A removed socket is recreated, because kubelet does not report that it has lost a driver.
"""

import asyncio
import socket
from collections.abc import Callable, Collection, Sequence
from pathlib import Path

import structlog

from vgpu_daemon import sockets
from vgpu_daemon.grpc.connection import PeerLimits
from vgpu_daemon.grpc.server import GrpcServer
from vgpu_daemon.waiting import is_set_within
from vgpu_dra.kubelet import dra_service, health_service
from vgpu_dra.kubelet.dra_service import ClaimCallHandler
from vgpu_dra.kubelet.health_service import HealthReports
from vgpu_dra.kubelet.paths import KubeletPaths
from vgpu_dra.kubelet.plugin_registration import RegistrationService
from vgpu_dra.open_sockets import InheritableSockets

_log = structlog.get_logger()

_POLL_S = 1.0
# How long running calls may take to finish while a successor waits. A slower call is blocked, perhaps on a call that only the
# successor will serve. kubelet retries it.
_HANDOVER_DRAIN_S = 0.5
_REGISTRATION_TIMEOUT_S = 30.0  # after a failed registration kubelet may never try the socket again (kubernetes#133725)
# How long inherited sockets stay after kubelet has registered our own. A call of kubelet takes at most 45 s.
RETIRE_S = 60.0
_DISCONNECT_S = 1.0  # how long to wait for kubelet to close its connection to an inherited socket
_LIMITS = PeerLimits(max_message_bytes=4 << 20)


class _ServedSocket:
    """One of the two sockets, while this process serves it."""

    def __init__(self, services: Collection[object], path: Path, listener: socket.socket) -> None:
        self.path = path
        self.listener = listener
        self._identity = sockets.identity(path)
        self._server = GrpcServer(services, name=path.name, limits=_LIMITS)
        self._server.listen(listener)
        _log.info("serving kubelet", socket=str(path))

    @property
    def is_at_path(self) -> bool:
        """Whether kubelet finds this socket at the path."""
        return sockets.is_same(self.path, self._identity)

    def withdraw(self) -> None:
        sockets.withdraw(self.path, self._identity)

    async def stop(self, drain_s: float, *, disconnect_s: float = 0.0) -> None:
        await self._server.stop(drain_s, disconnect_s=disconnect_s)


class KubeletSockets:
    """Serves the DRA service first, then the registration service, which tells kubelet where the first one is.

    If kubelet had registered the previous dra-plugin, this instance reuses its sockets. kubelet then only sees its connection
    close, and its calls queue in the socket until they are served here. With new sockets, kubelet would lose this driver for a
    second or two, and would retry the pods started in that gap only after ten seconds or more.

    But kubelet has one flag per endpoint for whether it is connected. If the old connection ends after the new one has begun, the
    flag stays false, and kubelet deletes the ResourceSlices 30 s later. So the instance of a new pod also registers its own
    sockets, and then retires the inherited ones.

    Source: kubelet pkg/kubelet/cm/dra/plugin/dra_plugin_manager.go (HandleConn, usable).
    """

    def __init__(
        self,
        node: ClaimCallHandler,
        health: HealthReports,
        paths: KubeletPaths,
        inheritable: InheritableSockets,
        *,
        clock: Callable[[], float],
    ) -> None:
        self._paths = paths
        self._inheritable = inheritable
        self._clock = clock
        self._services = [*dra_service.services(node), *health_service.services(health)]
        self.registration = RegistrationService(
            endpoint=str(paths.service), further_services=health_service.VERSIONS, clock=clock
        )
        self.registration.on_registered = self._leave_open
        self._pair: tuple[_ServedSocket, ...] = ()
        self._retiring: tuple[_ServedSocket, ...] = ()
        self._published_at_s = 0.0

    def conflicting_driver_socket(self) -> Path | None:
        """Returns the live socket of another DRA driver with the same name as this one, or None.

        Call it only with the writer lock: then no other dra-plugin has a socket for kubelet.
        """
        served = {retiring.path for retiring in self._retiring}
        registration_paths = (pair.registration for pair in self._paths.predecessors() if pair.registration not in served)
        return next((path for path in registration_paths if path.is_socket() and not sockets.is_dead(path)), None)

    async def serve(self, stop: asyncio.Event, *, drain_s: float, has_successor: Callable[[], bool]) -> None:
        """Serves until `stop` is set, then drains. Recreates a socket if it was removed or kubelet never registered through it.

        Call it only with the writer lock. All other dra-plugin sockets on the node are then stale, and are removed.
        `has_successor` returns whether another dra-plugin has received the open sockets and will serve them.

        Raises:
            StartFailed: a socket cannot be created in one of kubelet's directories.
        """
        self._pair = service, registration = self._take_over() or self._publish_new()
        self._remove_stale()
        try:
            while not await is_set_within(stop, _POLL_S):
                if not service.is_at_path:
                    service = await self._replace(service, self._services, drain_s)
                if not registration.is_at_path or self._is_registration_overdue():
                    registration = await self._replace(registration, [self.registration], drain_s)
                    self._published_at_s = self._clock()
                self._pair = service, registration
                if self.registration.registered_at_s is not None:  # kubelet does not register a recreated socket again
                    self._leave_open()
                    if self._clock() - self.registration.registered_at_s >= RETIRE_S:
                        await self._retire(drain_s)
        finally:
            _log.info("stopping", has_successor=has_successor())
            if self.registration.registered_at_s is not None:  # a successor inherits only our own sockets
                await self._retire(drain_s)
            await self._stop((*self._retiring, service, registration), drain_s, has_successor)

    async def _stop(self, served: Sequence[_ServedSocket], drain_s: float, has_successor: Callable[[], bool]) -> None:
        """Drains pairs of a service socket and its registration socket."""
        if has_successor():
            drain_s = _HANDOVER_DRAIN_S
        else:
            for registration in served[1::2]:
                registration.withdraw()  # tells kubelet to send no more calls
        for listening in (*served[1::2], *served[::2]):
            await listening.stop(drain_s)
        if not has_successor():  # the successor may have exited in the meantime
            for listening in reversed(served):
                listening.withdraw()

    async def _retire(self, drain_s: float) -> None:
        """Drains the inherited sockets, and only then removes them: kubelet cancels the calls on an endpoint that it loses.

        Waits until kubelet has disconnected from them. It calls the newest endpoint that it counts as connected, so it would call
        a removed socket if it noticed the end of the connection to our own socket first.
        """
        for retiring in self._retiring:
            await retiring.stop(drain_s, disconnect_s=_DISCONNECT_S)
        for retiring in reversed(self._retiring):
            retiring.withdraw()
        self._retiring = ()

    def _take_over(self) -> tuple[_ServedSocket, _ServedSocket] | None:
        """Serves the sockets of a predecessor that kubelet has registered. Returns them if they have our own names."""
        inherited = self._paths.inherited_from(self._inheritable.current())
        if inherited is None:
            return None
        service, registration = (self._inheritable.take_over(path) for path in (inherited.service, inherited.registration))
        if service is None or registration is None:
            # Close the remaining socket of the pair, so that it is removed as stale.
            self._inheritable.forget({str(inherited.service), str(inherited.registration)}.__contains__)
            return None
        self._forget_except({inherited.service, inherited.registration})
        registrar = self.registration
        if inherited != self._paths:
            registrar.fault = ""
            registrar = RegistrationService(endpoint="", further_services=health_service.VERSIONS, clock=self._clock)
        registrar.take_over(str(inherited.service))
        pair = (
            _ServedSocket(self._services, inherited.service, service),
            _ServedSocket([registrar], inherited.registration, registration),
        )
        self._retiring = () if inherited == self._paths else pair
        return None if self._retiring else pair

    def _forget_except(self, kept: Collection[Path]) -> None:
        """Makes sure that the next dra-plugin inherits no other sockets for kubelet."""
        directories = {path.parent for path in kept}
        self._inheritable.forget(lambda name: Path(name).parent in directories and Path(name) not in kept)

    def _publish_new(self) -> tuple[_ServedSocket, _ServedSocket]:
        service = self._publish(self._services, self._paths.service)
        registration = self._publish([self.registration], self._paths.registration)
        self._published_at_s = self._clock()
        return service, registration

    def _leave_open(self) -> None:
        """Makes the sockets available to the next dra-plugin, now that kubelet has registered them."""
        for served in self._pair:
            self._inheritable.leave(served.path, served.listener)
        if self._retiring:
            self._forget_except({served.path for served in self._pair})

    def _remove_stale(self) -> None:
        """Removes the stale sockets of dra-plugins that were killed. kubelet would keep dialing them.

        This runs after the new sockets are published, to minimize the time that kubelet has no driver. In each pair, the
        registration socket is removed first: without it kubelet does not dial the service socket, whose name identifies the pair.
        """
        for pair in self._paths.predecessors():
            for path in (pair.registration, pair.service):
                try:
                    if sockets.remove_dead(path):
                        _log.info("removed stale socket of a previous instance", socket=str(path))
                except OSError as exc:
                    _log.warning("cannot remove stale socket of a previous instance", socket=str(path), reason=exc.strerror)

    async def _replace(self, served: _ServedSocket, services: Collection[object], drain_s: float) -> _ServedSocket:
        """Recreates the socket. The old one is closed, and is not handed over to a successor."""
        await served.stop(drain_s)
        self._inheritable.forget(str(served.path).__eq__)
        return self._publish(services, served.path)

    def _publish(self, services: Collection[object], path: Path) -> _ServedSocket:
        return _ServedSocket(services, path, sockets.publish(path, mode=0o600))

    def _is_registration_overdue(self) -> bool:
        if self.registration.registered_at_s is not None:
            return False
        return self._clock() - self._published_at_s > _REGISTRATION_TIMEOUT_S
