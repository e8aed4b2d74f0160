"""A model of what a node's claims/ tree must hold, with a few facts for each container, and a reader of the real tree.

Pure, except `look`. Says what may be on the disk after a step. Knows no process and no call.
"""

import json
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import Enum
from functools import lru_cache
from pathlib import Path

from vgpu_simulator.node.manifests import Manifest
from vgpu_simulator.pods import Pod
from vgpu_state import layout
from vgpu_state.claims import Binding, ClaimRecord, ClaimState, HolderState
from vgpu_state.files import pids, records, vgpu_config
from vgpu_state.layout import Layout
from vgpu_state.reader import ClaimsReader
from vgpu_testkit.node import cdi_specs
from vgpu_testkit.statemachine.light_runtime import LightContainer

_record = lru_cache(records.decode_record)  # few steps change a record


class Status(Enum):
    """The state of a container in the claims/ tree."""

    ABSENT = "no binding"
    UNSTARTED = "bound, its start not recorded"
    STARTED = "bound and started"
    STOPPED = "stopped"


@dataclass(frozen=True, slots=True, kw_only=True)
class Slice:
    """What the limits file must give of one GPU, by the GPU's index."""

    memory_bytes: int
    cores_percent: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Place:
    """A container of a pod, whatever its attempt, and the requests of the one claim that it references."""

    pod: Pod
    name: str
    claim: Manifest
    requests: frozenset[str]
    limits: Mapping[int, Slice] = field(hash=False)

    def __str__(self) -> str:
        return f"{self.pod.spec.uid[:4]}/{self.name} of {self.claim.name} {'+'.join(sorted(self.requests))}"

    @property
    def partition(self) -> str:
        return f"{self.pod.spec.uid}_{self.name}"

    def shares_with(self, other: Place) -> bool:
        return self.claim.uid == other.claim.uid and bool(self.requests & other.requests)


@dataclass(slots=True, kw_only=True, eq=False)
class Tracked:
    """A container that was made: its status in the tree after the last step, and those that are right after this one (`may`).

    `preparation` numbers the Prepare that its grants come from. `session` is the NRI session of its binding. `owed` is what
    dra-plugin has yet to hear of its end, `released_by` the dra-plugin that has heard.
    """

    place: Place
    container: LightContainer
    preparation: int
    is_adjusted: bool = False
    status: Status = Status.ABSENT
    may: frozenset[Status] = frozenset()
    session: int = 0
    owed: Status | None = None
    released_by: int | None = None
    recorded: tuple[int, ...] = ()

    def __str__(self) -> str:
        container = self.container
        return f"container {self.place}#{container.spec.attempt} ({container.id[:8]}, {container.state.name.lower()})"

    @property
    def is_bound(self) -> bool:
        """Whether the container has a partition and dra-plugin does not know of its end."""
        return self.status in (Status.UNSTARTED, Status.STARTED)

    @property
    def is_holder(self) -> bool:
        """Whether the container keeps others from its requests: it has processes, or was not started yet."""
        return self.status is Status.UNSTARTED or (self.status is Status.STARTED and bool(self.container.pids))


@dataclass(frozen=True, slots=True, kw_only=True)
class Held:
    """A partition with its holder."""

    claim_uid: str
    partition: str
    binding: Binding

    @property
    def status(self) -> Status:
        if self.binding.state is HolderState.STOPPED:
            return Status.STOPPED
        return Status.STARTED if self.binding.is_started else Status.UNSTARTED


@dataclass(frozen=True, slots=True, kw_only=True)
class Disk:
    """The claims tree and the CDI folder at one moment."""

    records: Mapping[str, ClaimRecord | None]
    held: tuple[Held, ...]
    unheld: tuple[tuple[str, str], ...]  # claim and partition
    specs: Mapping[str, bytes]


def look(tree: Layout, cdi_dir: Path) -> Disk:
    """Reads the records, bindings and CDI files."""
    reader = ClaimsReader(tree)
    places = [(uid, name) for uid in reader.claim_uids() for name in reader.partitions(uid)]
    bindings = {place: reader.binding(*place) for place in places}
    files = {uid: Path(tree.record(uid)) for uid in reader.claim_uids()}
    return Disk(
        records={uid: _record(file.read_bytes()) if file.exists() else None for uid, file in files.items()},
        held=tuple(Held(claim_uid=uid, partition=name, binding=b) for (uid, name), b in bindings.items() if b is not None),
        unheld=tuple((uid, name) for (uid, name), b in bindings.items() if b is None),
        specs={uid: json.dumps(devices).encode() for uid, devices in cdi_specs.devices_by_claim(cdi_dir).items()},
    )


