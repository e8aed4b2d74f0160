"""Implements EnsurePartition, RecordStart, ReleasePartition and RecordPids: `policy` decides, and this module writes the files.

They run in worker threads. Each claim has one operation at a time.
"""

import platform
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial

from vgpu_dra.partitions import start_hook
from vgpu_dra.partitions.holders import PartitionHolders
from vgpu_dra.partitions.node import NodeFacts
from vgpu_dra.partitions.policy import assigners, create_check, holding, optional_mounts, pid_list, start_check
from vgpu_dra.partitions.policy.assigner import GrantedShares, PartitionLocation
from vgpu_dra.partitions.policy.create_check import ContainerFacts
from vgpu_dra.partitions.resize import gates
from vgpu_dra.partitions.resize.live_limits import LiveLimits
from vgpu_dra.partitions.values import AssignedPartition
from vgpu_dra.settings import NodeSettings
from vgpu_dra.tree.files import ClaimsTree
from vgpu_dra.tree.ledger import HeldPartition, Ledger
from vgpu_gpus.edits import Edits
from vgpu_state.claims import Binding, HolderState, PodRef
from vgpu_state.container_abi import Mount
from vgpu_state.errors import PermissionRefused, Superseded
from vgpu_state.files import pids, vgpu_config
from vgpu_state.ids import ClaimUid, ContainerName, PartitionName, RuntimeId


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedPids:
    """A PID list. `processes` are the host PIDs of those that it names, and `pids` its entries. Both are ascending."""

    has_changed: bool
    processes: Sequence[int]
    pids: Sequence[int]


