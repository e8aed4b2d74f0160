"""The device manager of the stand-in kubelet: registers device plugins, follows their devices and allocates them.

`release` chooses how it treats two plugins of one resource. Since 1.37 both stay, and the other one serves when one ends. Before,
only the last one counts, and the end of either ends that one too.

Source: kubelet pkg/kubelet/cm/devicemanager: manager.go, endpoint.go, plugin/v1beta1/{server,client}.go.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path
from typing import Any

from grpclib.client import UnaryUnaryMethod
from grpclib.const import Cardinality, Handler, Status
from grpclib.exceptions import GRPCError, StreamTerminatedError

from vgpu_daemon.grpc.isolated import run_isolated
from vgpu_daemon.grpc.server import unary
from vgpu_proto import deviceplugin as api
from vgpu_simulator.kubelet.connection import KubeletChannel
from vgpu_simulator.kubelet.pod_resources import EndingServer
from vgpu_simulator.kubelet.values import Changes
from vgpu_simulator.polling import PATIENCE_S

_VERSION = "v1beta1"
_CONNECT_S = 10.0


class AdmissionFailed(Exception):
    """Raised when kubelet rejects the pod: it ends with UnexpectedAdmissionError and these words."""


class _Plugin:
    """One registered plugin, as long as its stream lasts."""

    def __init__(self, resource: str, path: Path) -> None:
        self.resource = resource
        self.path = path
        self.channel = KubeletChannel(str(path))
        self.following: asyncio.Task[None] | None = None

    async def call[T](self, method: str, request: object, response: type[T]) -> T:
        route = f"/v1beta1.DevicePlugin/{method}"
        call: UnaryUnaryMethod[Any, T] = UnaryUnaryMethod(self.channel, route, type(request), response)
        return await run_isolated(call(request))


class DeviceManager:
    """Serves while it is started. `health` has what was last said of each device, by resource and device id."""

    def __init__(self, kubelet_dir: Path, *, release: str = "1.37") -> None:
        self.directory = kubelet_dir / "device-plugins"
        self.health: dict[str, dict[str, api.Device]] = {}
        self.messages: dict[str, int] = {}
        self.registrations: list[str] = []
        self.rejects_with = ""
        self._keeps_all = int(release.partition(".")[2]) >= 37
        self._plugins: dict[str, list[_Plugin]] = {}
        self._in_use: dict[str, set[str]] = {}
        self._server: EndingServer | None = None
        self._changes = Changes()

    async def start(self) -> None:
        """Removes all sockets in the directory, as kubelet does, and accepts registrations."""
        self.directory.mkdir(parents=True, exist_ok=True)
        for path in self.directory.iterdir():
            if path.is_socket():
                path.unlink()
        self._server = EndingServer([self])
        await self._server.start(path=str(self.directory / "kubelet.sock"))

    async def stop(self) -> None:
        """Ends as a killed kubelet does: its socket file stays, and what it had allocated is in its checkpoint."""
        if self._server is None:
            return
        self._server.close()
        await self._server.wait_closed()
        self._server = None
        for plugin in [p for plugins in self._plugins.values() for p in plugins]:
            if plugin.following is not None:
                plugin.following.cancel()
                await asyncio.wait((plugin.following,))
            await plugin.channel.aclose()  # a task that is cancelled before its first step closes nothing
        self._plugins.clear()
        self.health.clear()

    async def restart(self) -> None:
        await self.stop()
        await self.start()

    @asynccontextmanager
    async def running(self) -> AsyncIterator[DeviceManager]:
        await self.start()
        try:
            yield self
        finally:
            await self.stop()

    async def until(self, condition: Callable[[], bool]) -> None:
        """Returns as soon as the condition holds, which may read anything that this object shows."""
        async with asyncio.timeout(PATIENCE_S):
            await self._changes.until(condition)

    async def has_healthy(self, resource: str, count: int) -> None:
        """Returns when so many devices of the resource are allocatable."""
        await self.until(lambda: self.allocatable(resource) == count)

    @property
    def connections(self) -> int:
        """How many connections plugins have made to the running kubelet."""
        return 0 if self._server is None else self._server.accepted

    def capacity(self, resource: str) -> int:
        return len(self.health.get(resource, {}))

    def allocatable(self, resource: str) -> int:
        return sum(device.health == "Healthy" for device in self.health.get(resource, {}).values())

    def endpoints(self, resource: str) -> list[Path]:
        """The sockets of the plugins that are connected for the resource."""
        return [plugin.path for plugin in self._plugins.get(resource, [])]

    async def allocate(self, resource: str, count: int) -> tuple[set[str], api.ContainerAllocateResponse]:
        """Gives a container so many devices, and returns them with the plugin's answer.

        Raises:
            AdmissionFailed: there are too few, or the plugin rejects the request.
        """
        healthy = {name for name, device in self.health.get(resource, {}).items() if device.health == "Healthy"}
        if not healthy:
            raise AdmissionFailed(f"no healthy devices present; cannot allocate unhealthy devices {resource}")
        in_use = self._in_use.setdefault(resource, set())
        free = healthy - in_use
        if len(free) < count:
            raise AdmissionFailed(
                f"requested number of devices unavailable for {resource}. Requested: {count}, Available: {len(free)}"
            )
        chosen = free if len(free) == count else await self._preferred(resource, free, count)
        in_use |= chosen
        try:
            answer = await self._ask(resource, chosen)
        except AdmissionFailed:
            in_use -= chosen
            raise
        return chosen, answer

    def free(self, resource: str, devices: set[str]) -> None:
        """The container that had them has ended."""
        self._in_use[resource] -= devices

    def __mapping__(self) -> dict[str, Handler]:
        return {"/v1beta1.Registration/Register": unary(self._register, api.RegisterRequest, api.Empty)}

    async def _register(self, request: api.RegisterRequest) -> api.Empty:
        if self.rejects_with:
            raise GRPCError(Status.UNKNOWN, self.rejects_with)
        if request.version != _VERSION:
            raise GRPCError(
                Status.UNKNOWN,
                f"requested API version {request.version!r} is not supported by kubelet. Supported versions are ['{_VERSION}']",
            )
        if "/" not in request.resource_name or "kubernetes.io/" in request.resource_name:
            raise GRPCError(Status.UNKNOWN, f"the ResourceName {request.resource_name!r} is invalid")
        if "/" in request.endpoint:
            raise GRPCError(Status.UNKNOWN, "failed to dial device plugin: the endpoint is a path")
        await self._connect(request.resource_name, self.directory / request.endpoint)
        self.registrations.append(request.resource_name)
        self._changes.ring()
        return api.Empty()

    async def _connect(self, resource: str, path: Path) -> None:
        plugin = _Plugin(resource, path)
        try:
            async with asyncio.timeout(_CONNECT_S):
                await plugin.channel.connect()
                await plugin.call("GetDevicePluginOptions", api.Empty(), api.DevicePluginOptions)
        except (OSError, GRPCError, StreamTerminatedError) as exc:
            await plugin.channel.aclose()
            raise GRPCError(Status.UNKNOWN, f"failed to dial device plugin: {exc}") from exc
        except asyncio.CancelledError:
            plugin.channel.close()
            raise
        known = self._plugins.setdefault(resource, [])
        if any(other.path == path for other in known):
            raise GRPCError(Status.UNKNOWN, f"device plugin already connected: {path}")
        known.append(plugin)
        plugin.following = asyncio.create_task(self._follow(plugin), name=f"follow {resource}")

    async def _follow(self, plugin: _Plugin) -> None:
        watch = plugin.channel.request(
            "/v1beta1.DevicePlugin/ListAndWatch", Cardinality.UNARY_STREAM, api.Empty, api.ListAndWatchResponse
        )
        try:
            with suppress(GRPCError, StreamTerminatedError, OSError):
                async with watch as stream:
                    await stream.send_message(api.Empty(), end=True)
                    while (message := await run_isolated(stream.recv_message())) is not None:
                        self.health[plugin.resource] = {device.ID: device for device in message.devices}
                        self.messages[plugin.resource] = self.messages.get(plugin.resource, 0) + 1
                        self._changes.ring()
        finally:
            await plugin.channel.aclose()
        await self._disconnected(plugin)

    async def _disconnected(self, plugin: _Plugin) -> None:
        others = self._plugins[plugin.resource]
        others.remove(plugin)
        if not self._keeps_all:
            for other in others:
                await other.channel.aclose()
        if not others or not self._keeps_all:
            for device in self.health.get(plugin.resource, {}).values():
                device.health = "Unhealthy"
        self._changes.ring()

    def _serving(self, resource: str) -> _Plugin:
        plugins = self._plugins.get(resource)
        if not plugins:
            raise AdmissionFailed(f"endpoint {resource} has been stopped")
        return plugins[-1]

    async def _preferred(self, resource: str, free: set[str], count: int) -> set[str]:
        asked = api.ContainerPreferredAllocationRequest(available_deviceIDs=list(free), allocation_size=count)
        request = api.PreferredAllocationRequest(container_requests=[asked])
        with _admission():
            answer = await self._serving(resource).call("GetPreferredAllocation", request, api.PreferredAllocationResponse)
        preferred = [device_id for device_id in answer.container_responses[0].deviceIDs if device_id in free]
        return set([*preferred, *sorted(free - set(preferred))][:count])

    async def _ask(self, resource: str, chosen: set[str]) -> api.ContainerAllocateResponse:
        request = api.AllocateRequest(container_requests=[api.ContainerAllocateRequest(devices_ids=list(chosen))])
        with _admission():
            answer = await self._serving(resource).call("Allocate", request, api.AllocateResponse)
        return answer.container_responses[0]


@contextmanager
def _admission() -> Iterator[None]:
    """Turns a failed call into the rejection of the pod."""
    try:
        yield
    except GRPCError as exc:
        raise AdmissionFailed(f"rpc error: code = {exc.status.name} desc = {exc.message}") from exc
    except (StreamTerminatedError, OSError) as exc:
        raise AdmissionFailed(f"rpc error: code = UNAVAILABLE desc = {exc}") from exc
