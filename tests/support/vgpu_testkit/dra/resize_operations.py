"""Resize, attach and detach as operations for the crash and disk fault tests, with the limits that must hold throughout."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import ClassVar

from vgpu_simulator import polling
from vgpu_simulator.node.manifests import Manifest
from vgpu_state.files import records
from vgpu_testkit.dra.extensions import HOTPLUG, HOTPLUG_ON, extension, run_unprivileged
from vgpu_testkit.dra.operations import CLAIM, PARTITION, RECORD, Operation, Scene
from vgpu_testkit.faults.live_limits import MappedLimits, Sizes

MORE = extension(device="vgpu-5", memory="4Gi", cores="10", uid="e0000000-8f0a-4f57-9d0e-6a6d1b2c7e10")


@dataclass
class ResizeScene(Scene):
    """A container with two GPUs grows on one. `limits` are those of the container while it runs."""

    limits: MappedLimits | None = None
    own: ClassVar[Sizes] = {1: (8, 20), 5: (40, 50)}
    extended: ClassVar[Sizes] = {1: (8, 20), 5: (44, 60)}

    def __post_init__(self) -> None:
        super().__post_init__()
        MORE.write(self.bench.claims)

    async def begin(self) -> None:
        self.limits = None
        await super().begin()
        await self.release()

    async def start_first(self) -> None:
        run_unprivileged(self.bench, self.first)
        await self.bench.record_start(self.first)
        self._map()

    async def ensure_second(self) -> None:
        await super().ensure_second()
        self._map().check(self.extended)

    async def extend(self) -> None:
        self.devices = await self.bench.prepare(MORE)
        self._check_in_force(self.extended)

    async def release(self) -> None:
        await self.bench.unprepare(MORE)
        self._check_in_force(self.own)

    async def unprepare(self) -> None:
        await super().unprepare()
        assert list((self.bench.claim_dir(MORE) / "companion").iterdir()) == [], "the companion outlives its target"

    def check_interrupted(self) -> None:
        """The container has the old or the new limit, and the larger one only while a record reserves it."""
        if self.limits is not None:
            assert self.limits.enforced() in ((self.own, self.extended) if self._state() else (self.own,))

    async def check_recovered(self) -> None:
        """The limits follow the record before kubelet retries."""

        async def is_repaired() -> bool:
            return self.limits is None or self.limits.is_complete(self.extended if self._state() == "ACTIVE" else self.own)

        await polling.until(is_repaired)

    def _map(self) -> MappedLimits:
        self.limits = MappedLimits(self.bench.claim_dir(CLAIM) / self.first.partition)
        return self.limits

    def _check_in_force(self, sizes: Sizes) -> None:
        if self.limits is not None:
            self.limits.check(sizes)
            self.limits.check_announced()

    def _state(self) -> str | None:
        file = self.bench.claim_dir(MORE) / "claim.json"
        record = records.decode_record(file.read_bytes()) if file.exists() else None
        return record.extension.state.name if record and record.extension and record.state.name == "PREPARED" else None


@dataclass
class AttachScene(ResizeScene):
    """A container that started without a GPU gets one. GPUs 5 and 7 have gates."""

    manifests: ClassVar[tuple[Manifest, ...]] = (replace(CLAIM, shares=(HOTPLUG,)),)
    environment: ClassVar[Mapping[str, str]] = {**HOTPLUG_ON, "VGPU_DEVICE_PLUGIN_GPUS": "0,1,2,3,4,6"}
    own: ClassVar[Sizes] = {}
    extended: ClassVar[Sizes] = {5: (4, 10)}


RUNS = (Scene.prepare, Scene.ensure_first, ResizeScene.start_first)
EXTENDED = (*RUNS, ResizeScene.extend)
REMOVED = (Scene.prepare, Scene.ensure_first, ResizeScene.extend, Scene.remove_first)
SLOT = (("pwrite", "/vgpu.config"),) * 3
GATE, TRASH = ("chmod", "gates/nvidia5"), ("unlink", "claim.json")

RESIZE_OPERATIONS = (
    Operation(name="resize up", scene=ResizeScene, before=RUNS, act=ResizeScene.extend, expected=(*RECORD, *RECORD, *SLOT)),
    Operation(name="resize down", scene=ResizeScene, before=EXTENDED, act=ResizeScene.release, expected=(*RECORD, *SLOT, TRASH)),
    Operation(name="attach", scene=AttachScene, before=RUNS, act=ResizeScene.extend, expected=(*RECORD, *RECORD, *SLOT, GATE)),
    Operation(name="detach", scene=AttachScene, before=EXTENDED, act=ResizeScene.release, expected=(*RECORD, GATE, *SLOT, TRASH)),
    Operation(
        name="restart with an attached GPU",
        scene=AttachScene,
        before=REMOVED,
        act=ResizeScene.ensure_second,
        expected=(*PARTITION, *SLOT, GATE),
    ),
    Operation(
        name="unprepare a resized target",
        scene=ResizeScene,
        before=REMOVED,
        act=ResizeScene.unprepare,
        expected=(*RECORD, ("unlink", "companion/active"), TRASH),
    ),
)