class Partitions:
    """The partitions of this node.

    `synchronized_session` is the last NRI session whose list of live containers was compared with the bindings; 0: none yet.
    """

    def __init__(
        self,
        *,
        ledger: Ledger,
        files: ClaimsTree,
        node: NodeFacts,
        holders: PartitionHolders,
        clock: Callable[[], float],
    ) -> None:
        self._ledger = ledger
        self._files = files
        self._node = node
        self._holders = holders
        self._clock = clock
        self.limits = LiveLimits(ledger=ledger, files=files, node=node, holders=holders)
        self.synchronized_session = 0
        self._registered: dict[RuntimeId, Sequence[int]] = {}

    @property
    def max_listed_processes(self) -> int:
        """How many processes a PID list holds on this node."""
        return pid_list.max_processes(has_own_pids=self._node.has_own_pids)

    def ensure(self, facts: ContainerFacts, *, session: int, needs_start_hook: bool = False) -> AssignedPartition:
        """Gives the container its partition. A repeated call for the same runtime ID returns the same result and writes nothing.

        A container that `needs_start_hook` cannot run before `record_start` approves it.

        Raises:
            VgpuError: the container is rejected. The message names it, what was found and what is allowed.
        """
        uids = create_check.claims_of(facts)
        with self._ledger.claims_held(uids):
            granted = [self._granted(facts, uid) for uid in uids]
            inventory, settings = self._node.inventory(), self._node.settings_for(facts.mounts)
            paths = {device.path for device in facts.devices}
            present = [gpu for gpu in inventory.gpus if f"/dev/nvidia{gpu.minor}" in paths]
            granted = gates.restricted_to(granted, present)
            assigner = assigners.assigner_among(facts.pod, facts.name, granted)
            placement = self._placement(facts.pod, facts.name, granted, settings)
            create_check.check_container(facts, granted, settings=settings, inventory=inventory)
            if self._ledger.was_released(facts.runtime_id, now_s=self._clock()):
                raise Superseded(f"{facts} ({facts.runtime_id[:12]}) was released; a new container is needed")
            plan = holding.plan_ensure(
                facts,
                placement=placement,
                claims=[self._holders.holders(claim, newcomer=facts) for claim in granted],
                session=session,
                # Evict only after this session has synchronized: containers may have been created since the previous session.
                may_evict=session == self.synchronized_session != 0,
            )
            if isinstance(plan, holding.CreateBinding):
                self._node.check_enforceable(granted[0].record, settings.library)  # it may have been replaced since Prepare
                inventory.check_reachable([result for claim in granted for result in claim.results], who=facts)
                limits = assigner.limits(plan.binding, granted, inventory=inventory, ratios=settings.ratios)
                encoded = (
                    None if assigner.keeps_directory else vgpu_config.encode_limits(limits, shares_loads=settings.shares_loads)
                )
                self._holders.make(placement, plan, limits=encoded)
            if (held := self._ledger.find(facts.runtime_id)) is not None:
                self.limits.initialize(held, present)  # also in a repeated call: the first may have been interrupted here
            if needs_start_hook:
                program = start_hook.program(platform.machine())
                self._files.live.make_start_hook(placement.claim_uid, placement.name, facts.runtime_id, program)
                placement = start_hook.with_hook(placement, facts.runtime_id, host=settings.host)
            return AssignedPartition(
                claim_uid=placement.claim_uid,
                partition=placement.name,
                mounts=(*placement.adjustment.mounts, *self._optional_mounts(facts, granted, settings)),
                env=placement.adjustment.env,
                is_new=isinstance(plan, holding.CreateBinding),
                start_hook=start_hook.path_in_container(facts.runtime_id) if needs_start_hook else "",
            )

    def record_start(
        self, runtime_id: RuntimeId, pid: int, final_spec: start_check.FinalSpec | None = None, *, approves: bool = False
    ) -> Binding:
        """Records that the container has started: its cgroup and its first PIDs. Returns the binding.

        With `approves`, the container may then pass its start hook, if it has one.

        Raises:
            PermissionRefused: the container has no partition, or the process is not in the container.
            Superseded: the container was stopped or replaced.
            PreconditionFailed: the container does not see the vGPU files at their places, or could change its mounts. Or
                another NRI plugin has changed what its limits depend on, as `final_spec` shows.
        """
        with self._ledger.claims_held(self._bound(runtime_id).claims):
            held = self._bound(runtime_id)
            binding, granted = held.binding, self._holders.granted(held)
            if binding.state is HolderState.STOPPED:
                raise Superseded(f"{binding} was stopped; it cannot start again")
            cgroup = self._holders.cgroup_of(binding, pid)
            gated = self.limits.with_existing_gates(held, granted)
            self._holders.check_capabilities(pid, who=binding)
            settings = self._holders.checked_settings(
                granted, pid, adjustment=partial(self._adjustment, held, gated), who=binding
            )
            if final_spec is not None:
                start_check.check_final_spec(final_spec, gated, settings=settings, inventory=self._node.inventory())
            self._node.ensure_labels(granted[0].record, held.name)
            for uid, reference in self._holders.bindings_by_claim(held)[1:]:
                if reference.cgroup != cgroup:
                    self._holders.write(uid, held.name, replace(reference, cgroup=cgroup))
            started = replace(binding, cgroup=cgroup)
            self._holders.write_started(held.uid, held.name, started, pid)
            if approves:
                self._files.live.approve_start(held.uid, held.name, runtime_id)
            return started

    def record_pids(
        self,
        uid: ClaimUid,
        name: PartitionName,
        runtime_id: RuntimeId,
        *,
        gpu_users: frozenset[int],
        registering: Sequence[int],
    ) -> RecordedPids:
        """Writes the processes that the container has now into the partition's PID list.

        A list is never emptied, because the enforcement library would terminate the container's processes. For `gpu_users`, see
        `pid_list.plan_list`. A `registering` process keeps its priority until it exits, because NVML lists it only later.

        Raises:
            Superseded: this container does not hold the partition, or was stopped.
        """
        with self._ledger.claim(uid):
            binding = self._ledger.bindings(uid).get(name)
            if binding is None or binding.runtime_id != runtime_id or binding.state is HolderState.STOPPED or binding.home:
                raise Superseded(f"partition {name} of claim {uid} is no longer held by container {runtime_id[:12]}")
            processes, has_own_pids = self._holders.processes_of(binding), self._node.has_own_pids
            registered = pid_list.plan_registered(processes, new=registering, earlier=self._registered.get(runtime_id, ()))
            self._remember_registered(runtime_id, registered)
            listed = pid_list.plan_list(processes, gpu_users=gpu_users, has_own_pids=has_own_pids, registered=registered)
            # A rename can take seconds while the node pulls an image, so it is used only if no process waits.
            is_awaited = registering and self._files.live.has_pids(uid, name)
            write = self._files.live.overwrite_pids if is_awaited else self._files.write_pids
            entries = sorted(self._holders.pids_of(listed))
            has_changed = bool(listed) and write(uid, name, pids.encode_pids(entries))
            return RecordedPids(has_changed=has_changed, processes=listed, pids=entries)

    def stop(self, runtime_id: RuntimeId) -> None:
        """Frees the container's requests. Its directory stays. An unknown id is a success."""
        with self._releasing(runtime_id) as bindings:
            for uid, name, binding in bindings:
                if binding.state is not HolderState.STOPPED:
                    self._holders.write(uid, name, holding.stopped(binding))

    def remove(self, runtime_id: RuntimeId) -> None:
        """Removes the container's bindings, and its directory if no other container can use it. An unknown id is a success."""
        with self._releasing(runtime_id) as bindings:
            for uid, name, _ in reversed(bindings):  # the binding in the home claim was created last, and is removed last
                self._holders.release(uid, name)

    def note_synchronized(self, session: int) -> None:
        """Records that the containers of this NRI session were compared with the bindings."""
        self.synchronized_session = session

    def note_released(self, runtime_id: RuntimeId) -> None:
        """Records that the container was released, so that a running or later EnsurePartition gives it no partition."""
        self._ledger.remember_released(runtime_id, now_s=self._clock())

    def queues_of(self, runtime_id: RuntimeId) -> tuple[str, ...]:
        """Returns the worker queues for a container with a partition: its pod's and claims' UIDs (see `Workers.run`)."""
        held = self._ledger.find(runtime_id)
        return () if held is None else (held.binding.pod.uid, *held.claims)

    def pod_of(self, runtime_id: RuntimeId) -> PodRef | None:
        """The pod of a container that has a partition."""
        return self._ledger.pod_of(runtime_id)

    def binding_of(self, runtime_id: RuntimeId) -> Binding | None:
        held = self._ledger.find(runtime_id)
        return held.binding if held else None

    def _remember_registered(self, runtime_id: RuntimeId, registered: Sequence[int]) -> None:
        if runtime_id not in self._registered:  # not at a release, because Unprepare also removes bindings
            for other in list(self._registered):
                if self._ledger.pod_of(other) is None:
                    self._registered.pop(other, None)
        self._registered[runtime_id] = registered

    def _adjustment(self, held: HeldPartition, granted: Sequence[GrantedShares], settings: NodeSettings) -> Edits:
        """Returns what `ensure` has added to the container, except the optional mounts."""
        binding = held.binding
        placement = self._placement(binding.pod, binding.container, granted, settings)
        if self._files.live.has_start_hook(held.uid, held.name, binding.runtime_id):
            placement = start_hook.with_hook(placement, binding.runtime_id, host=settings.host)
        return placement.adjustment

    def _placement(
        self, pod: PodRef, container: ContainerName, granted: Sequence[GrantedShares], settings: NodeSettings
    ) -> PartitionLocation:
        placement = assigners.assigner_of(granted[0].record).at_create(pod, container, granted, settings=settings)
        if not any(claim.record.is_hotplug for claim in granted):
            return placement
        return gates.with_gates(placement, gates.gated_gpus(granted, self._node.inventory()), host=settings.host)

    def _optional_mounts(
        self, facts: ContainerFacts, granted: Sequence[GrantedShares], settings: NodeSettings
    ) -> tuple[Mount, ...]:
        available = optional_mounts.mounts_of(granted[0].record, settings=settings)
        return optional_mounts.plan_mounts(available, existing=facts.mounts, has_profile=self._files.live.has_login_profile())

    def _granted(self, facts: ContainerFacts, uid: ClaimUid) -> GrantedShares:
        self._ledger.check_usable(uid, who=f"{facts}: claim {uid}")
        return create_check.granted_of(facts, uid, self._ledger.records.get(uid))

    @contextmanager
    def _releasing(self, runtime_id: RuntimeId) -> Iterator[Sequence[tuple[ClaimUid, PartitionName, Binding]]]:
        """Locks the container's claims and yields its bindings, home claim first. A later EnsurePartition for it is rejected."""
        self.note_released(runtime_id)
        uids = {uid for uid, _, _ in self._ledger.bindings_of(runtime_id)}
        with self._ledger.claims_held(uids):
            # A running EnsurePartition may add bindings in other claims. It removes them itself before it returns.
            yield [entry for entry in self._ledger.bindings_of(runtime_id) if entry[0] in uids]

    def _bound(self, runtime_id: RuntimeId) -> HeldPartition:
        held = self._ledger.find(runtime_id)
        if held is None:
            raise PermissionRefused(
                f"container {runtime_id[:12]} has no partition: it was created while nri-plugin was unavailable, or has been "
                "released; a new container is needed"
            )
        return held
