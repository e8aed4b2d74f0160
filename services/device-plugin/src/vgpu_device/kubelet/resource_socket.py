"""Keeps each resource registered with kubelet, on a socket of its own.

kubelet removes all sockets in its directory when it starts, without notice. A registration may also fail, or not be followed by a
ListAndWatch call. In all these cases the resource is registered again with a new socket, because kubelet rejects a path that it
still counts as connected. The previous socket is closed only afterwards, so that kubelet always has one.

During an update, two instances serve the same resources. kubelet 1.36 and older track only one socket per resource. When the old
instance exits, kubelet also disconnects from the new one, which then registers again at once.
"""

import asyncio
import secrets
from pathlib import Path

import structlog

from vgpu_daemon import sockets
from vgpu_daemon.faults import Fault
from vgpu_daemon.grpc.connection import PeerLimits
from vgpu_daemon.grpc.server import GrpcServer
from vgpu_daemon.run import StartFailed
from vgpu_daemon.waiting import is_set_within
from vgpu_device.kubelet.device_list import DeviceList
from vgpu_device.kubelet.plugin_service import PluginService
from vgpu_device.kubelet.registration import register
from vgpu_device.resources.kubelet_limit import MAX_MESSAGE_BYTES
from vgpu_state.errors import NotReady

_log = structlog.get_logger()

_RETRY_S = 0.5
_POLL_S = 10.0  # kubelet's stream closes as soon as kubelet exits, so this poll rarely finds a change
_STREAM_S = 5.0  # kubelet opens its stream right after it has answered a registration
_DRAIN_S = 2.0
_PREFIX = "vgpu-"
OUR_SOCKETS = f"{_PREFIX}*.sock"
_LIMITS = PeerLimits(max_message_bytes=2 * MAX_MESSAGE_BYTES)  # GetPreferredAllocation can list every device twice


class _Served:
    """A socket that serves a resource."""

    def __init__(self, service: PluginService, path: Path) -> None:
        self.path = path
        listener = sockets.publish(path, mode=0o600)
        try:
            self._identity = sockets.identity(path)
        except OSError as exc:  # kubelet has started in between
            listener.close()
            raise NotReady(f"{path} was removed right after it was created") from exc
        self._server = GrpcServer([service], name=path.name, limits=_LIMITS)
        self._server.listen(listener)

    @property
    def is_found(self) -> bool:
        return sockets.is_same(self.path, self._identity)

    async def stop(self) -> None:
        sockets.withdraw(self.path, self._identity)
        await self._server.stop(_DRAIN_S)


class ResourceSocket:
    """The registration of one resource with kubelet. `directory` contains kubelet's socket and ours."""

    def __init__(self, resource: str, service: PluginService, devices: DeviceList, directory: Path) -> None:
        self.resource = resource
        self.devices = devices
        self._service = service
        self._directory = directory
        self._kubelet = directory / "kubelet.sock"
        self._served: _Served | None = None
        self._registered_with: tuple[int, int] | None = None
        self._fault = Fault()
        self._fault.begins("kubelet has not registered it yet")

    @property
    def fault(self) -> str | None:
        """Why the resource is not registered with kubelet. None while it is."""
        return f"{self.resource}: {self._fault.reason}" if self._fault.reason else None

    @property
    def path(self) -> Path | None:
        """The socket that kubelet knows. None before the first registration."""
        return None if self._served is None else self._served.path

    async def serve(self) -> None:
        """Keeps the resource registered until cancelled, and then removes its socket."""
        try:
            while True:
                try:
                    await self._keep_registered()
                    self._fault.end()
                except (NotReady, StartFailed) as exc:
                    if self._fault.begins(str(exc)):
                        _log.warning("resource not registered", resource=self.resource, reason=str(exc))
                    await asyncio.sleep(_RETRY_S)
                else:
                    await is_set_within(self.devices.deserted, _POLL_S)
        finally:
            if self._served is not None:
                await self._served.stop()

    async def _keep_registered(self) -> None:
        kubelet = self._kubelet_identity()
        is_served = self._served is not None and self._served.is_found
        if is_served and kubelet == self._registered_with and self.devices.followed.is_set():
            return
        # Not at every poll: an open stream shows that kubelet is running, and each check costs it a connection.
        if sockets.is_dead(self._kubelet):
            raise NotReady(f"kubelet is unavailable: nothing is listening on {self._kubelet}")
        await self._register()
        self._registered_with = kubelet
        if not await is_set_within(self.devices.followed, _STREAM_S):
            raise NotReady(f"kubelet has registered it, but has not called ListAndWatch within {_STREAM_S:g} s")

    def _kubelet_identity(self) -> tuple[int, int]:
        try:
            return sockets.identity(self._kubelet)
        except OSError as exc:
            raise NotReady(f"kubelet is unavailable: {exc.strerror} ({self._kubelet})") from exc

    async def _register(self) -> None:
        served = _Served(self._service, self._new_path())
        try:
            await register(self.resource, socket=served.path, kubelet=self._kubelet)
        except BaseException:
            await served.stop()
            raise
        before, self._served = self._served, served
        _log.info("resource registered", resource=self.resource, socket=str(served.path), devices=len(self.devices.devices))
        if before is not None:
            await before.stop()

    def _new_path(self) -> Path:
        token = secrets.token_hex(4)
        descriptive = self._directory / f"{_PREFIX}{self.resource.rpartition('/')[2]}-{token}.sock"
        return descriptive if sockets.fits(descriptive) else descriptive.with_name(f"{_PREFIX}{token}.sock")
