"""Keeps one socket for each advertised resource, and removes it when the resource is no longer advertised."""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path, PurePosixPath

import structlog

from vgpu_daemon import sockets
from vgpu_daemon.waiting import is_set_within
from vgpu_device.kubelet.device_list import DeviceList, ListedDevice
from vgpu_device.kubelet.plugin_service import AllocationHandler, PluginService
from vgpu_device.kubelet.resource_socket import OUR_SOCKETS, ResourceSocket
from vgpu_state.errors import StorageFailed
from vgpu_state.reader import DirectoryCache

_log = structlog.get_logger()

_POLL_S = 1.0
_LAST_LIST_S = 0.3  # for kubelet to learn that a resource has no devices any more


class ResourceSockets:
    """All resources of this process. `answers` returns the current handler of a resource by its name."""

    def __init__(self, directory: Path, answers: Callable[[str], AllocationHandler]) -> None:
        self._directory = directory
        self._answers = answers
        self._advertised: dict[str, ResourceSocket] = {}
        self._tasks: dict[ResourceSocket, asyncio.Task[None]] = {}
        self._changed = asyncio.Event()
        self._present = DirectoryCache(PurePosixPath(directory), read=lambda: frozenset(directory.glob(OUR_SOCKETS)))
        self._siblings: frozenset[Path] = frozenset()
        self._is_leaving = False

    @property
    def faults(self) -> tuple[str, ...]:
        """One message for each resource that is not registered with kubelet."""
        return tuple(fault for socket in self._advertised.values() if (fault := socket.fault))

    def become(self, offered: Mapping[str, tuple[ListedDevice, ...]]) -> None:
        """Advertises these devices from now on, by resource name. A resource that remains keeps its registration."""
        if self._is_leaving:
            return
        if self._advertised.keys() != offered.keys():
            self._changed.set()
        for name in self._advertised.keys() - offered.keys():
            self._advertised.pop(name).devices.become(())
        for name, devices in offered.items():
            if name not in self._advertised:
                self._advertised[name] = self._new(name)
            self._advertised[name].devices.become(devices)

    async def serve(self) -> None:
        """Keeps all resources registered until it is cancelled."""
        async with asyncio.TaskGroup() as running:
            while True:
                self._reconcile_tasks(running)
                self._check_siblings()
                await is_set_within(self._changed, _POLL_S)
                self._changed.clear()

    async def leave(self) -> None:
        """Withdraws the devices from kubelet, unless another instance continues to serve them. Call it before `serve` returns.

        Otherwise the Node would show them for five minutes, during which dra-plugin would not use these GPUs.
        """
        own = {socket.path for socket in self._advertised.values()}
        if all(path in own or sockets.is_dead(path) for path in self._directory.glob(OUR_SOCKETS)):
            self.become({})
            self._is_leaving = True
            await asyncio.sleep(_LAST_LIST_S)

    def show(self) -> dict[str, dict[str, str]]:
        """For /debug/resources: the health of each device, by resource."""
        return {
            name: {device.device_id: "Healthy" if device.is_healthy else "Unhealthy" for device in socket.devices.devices}
            for name, socket in self._advertised.items()
        }

    def _new(self, name: str) -> ResourceSocket:
        devices = DeviceList()
        return ResourceSocket(name, PluginService(name, devices, partial(self._answers, name)), devices, self._directory)

    def _reconcile_tasks(self, running: asyncio.TaskGroup) -> None:
        offered = set(self._advertised.values())
        for socket in self._tasks.keys() - offered:
            running.create_task(_cancel_later(self._tasks.pop(socket)), name="end")
        for socket in offered - self._tasks.keys():
            self._tasks[socket] = running.create_task(socket.serve(), name=socket.resource)

    def _check_siblings(self) -> None:
        """Removes the sockets of killed instances, and resends all devices to kubelet when a socket has disappeared.

        kubelet 1.36 and older mark the devices of a resource unhealthy when any of its sockets closes.
        """
        with suppress(StorageFailed):  # for example, the directory does not exist yet
            if not self._present.refresh():
                return
        present = self._present.content or frozenset()
        gone = self._siblings - present
        for path in present - {socket.path for socket in self._advertised.values()}:
            with suppress(OSError):
                if sockets.remove_dead(path):
                    _log.info("removed stale socket of a previous instance", socket=str(path))
        self._siblings = present
        if gone:
            for socket in self._advertised.values():
                socket.devices.resend()


async def _cancel_later(task: asyncio.Task[None]) -> None:
    """Cancels the task of a resource that is no longer advertised, after kubelet has received the empty list."""
    await asyncio.sleep(_LAST_LIST_S)
    task.cancel()
