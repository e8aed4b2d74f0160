"""The cached inventory on a node with gpu-setup, where MIG instances change between two polls of NVML."""

import asyncio
from collections.abc import Callable
from dataclasses import replace

from vgpu_daemon import run
from vgpu_gpus.inventory import Inventory
from vgpu_gpus.setup.file import StatusFile
from vgpu_gpus.watch import REFRESH_S, InventoryCache

_FOLLOW_S = 0.5


class SetupInventoryCache(InventoryCache):
    """A cached inventory that takes the MIG instances from gpu-setup's file at each call. Call `follow` once, first."""

    def follow(self, file: StatusFile, *, on_instances: Callable[[], None]) -> None:
        """Sets the file to follow.

        If only instances changed, `on_instances` is called instead of `on_change`, so NVML's events stay registered.
        """
        self._file = file
        self._on_instances = on_instances

    def inventory(self) -> Inventory:
        return self._file.amend(super().inventory())

    async def serve(self, *, every_s: float = REFRESH_S) -> None:
        async with run.background_tasks({"gpu-setup": self._watch_file()}):
            await super().serve(every_s=every_s)

    async def _watch_file(self) -> None:
        before = None
        while True:
            now = None if self.cached_inventory is None else self.inventory()
            if now != before:
                self._on_instances()
            before = now
            await asyncio.sleep(_FOLLOW_S)

    def become(self, inventory: Inventory) -> None:
        gpus = (replace(gpu, mig_devices=(), blocked_slices=frozenset()) for gpu in inventory.gpus)
        super().become(replace(inventory, gpus=tuple(gpus)))
