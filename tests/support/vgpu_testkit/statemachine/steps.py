"""The steps of the state machine: each is one act of kubelet, the runtime or a workload, with its right outcome.

Each step acts on the real services and says what the claims/ tree may hold afterwards, which `Stage.finish` compares. A step
during which a service is killed lists every outcome that is right.
"""

import os
import uuid
from collections.abc import Coroutine, Sequence
from pathlib import Path
from typing import Any

from grpclib.const import Status as Code
from grpclib.exceptions import GRPCError

from vgpu_proto import partitions
from vgpu_simulator.node.manifests import Manifest
from vgpu_simulator.nri.plugin_link import PluginRefused
from vgpu_simulator.oci.documents import RefusedConfig
from vgpu_simulator.pods import ContainerSpec, ContainerState
from vgpu_state import container_abi, grants
from vgpu_state.files import pids
from vgpu_state.ids import ClaimUid, PartitionName
from vgpu_state.objects.extensions import ExtensionState
from vgpu_testkit.dra.calls import ConnectionBroke
from vgpu_testkit.dra.extensions import HOTPLUG, UNPRIVILEGED
from vgpu_testkit.faults.trees import Stamp
from vgpu_testkit.node import claims
from vgpu_testkit.statemachine import model
from vgpu_testkit.statemachine.light_node import KubeletCallFailed
from vgpu_testkit.statemachine.light_runtime import LightContainer, MountMissing
from vgpu_testkit.statemachine.model import Place, Status, Tracked
from vgpu_testkit.statemachine.stage import Stage

_HELD = "one container at a time may hold a vGPU request"