class Model:
    """The node as it should be. `specs` are the CDI devices of prepared claims, `last_specs` also those of claims that were.

    `attempts` counts containers by partition, `preparations` by claim how often it became prepared. `made` are the partitions of
    claims that were prepared without NRI, by claim and name, each for one place.
    """

    def __init__(self, claims: tuple[Manifest, ...]) -> None:
        self.claims = claims
        self.specs: dict[str, bytes] = {}
        self.last_specs: dict[str, bytes] = {}
        self.tracked: list[Tracked] = []
        self.attempts: Counter[str] = Counter()
        self.preparations: Counter[str] = Counter()
        self.made: dict[str, Mapping[str, Place]] = {}

    def expect(self, tracked: Tracked, *statuses: Status) -> None:
        """After this step the container must have one of these statuses."""
        tracked.may = frozenset(statuses)

    def allow(self, tracked: Tracked, *statuses: Status) -> None:
        """After this step the container may have these statuses, too."""
        tracked.may |= set(statuses)

    def partition_of(self, place: Place) -> str:
        """The name of the place's partition under the current preparation of its claim."""
        made = self.made.get(place.claim.uid, {})
        return next((name for name, made_for in made.items() if made_for == place), place.partition)

    def is_made_for(self, place: Place) -> bool:
        """Whether a partition was made at Prepare for the place."""
        return place in self.made.get(place.claim.uid, {}).values()

    def is_stranger(self, place: Place) -> bool:
        """Whether the claim was prepared without NRI, but not for this place."""
        return place.claim.uid in self.made and not self.is_made_for(place)

    def may_be_adopted(self, tracked: Tracked) -> bool:
        """Whether a container that was never reported can be bound to a partition that was made at Prepare."""
        is_current = tracked.preparation == self.preparations[tracked.place.claim.uid]
        return tracked.container.is_alive and is_current and self.is_made_for(tracked.place)

    def running(self, claim: Manifest) -> list[Tracked]:
        """The containers that an Unprepare waits for. Without NRI these are all that run in the claim's pods."""
        pods = {place.pod.spec.uid for place in self.made.get(claim.uid, {}).values()}
        known = [tracked for tracked in self.of_claim(claim) if tracked.status is not Status.ABSENT]
        return [
            tracked
            for tracked in self.tracked
            if tracked.container.pids and (tracked in known or tracked.place.pod.spec.uid in pods)
        ]

    def of_claim(self, claim: Manifest) -> list[Tracked]:
        return [tracked for tracked in self.tracked if tracked.place.claim.uid == claim.uid]

    def predecessors(self, place: Place) -> list[Tracked]:
        """Earlier attempts that still have the place's partition."""
        return [tracked for tracked in self.tracked if tracked.place == place and tracked.status is not Status.ABSENT]

    def rivals(self, place: Place) -> list[Tracked]:
        """Containers of other places that have a partition over one of the requests."""
        return [
            tracked
            for tracked in self.tracked
            if tracked.place != place and tracked.place.shares_with(place) and tracked.is_bound
        ]

    def begin_step(self) -> None:
        """Expects every container to keep its status, until `expect` or `allow` says otherwise."""
        self.last_specs.update(self.specs)
        for tracked in self.tracked:
            tracked.may = frozenset({tracked.status})

    def check(self, disk: Disk, tree: Layout, *, is_recovered: bool) -> None:
        """Compares the disk with the model, and notes the statuses found. `is_recovered` says that dra-plugin has cleaned up.

        Raises:
            AssertionError: naming what is wrong.
        """
        self._check_holders(disk)
        self._check_statuses(disk, tree)
        self._check_vacant(disk, tree)
        if is_recovered:
            self._check_claims(disk)

    def _check_holders(self, disk: Disk) -> None:
        live = [h for h in disk.held if h.binding.state is HolderState.CREATED]
        holders = Counter((h.claim_uid, key) for h in live for key in h.binding.grants)
        twice = [place for place, count in holders.items() if count > 1]
        assert not twice, f"grants with two live bindings: {twice}"

    def _check_statuses(self, disk: Disk, tree: Layout) -> None:
        found = {str(h.binding.runtime_id): h for h in disk.held}
        assert len(found) == len(disk.held), "a container has two partitions"
        known = {tracked.container.id: tracked for tracked in self.tracked}
        assert set(found) <= set(known), f"partitions of containers that are not there: {set(found) - set(known)}"
        for runtime_id, tracked in known.items():
            held = found.get(runtime_id)
            status = Status.ABSENT if held is None else held.status
            assert status in tracked.may, f"{tracked} is {status.value}, should be {sorted(s.value for s in tracked.may)}"
            tracked.status = status
            if held is not None:
                tracked.session = held.binding.session
                wanted = (tracked.place.claim.uid, self.partition_of(tracked.place))
                assert (held.claim_uid, held.partition) == wanted, f"{tracked} has {held}"
                _check_partition(tracked, held, tree)

    def _check_vacant(self, disk: Disk, tree: Layout) -> None:
        """Checks the partitions without a holder: each was created at Prepare, and has its limits and no PID list."""
        made = {(uid, name): place for uid, places in self.made.items() for name, place in places.items()}
        strange = [place for place in disk.unheld if place not in made]
        assert not strange, f"partitions without a binding: {strange}"
        there = {*disk.unheld, *((h.claim_uid, h.partition) for h in disk.held)}
        assert set(made) <= there, f"partitions made at Prepare that are not there: {set(made) - there}"
        for uid, name in disk.unheld:
            folder = Path(tree.claims) / uid / name / layout.CONFIG
            _check_limits(made[uid, name], folder)
            assert not (folder / layout.PIDS).exists(), f"nobody holds {uid}/{name}, and it lists processes"

    def _check_claims(self, disk: Disk) -> None:
        without_record = [uid for uid, record in disk.records.items() if record is None]
        assert not without_record, f"claim directories without a record: {without_record}"
        states = {uid: record.state for uid, record in disk.records.items() if record is not None}
        assert states == dict.fromkeys(self.specs, ClaimState.PREPARED), f"records {states}, prepared {sorted(self.specs)}"
        assert dict(disk.specs) == self.specs, f"CDI devices of {sorted(disk.specs)}, or their edits; wanted {sorted(self.specs)}"


