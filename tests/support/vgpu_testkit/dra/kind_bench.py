"""A node's real KindSwitch, offer and slice plan, beside an API server and a scheduler in memory.

The scheduler is the model of `vgpu_kube.scheduling`. Its view of the slices lags by up to `STALE_S` seconds, and it
stores an allocation up to `BINDING_S` later. Like the real one, it counts its own pending allocations.
"""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from vgpu_dra.pools.kind_switch import DevicesByClaim, KindSwitch
from vgpu_dra.settings import PublishSettings
from vgpu_dra.slices.policy import devices, kinds, pool
from vgpu_dra.slices.policy.features import Features
from vgpu_dra.slices.policy.slice_documents import DeleteSlice, parse_slice
from vgpu_kube.documents import JsonObject
from vgpu_kube.scheduling.allocator import Usage
from vgpu_kube.scheduling.claims import DeviceUse
from vgpu_kube.scheduling.devices import DeviceId, read_devices
from vgpu_state import driver
from vgpu_state.claims import DeviceKind
from vgpu_state.errors import NotReady
from vgpu_state.ids import DeviceName, NodeName
from vgpu_testkit.dra.values import INVENTORY, h100
from vgpu_testkit.virtual_time import VirtualTime

ALL_FEATURES = Features(has_counters=True, has_taints=True, has_informing_taints=True)
STALE_S, BINDING_S = 10.0, 40.0
_NODE = NodeName("node-a")
_OWNER = pool.PoolOwner(node=_NODE, node_uid="uid")
_FOLLOW_S = 5.0


@dataclass(kw_only=True)
class Claim:
    device: DeviceName
    stored_at_s: float
    is_prepared: bool = False


class KindBench:
    """A node with three GPUs. `claims` are all that the scheduler has allocated. `failure` is raised by each read of claims."""

    def __init__(self, folder: Path, time: VirtualTime) -> None:
        self.time = time
        self.file = folder / "device-kinds.json"
        self.features = ALL_FEATURES
        self.inventory = replace(INVENTORY, gpus=tuple(h100(index) for index in range(3)))
        self.kind: DeviceKind | None = None
        self.claims: dict[str, Claim] = {}
        self.failure: Exception | None = None
        self.lists = 0
        self.delay_s = self.listing_s = 0.0
        self.offer: devices.PublishedDevices | None = None
        self._slices: dict[str, Any] = {}
        self._history: list[tuple[float, list[Any]]] = [(0.0, [])]
        self._is_due = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []
        self._count = 0

    def start(self) -> None:
        self.offer = None
        self.switch = KindSwitch(self.file, prepared=self._prepared, inventory=lambda: self.inventory)
        self.switch.recover()
        serving = self.switch.serve(self, published=lambda: self.offer, on_change=self._is_due.set)
        self._tasks = [asyncio.create_task(serving), asyncio.create_task(self._publish())]

    async def roll_back(self) -> None:
        """Stops, and publishes both kinds as a release does that ignores the file."""
        await self.stop()
        await self._write(
            devices.plan_devices(self.inventory, settings=PublishSettings(), features=self.features, taints={}, used=())
        )

    async def stop(self) -> None:
        for task in self._tasks:
            task.cancel()
        for task in self._tasks:
            with suppress(asyncio.CancelledError):
                await task

    def configure(self, kind: DeviceKind | None) -> None:
        self.kind = kind
        self._is_due.set()

    def wipe(self) -> None:
        """Deletes the slices, as kubelet does while dra-plugin is not registered."""
        self._slices.clear()
        self._history.append((_now_s(), []))

    def allocate(self, prefix: str, *, stale_s: float = 0, binding_s: float = 0) -> str | None:
        """Allocates the first available device whose name has the prefix. Returns the claim, or None."""
        while len(self._history) > 1 and self._history[1][0] <= _now_s() - stale_s:
            del self._history[0]  # an informer lags, but never returns to an earlier state
        seen = self._history[0][1]
        usage = Usage(DeviceUse(DeviceId(driver.NAME, _NODE, claim.device), {}) for claim in self.claims.values())
        for device in read_devices(seen).get(_NODE, ()):
            is_free = len(usage.consumed[device.id]) < (2 if device.is_shared else 1) and usage.has_counters(device)
            if device.id.device.startswith(prefix) and is_free and not device.taints and not device.pool.missing_slices:
                self._count += 1
                name = f"default/claim-{self._count}"
                self.claims[name] = Claim(device=DeviceName(device.id.device), stored_at_s=_now_s() + binding_s)
                return name
        return None

    def prepare(self, claim: str | None) -> None:
        assert claim is not None
        self.claims[claim].is_prepared = self.claims[claim].stored_at_s <= _now_s()

    def shown(self) -> str:
        """The stored devices. `+` marks counters, and `!` a taint."""
        found = (device for spec in self._specs() for device in spec.get("devices", ()))
        return " ".join(f"{device['name']}{'+' * ('consumesCounters' in device)}{'!' * ('taints' in device)}" for device in found)

    async def published(self) -> kinds.StoredDevices:
        return kinds.parse_published(self._specs())

    async def list_delay_s(self) -> float:
        return self.delay_s

    async def by_claim(self) -> DevicesByClaim:
        self.lists += 1
        found = self._stored()
        await self.time.advance(self.listing_s)
        return found

    async def of_claim(self, claim: str) -> frozenset[DeviceName]:
        return self._stored().get(claim, frozenset())

    def _stored(self) -> DevicesByClaim:
        if self.failure is not None:
            raise self.failure
        return {name: frozenset({claim.device}) for name, claim in self.claims.items() if claim.stored_at_s <= _now_s()}

    def _prepared(self) -> DevicesByClaim:
        return {name: frozenset({claim.device}) for name, claim in self.claims.items() if claim.is_prepared}

    def _specs(self) -> list[Any]:
        return [resource_slice["spec"] for _, resource_slice in sorted(self._slices.items())]

    async def _publish(self) -> None:
        while True:
            self._is_due.clear()
            with suppress(NotReady):
                settings = self.switch.follow(PublishSettings(kind=self.kind), self.features)
                used = frozenset().union(*self._prepared().values())
                offer = devices.plan_devices(self.inventory, settings=settings, features=self.features, taints={}, used=used)
                if offer != self.offer or not self._slices:
                    await self._write(offer)
                self.offer = offer
            with suppress(TimeoutError):
                async with asyncio.timeout(_FOLLOW_S):
                    await self._is_due.wait()

    async def _write(self, offer: devices.PublishedDevices) -> None:
        stored = [parse_slice(JsonObject(doc=resource_slice)) for resource_slice in self._slices.values()]
        for write in pool.plan_pool(pool.contents(offer.gpus, offer.counter_sets), stored=stored, owner=_OWNER).writes:
            await self.time.advance(0.25)
            if isinstance(write, DeleteSlice):
                del self._slices[write.stored.name]
            else:
                name = write.document["metadata"]["generateName"]
                metadata = {**write.document["metadata"], "name": name, "uid": name, "resourceVersion": "1"}
                self._slices[name] = {**write.document, "metadata": metadata}
            self._history.append((_now_s(), [resource_slice for _, resource_slice in sorted(self._slices.items())]))


def _now_s() -> float:
    return asyncio.get_running_loop().time()