class Steps:
    """The steps that can be done on one stage."""

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._node = stage.node
        self._model = stage.model
        self._tally = stage.tally

    async def prepare(self, claim: Manifest, places: Sequence[Place] = ()) -> None:
        """Prepares a claim. Its first Prepare without NRI is for the containers of these places, which are in one pod."""
        was_prepared = claim.uid in self._model.specs
        if not was_prepared:
            claims.reserve(claim, places, self._node.claims)
            self._stage.reserved[claim.uid] = places
        before = self._stage.stamps()
        try:
            await self._node.prepare(claim)
        except ConnectionBroke:
            assert self._stage.may_fail(self._node.dra)
            self._stage.doubtful = claim
            return
        way = " without NRI" if self._stage.is_without_nri and not was_prepared else ""
        self._tally["prepared again" if was_prepared else f"prepared{way}"] += 1
        self._stage.note_prepared(claim)
        if was_prepared and claim.uid not in self._stage.stale:
            self._stage.check_unchanged(before)
        self._stage.stale.discard(claim.uid)

    async def unprepare(self, claim: Manifest) -> None:
        running = self._model.running(claim)
        before = self._stage.stamps()
        try:
            await self._node.unprepare(claim)
        except ConnectionBroke:
            assert self._stage.may_fail(self._node.dra)
            self._stage.doubtful = claim
            if not running:
                for added in self._stage.sizes.of_claim(claim):
                    added.may = (ExtensionState.ORPHANED,)
        except KubeletCallFailed as exc:
            self._tally["unprepare rejected"] += 1
            _require(bool(running) and "is still running" in str(exc), f"unprepare was rejected: {exc}")
            self._stage.check_unchanged(before)
        else:
            assert not running, f"claim {claim.name} was unprepared under a running container"
            self._tally["unprepared"] += claim.uid in self._model.specs
            self._stage.note_unprepared(claim)

    async def create(self, place: Place) -> Tracked | None:
        """Creates the next container of the place. Returns None if it was rejected."""
        spec = self._spec(place)
        rivals = self._model.rivals(place)
        before = self._stage.stamps()
        try:
            container = await self._node.runtime.create(place.pod, spec)
        except RefusedConfig as exc:
            self._tally["create rejected, not prepared"] += 1
            _require(place.claim.uid not in self._model.specs, f"prepared, and rejected: {exc}")
            return None
        except PluginRefused as exc:
            self._check_create_rejection(exc, rivals=rivals, before=before)
            if self._stage.victim is self._node.dra:
                self._allow_replaced(place, rivals)
            return None
        self._model.attempts[place.partition] += 1
        tracked = Tracked(place=place, container=container, preparation=self._model.preparations[place.claim.uid])
        self._note_created(tracked, rivals=rivals)
        return tracked

    async def start(self, tracked: Tracked) -> None:
        try:
            await self._node.runtime.start(tracked.container)
        except MountMissing:
            self._tally["start without mounts"] += 1
            # With the poison, or with a partition that went with its claim, nothing ever runs.
            assert not tracked.is_adjusted or tracked.status is Status.ABSENT, "an adjusted container cannot start"
            return
        except PluginRefused as exc:
            is_of_before = tracked.preparation != self._model.preparations[tracked.place.claim.uid]
            _require(is_of_before or self._stage.may_fail(self._node.dra), f"the start was rejected: {exc}")
            self._tally["start rejected"] += 1
            self._stage.note_told(tracked, Status.STOPPED)
            return
        self._tally["started"] += 1
        assert tracked.is_adjusted, "a container that nri-plugin did not adjust has started"
        tracked.recorded = tuple(tracked.container.pids)
        if self._stage.victim is self._node.nri:
            self._model.allow(tracked, Status.STARTED)
        elif self._node.nri.is_up:
            assert self._node.dra.is_up, "a start that could not be recorded went on"
            self._model.expect(tracked, Status.STARTED)

    async def lose_processes(self, tracked: Tracked) -> None:
        """Ends the container's processes, unnoticed by the runtime."""
        self._tally["processes lost"] += 1
        self._node.runtime.vanish(tracked.container)
        tracked.container.state = ContainerState.RUNNING

    async def end(self, tracked: Tracked) -> None:
        await self._node.runtime.end(tracked.container)
        self._stage.note_told(tracked, Status.STOPPED)

    async def remove(self, tracked: Tracked) -> None:
        await self._node.runtime.remove(tracked.container)
        self._stage.note_told(tracked, Status.ABSENT)

    async def register(self, tracked: Tracked) -> None:
        """A second process of the container registers, and ends."""
        pid = os.getpid()
        self._node.runtime.run_process(tracked.container, pid)
        after = tuple(sorted(tracked.container.pids))
        try:
            await self._node.register(tracked.container, pod_uid=tracked.place.pod.spec.uid, container=tracked.place.name)
        except (ConnectionBroke, GRPCError) as exc:
            _require(self._stage.may_fail(self._node.registry), f"the registration failed: {exc}")
            after = self._listed(tracked)
        else:
            self._tally["registered"] += 1
        tracked.recorded = after
        self._node.runtime.end_process(tracked.container, pid)

    async def register_as_another(self, tracked: Tracked) -> None:
        """A process of one container says that it is of another pod, then of another container."""
        pid = os.getpid()
        self._node.runtime.run_process(tracked.container, pid)
        before = self._stage.stamps()
        for pod_uid, container in ((str(uuid.uuid4()), tracked.place.name), (tracked.place.pod.spec.uid, "stranger")):
            rejection = await _rejection(self._node.register(tracked.container, pod_uid=pod_uid, container=container))
            assert rejection.status is Code.PERMISSION_DENIED, rejection
        self._stage.check_unchanged(before)
        self._node.runtime.end_process(tracked.container, pid)

    async def record_pids(self, tracked: Tracked) -> None:
        """Reports the PIDs of a container, as registry does when it finds another process in the cgroup."""
        pid = self._node.runtime.new_pid()
        self._node.runtime.run_process(tracked.container, pid)
        tracked.recorded = tuple(sorted(tracked.container.pids))
        assert await self._record(tracked), "a new list was said to be no change"
        self._node.runtime.end_process(tracked.container, pid)

    async def record_pids_late(self, tracked: Tracked) -> None:
        """registry has found processes of a container that does not hold its partition any more."""
        before = self._stage.stamps()
        rejection = await _rejection(self._record(tracked))
        assert rejection.status is Code.ABORTED, rejection
        self._stage.check_unchanged(before)

    async def ensure_late(self, tracked: Tracked) -> None:
        """EnsurePartition of a released container comes to dra-plugin after its release."""
        before = self._stage.stamps()
        self._tally["late ensure rejected"] += 1
        rejection = await _rejection(self._node.calls.ensure(_shown(tracked.container), session=self._stage.session))
        assert rejection.status is Code.ABORTED, rejection
        self._stage.check_unchanged(before)

    def may_ensure_late(self, tracked: Tracked) -> bool:
        """Whether the dra-plugin that heard of the release still runs, and the claim is prepared as it was then."""
        uid = tracked.place.claim.uid
        is_as_it_was = uid in self._model.specs and tracked.preparation == self._model.preparations[uid]
        return self._node.dra.is_up and tracked.released_by == self._stage.incarnation and is_as_it_was

    def _check_create_rejection(self, exc: PluginRefused, *, rivals: list[Tracked], before: dict[str, Stamp]) -> None:
        if self._stage.victim is self._node.dra:
            return
        self._tally["create rejected, held" if self._node.dra.is_up else "create rejected, dra-plugin unavailable"] += 1
        assert self._node.nri.is_up or self._stage.victim is self._node.nri
        if self._node.dra.is_up:
            assert any(tracked.is_holder for tracked in rivals), f"rejected, and nobody holds its requests: {exc}"
            assert exc.code is Code.FAILED_PRECONDITION, exc
            assert _HELD in str(exc)
        else:
            assert exc.code is Code.UNAVAILABLE, exc
        self._stage.check_unchanged(before)

    def _note_created(self, tracked: Tracked, *, rivals: list[Tracked]) -> None:
        poison = self._node.layout.poison(ClaimUid(tracked.place.claim.uid))
        tracked.is_adjusted = tracked.container.source_of(container_abi.CONFIG_DIR) != str(poison)
        is_there_before = self._model.is_made_for(tracked.place)
        is_told = self._node.nri.is_up and self._stage.victim is not self._node.nri
        self._model.tracked.append(tracked)
        if is_told if is_there_before else tracked.is_adjusted:
            self._tally["created"] += 1
            self._tally["evicted"] += len(rivals)
            self._tally["taken over"] += len(self._model.predecessors(tracked.place))
            assert not [r for r in rivals if r.is_holder], "a request has two live holders"
            self._model.expect(tracked, Status.UNSTARTED)
            for predecessor in self._model.predecessors(tracked.place):
                self._model.expect(predecessor, Status.ABSENT)
            for rival in rivals:
                self._model.expect(rival, Status.STOPPED)
            return
        self._tally["created without nri-plugin"] += 1
        assert self._stage.may_fail(self._node.nri), "nri-plugin let a container pass without its partition"
        self._model.expect(tracked, Status.ABSENT)
        if self._stage.victim is self._node.nri:
            self._model.allow(tracked, Status.UNSTARTED)
            self._allow_replaced(tracked.place, rivals)

    def _allow_replaced(self, place: Place, rivals: list[Tracked]) -> None:
        """Allows that the rivals were removed to make room for the container, before the service died."""
        if any(tracked.is_holder for tracked in rivals):
            return
        for predecessor in self._model.predecessors(place):
            self._model.allow(predecessor, Status.ABSENT)
        for rival in rivals:
            self._model.allow(rival, Status.STOPPED)

    async def _record(self, tracked: Tracked) -> bool:
        partition = self._model.partition_of(tracked.place)
        return await self._node.calls.record_pids(tracked.place.claim.uid, partition, tracked.container.id)

    def _spec(self, place: Place) -> ContainerSpec:
        wanted = model.cdi_ids_by_request(self._model.last_specs[place.claim.uid])
        names = tuple(wanted[request] for request in sorted(place.requests))
        security = UNPRIVILEGED if HOTPLUG in place.claim.shares else {}
        return ContainerSpec(name=place.name, attempt=self._model.attempts[place.partition], cdi_devices=names, **security)

    def _listed(self, tracked: Tracked) -> tuple[int, ...]:
        file = self._node.layout.pids(ClaimUid(tracked.place.claim.uid), PartitionName(self._model.partition_of(tracked.place)))
        return pids.decode_pids(Path(file).read_bytes())


def _require(holds: bool, complaint: str) -> None:
    if not holds:
        raise AssertionError(complaint)


async def _rejection(call: Coroutine[Any, Any, Any]) -> GRPCError:
    try:
        await call
    except GRPCError as exc:
        return exc
    raise AssertionError("not rejected")


def _shown(container: LightContainer) -> partitions.Container:
    """A container as nri-plugin reports it."""
    config = container.config
    env = [entry.partition("=") for entry in config["process"]["env"]]
    spec = container.pod.spec
    return partitions.Container(
        runtime_id=container.id,
        name=container.spec.name,
        pod=partitions.Pod(uid=spec.uid, namespace=spec.namespace, name=spec.name),
        grants=[
            partitions.Grant(key=name.removeprefix(grants.ENV_PREFIX), value=value)
            for name, _, value in env
            if name.startswith(grants.ENV_PREFIX)
        ],
        devices=[
            partitions.Device(path=d["path"], type=d["type"], major=d["major"], minor=d["minor"])
            for d in config["linux"]["devices"]
        ],
    )