def request_of_env(entries: Iterable[str]) -> str | None:
    """The request that a CDI device's env grants."""
    values = [entry.partition("=")[2] for entry in entries if entry.startswith("VGPU_GRANT_")]
    return values[0].split("/")[1] if values else None


def cdi_ids_by_request(spec: bytes) -> dict[str, str]:
    """The qualified names of a claim's CDI devices, by the request that each grants."""
    rows = ((request_of_env(d["containerEdits"]["env"]), d["name"]) for d in json.loads(spec))
    return {request: f"k8s.manager.nvidia.com/claim={name}" for request, name in rows if request is not None}


def _check_partition(tracked: Tracked, held: Held, tree: Layout) -> None:
    binding, place = held.binding, tracked.place
    folder = Path(tree.claims) / held.claim_uid / held.partition / layout.CONFIG
    limits = vgpu_config.decode_limits((folder / layout.LIMITS).read_bytes())  # `sizes` checks the slots
    assert (limits.pod_uid, limits.container_name) == (place.pod.spec.uid, place.name)
    assert len(binding.grants) == len(place.requests)
    if held.status is Status.STARTED:
        _check_pids(tracked, folder / layout.PIDS)


def _check_limits(place: Place, folder: Path) -> None:
    limits = vgpu_config.decode_limits((folder / layout.LIMITS).read_bytes())
    slots = {index: Slice(memory_bytes=s.memory_bytes, cores_percent=s.cores_percent) for index, s in limits.slots.items()}
    assert slots == place.limits, f"{place} has limits {slots}, should have {place.limits}"
    assert (limits.pod_uid, limits.container_name) == (place.pod.spec.uid, place.name)


def _check_pids(tracked: Tracked, file: Path) -> None:
    """Checks the PID list. registry may have read the cgroup again between two steps; then the list is that of the cgroup."""
    assert file.exists(), f"{tracked} is started and has no PID list"
    listed = pids.decode_pids(file.read_bytes())
    assert listed, f"{tracked} is started and has an empty PID list"
    if tracked.container.pids:
        assert tracked.container.pids[0] in listed, f"{tracked} lists {listed}, its first process is {tracked.container.pids[0]}"
        assert listed in (tracked.recorded, tuple(sorted(tracked.container.pids))), (
            f"{tracked} lists {listed}, not {tracked.recorded}"
        )
    tracked.recorded = listed
