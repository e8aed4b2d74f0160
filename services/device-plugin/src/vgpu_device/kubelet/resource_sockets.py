"""Which resources kubelet knows: gives each one a socket, and takes it away when the resource is no longer offered."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path, PurePosixPath

import structlog

from vgpu_daemon import sockets
from vgpu_daemon.waiting import is_set_within
from vgpu_device.kubelet.device_list import DeviceList, ListedDevice
from vgpu_device.kubelet.plugin_service import PluginService, ResourceAnswers
from vgpu_device.kubelet.resource_socket import OUR_SOCKETS, ResourceSocket
from vgpu_state.errors import StorageFailed
from vgpu_state.reader import Remembered

_log = structlog.get_logger()

_LOOK_S = 1.0
_LAST_LIST_S = 0.3  # for kubelet to hear that a resource has no devices any more


class ResourceSockets:
    """All resources of this process. `answers` returns how a resource of that name answers now."""

    def __init__(self, directory: Path, answers: Callable[[str], ResourceAnswers]) -> None:
        self._directory = directory
        self._answers = answers
        self._offered: dict[str, ResourceSocket] = {}
        self._tasks: dict[ResourceSocket, asyncio.Task[None]] = {}
        self._changed = asyncio.Event()
        self._present = Remembered(PurePosixPath(directory), read=lambda: frozenset(directory.glob(OUR_SOCKETS)))
        self._siblings: frozenset[Path] = frozenset()
        self._is_leaving = False

    @property
    def faults(self) -> tuple[str, ...]:
        """Why kubelet does not have some of the resources, a sentence each."""
        return tuple(fault for socket in self._offered.values() if (fault := socket.fault))

    def become(self, offered: Mapping[str, tuple[ListedDevice, ...]]) -> None:
        """Offers these devices from now on, by the name of their resource. A resource that stays keeps its registration."""
        if self._is_leaving:
            return
        if self._offered.keys() != offered.keys():
            self._changed.set()
        for name in self._offered.keys() - offered.keys():
            self._offered.pop(name).devices.become(())
        for name, devices in offered.items():
            if name not in self._offered:
                self._offered[name] = self._new(name)
            self._offered[name].devices.become(devices)

    async def serve(self) -> None:
        """Keeps all resources registered until it is cancelled."""
        async with asyncio.TaskGroup() as running:
            while True:
                self._begin_and_end(running)
                self._look_at_siblings()
                await is_set_within(self._changed, _LOOK_S)
                self._changed.clear()

    async def leave(self) -> None:
        """Tells kubelet that the devices are gone, unless another instance goes on with them. Call it before `serve` ends.

        Otherwise the Node would show them for five minutes, and dra-plugin would keep off these GPUs for so long.
        """
        own = {socket.path for socket in self._offered.values()}
        if all(path in own or sockets.is_dead(path) for path in self._directory.glob(OUR_SOCKETS)):
            self.become({})
            self._is_leaving = True
            await asyncio.sleep(_LAST_LIST_S)

    def show(self) -> dict[str, dict[str, str]]:
        """For /debug/resources: the health of each device, by resource."""
        return {
            name: {device.device_id: "Healthy" if device.is_healthy else "Unhealthy" for device in socket.devices.devices}
            for name, socket in self._offered.items()
        }

    def _new(self, name: str) -> ResourceSocket:
        devices = DeviceList()
        return ResourceSocket(name, PluginService(name, devices, partial(self._answers, name)), devices, self._directory)

    def _begin_and_end(self, running: asyncio.TaskGroup) -> None:
        offered = set(self._offered.values())
        for socket in self._tasks.keys() - offered:
            running.create_task(_end(self._tasks.pop(socket)), name="end")
        for socket in offered - self._tasks.keys():
            self._tasks[socket] = running.create_task(socket.serve(), name=socket.resource)

    def _look_at_siblings(self) -> None:
        """Removes the sockets of killed instances. When one has gone, kubelet is told all devices again.

        A kubelet of 1.36 or older counts the devices of a resource as ill when any of its sockets ends.
        """
        with suppress(StorageFailed):  # as while there is no directory
            if not self._present.refresh():
                return
        found = self._present.content or frozenset()
        gone = self._siblings - found
        for path in found - {socket.path for socket in self._offered.values()}:
            with suppress(OSError):
                if sockets.remove_dead(path):
                    _log.info("removed stale socket of a previous instance", socket=str(path))
        self._siblings = found
        if gone:
            for socket in self._offered.values():
                socket.devices.tell_again()


async def _end(task: asyncio.Task[None]) -> None:
    """Ends the task of a resource that is no longer offered, after kubelet has been told."""
    await asyncio.sleep(_LAST_LIST_S)
    task.cancel()
