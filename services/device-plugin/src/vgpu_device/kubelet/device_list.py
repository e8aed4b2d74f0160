"""The devices of one resource for kubelet's ListAndWatch, which receives the whole list after each change."""

import asyncio
from collections.abc import AsyncGenerator
from dataclasses import dataclass

# Changes that come together, such as the loss of a GPU with its replicas and MIG devices, are sent in one message.
_GATHER_S = 0.02


@dataclass(frozen=True, slots=True, kw_only=True)
class ListedDevice:
    """One of the devices. `numa_node` is None where it is not known."""

    device_id: str
    is_healthy: bool
    numa_node: int | None


class DeviceList:
    """The devices of one resource, which are sent on each of kubelet's ListAndWatch streams. Use it on the event loop only.

    `followed` is set while kubelet has a stream open, `deserted` while it has none.
    """

    def __init__(self) -> None:
        self._devices: tuple[ListedDevice, ...] = ()
        self._changed = asyncio.Event()
        self._streams = 0
        self.followed = asyncio.Event()
        self.deserted = asyncio.Event()
        self.deserted.set()

    @property
    def devices(self) -> tuple[ListedDevice, ...]:
        return self._devices

    def become(self, devices: tuple[ListedDevice, ...]) -> None:
        """Replaces the list, and sends it to all streams if it differs."""
        if devices != self._devices:
            self._devices = devices
            self.resend()

    def resend(self) -> None:
        """Sends the list to all streams, even if it has not changed."""
        self._changed.set()
        self._changed = asyncio.Event()

    async def follow(self) -> AsyncGenerator[tuple[ListedDevice, ...]]:
        """Yields the list, and the new one after each change, forever. A slow reader misses those in between."""
        self._streams += 1
        self.followed.set()
        self.deserted.clear()
        try:
            while True:
                changed = self._changed
                yield self._devices
                await changed.wait()
                await asyncio.sleep(_GATHER_S)
        finally:
            self._streams -= 1
            if not self._streams:
                self.followed.clear()
                self.deserted.set()
