"""The model's extensions, and the invariants of limits.

A container is never without its limit. Its limit is its claim plus its active extensions. The limits on a GPU fit the GPU.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from vgpu_simulator.node.manifests import GIB, Manifest
from vgpu_state.objects.extensions import ExtensionState
from vgpu_testkit.faults.live_limits import MappedLimits, Sizes
from vgpu_testkit.node import claims
from vgpu_testkit.statemachine.model import Disk, Model, Place, Tracked

GPU_GIB = 81079 / 1024
_Share = tuple[int, float, int]  # GPU, GiB, cores


@dataclass(slots=True, kw_only=True, eq=False)
class Extension:
    """One extension. `state` is None unless it is prepared. `may` are the other states that an interrupted call allows."""

    claim: Manifest
    target: Place
    gpu: int
    gib: int
    cores: int
    state: ExtensionState | None = None
    may: tuple[ExtensionState | None, ...] = ()

    def __str__(self) -> str:
        return f"{self.gib}Gi and {self.cores} cores of GPU {self.gpu} for {self.target} ({self.state})"

    @property
    def share(self) -> _Share:
        return self.gpu, self.gib, self.cores

    @property
    def is_attach(self) -> bool:
        return self.gpu not in self.target.limits


class SizeModel:
    """The extensions of the containers of `model`. `tree` is the claims/ directory."""

    def __init__(self, model: Model, tree: Path) -> None:
        self.extensions: list[Extension] = []
        self._model = model
        self._tree = tree
        self._mapped: dict[Tracked, MappedLimits] = {}

    @property
    def prepared(self) -> list[Extension]:
        return [extension for extension in self.extensions if extension.state is not None]

    def active(self, place: Place) -> list[Extension]:
        return [
            extension for extension in self.extensions if extension.target == place and extension.state is ExtensionState.ACTIVE
        ]

    def of_claim(self, claim: Manifest) -> list[Extension]:
        return [extension for extension in self.prepared if extension.target.claim.uid == claim.uid]

    def limits_of(self, place: Place, *, without: Extension | None = None) -> Sizes:
        return _limits(place, (extension for extension in self.active(place) if extension is not without))

    def has_room_for(self, new: Extension) -> bool:
        """Whether it fits beside the prepared claims. An extension occupies its share in every state."""
        known = zip(self._model.claims, claims.CLAIMS, strict=False)  # the hotplug claim comes last, and occupies nothing
        own = [share for claim, shares in known if claim.uid in self._model.specs for share in shares.values()]
        return _fits([*own, *(extension.share for extension in (*self.prepared, new))])

    def check_records(self, disk: Disk) -> Disk:
        """Compares the extensions' records with the model, and notes their states. Returns the disk without them."""
        for extension in self.extensions:
            record = disk.records.get(extension.claim.uid)
            state = record.extension.state if record and record.extension else None
            assert state in (extension.state, *extension.may), f"{extension} is {state}"
            extension.state, extension.may = state, ()
        uids = tuple(extension.claim.uid for extension in self.prepared)
        records = {uid: record for uid, record in disk.records.items() if uid not in uids}
        specs = {uid: spec for uid, spec in disk.specs.items() if uid not in uids}
        assert len(disk.specs) - len(specs) == len(uids), "an extension has no CDI file"
        return replace(disk, records=records, specs=specs)

    def unfinished(self) -> list[str]:
        """What dra-plugin has yet to repair after a crash."""
        limits = [str(tracked) for tracked in self._bound() if not self._map(tracked).is_complete(self.limits_of(tracked.place))]
        return limits + [
            str(extension)
            for extension in self.prepared
            if self._has_marker(extension) != (extension.state is ExtensionState.ACTIVE)
        ]

    def check_limits(self) -> None:
        """Checks the invariants of a node at rest."""
        for tracked in self._bound():
            self._map(tracked).check(self.limits_of(tracked.place))
        assert not self.unfinished(), f"wrong companion markers: {self.unfinished()}"
        self._check_sum(self._bound())

    def check_interrupted(self) -> None:
        """Checks the running containers at the instant at which dra-plugin died."""
        running = [tracked for tracked in self._bound() if tracked.container.pids]
        for tracked in running:
            changing = {e for e in self.extensions if e.target == tracked.place and e.may}
            active = set(self.active(tracked.place))
            allowed = _limits(tracked.place, active - changing), _limits(tracked.place, active | changing)
            assert self._map(tracked).enforced() in allowed, (
                f"{tracked} has {self._map(tracked).enforced()}, not one of {allowed}"
            )
        self._check_sum(running)

    def _check_sum(self, containers: Iterable[Tracked]) -> None:
        shares = [(gpu, *size) for tracked in containers for gpu, size in self._map(tracked).enforced().items()]
        assert _fits(shares), f"the limits add up to more than a GPU has: {shares}"

    def _bound(self) -> list[Tracked]:
        """The containers that hold a partition, and have it mounted."""
        return [tracked for tracked in self._model.tracked if tracked.is_bound and tracked.is_adjusted]

    def _map(self, tracked: Tracked) -> MappedLimits:
        if tracked not in self._mapped:
            self._mapped[tracked] = MappedLimits(self._tree / tracked.place.claim.uid / self._model.partition_of(tracked.place))
        return self._mapped[tracked]

    def _has_marker(self, extension: Extension) -> bool:
        return (self._tree / extension.claim.uid / "companion/active").exists()


def _limits(place: Place, extensions: Iterable[Extension]) -> Sizes:
    own = [(gpu, part.memory_bytes / GIB, part.cores_percent) for gpu, part in place.limits.items()]
    return _summed([*own, *(extension.share for extension in extensions)])


def _fits(shares: Iterable[_Share]) -> bool:
    return all(gib <= GPU_GIB and cores <= 100 for gib, cores in _summed(shares).values())


def _summed(shares: Iterable[_Share]) -> Sizes:
    sums: dict[int, tuple[float, int]] = {}
    for gpu, gib, cores in shares:
        gib_before, cores_before = sums.get(gpu, (0, 0))
        sums[gpu] = (gib_before + gib, cores_before + cores)
    return sums
