"""Records which container holds which partition, both on disk and in the ledger, and checks whether it is still alive."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress

import structlog

from vgpu_daemon.kernel import cgroup
from vgpu_daemon.kernel.procfs import Procfs
from vgpu_dra.partitions.claim_users import ClaimUsers
from vgpu_dra.partitions.driver_limits.cgroups import DriverLimits
from vgpu_dra.partitions.node import NodeFacts
from vgpu_dra.partitions.policy import assigners, holding, pid_list, share_edits, start_check
from vgpu_dra.partitions.policy.assigner import GrantedShares, PartitionLocation, granted_shares
from vgpu_dra.partitions.policy.create_check import ContainerFacts
from vgpu_dra.partitions.policy.holding import ClaimHolders, CreateBinding
from vgpu_dra.partitions.resize import gates
from vgpu_dra.settings import NodeSettings
from vgpu_dra.tree.files import ClaimsTree
from vgpu_dra.tree.ledger import HeldPartition, Ledger
from vgpu_gpus.edits import Edits
from vgpu_kube.pods import container_rules
from vgpu_state.claims import Binding, PodRef
from vgpu_state.container_abi import Mount
from vgpu_state.errors import NotReady, PermissionRefused, StorageFailed, Superseded
from vgpu_state.files import pids
from vgpu_state.ids import ClaimUid, PartitionName, RuntimeId
from vgpu_state.mountinfo import MountEntry

_log = structlog.get_logger()


class PartitionHolders:
    """The bindings of this node. The caller has locked the claims that a call changes (`Ledger.claims_held`)."""

    def __init__(self, *, ledger: Ledger, files: ClaimsTree, node: NodeFacts, procfs: Procfs, clock: Callable[[], float]) -> None:
        self._ledger = ledger
        self._files = files
        self._node = node
        self._procfs = procfs
        self._clock = clock
        self.driver_limits = DriverLimits(ledger=ledger, files=files, node=node, procfs=procfs)
        self.users = ClaimUsers(ledger=ledger, files=files, procfs=procfs, gpu_processes=node.gpu_processes)

    def is_live(self, binding: Binding) -> bool:
        """Whether the holder is alive: it has processes, or was created a short time ago and has not started yet."""
        return holding.is_holder_live(
            binding,
            still_runs=lambda: self.still_runs(binding),
            age_s=self._clock() - self._ledger.bound_at(binding.runtime_id),
        )

    def still_runs(self, binding: Binding) -> bool:
        """Whether the container may have a process. False only if its cgroup is gone, or was read completely and is empty."""
        return self._procfs.has_processes(binding.cgroup, binding.runtime_id)

    def has_process(self, runtime_id: RuntimeId, pid: int) -> bool:
        """Whether this process is in the container, or may be."""
        place = self._procfs.locate(pid)
        return place is not None and (isinstance(place, cgroup.AmbiguousCgroup) or place.container_id == runtime_id)

    def processes_of(self, binding: Binding) -> tuple[int, ...]:
        """Returns the container's host PIDs in ascending order, or () if it has exited."""
        return self._procfs.cgroup_pids(binding.cgroup, binding.runtime_id)

    def pids_of(self, processes: Iterable[int]) -> frozenset[int]:
        """Returns the PIDs under which the driver may report these processes to their container. `processes` are host PIDs."""
        known = frozenset(processes)
        return known | {self._procfs.own_pid(pid) for pid in known} - {0} if self._node.has_own_pids else known

    def may_have_processes(self, whose: Binding | PodRef) -> bool:
        """Whether a process may be left in the container or pod."""
        return self.still_runs(whose) if isinstance(whose, Binding) else self._procfs.pod_has_processes(whose.uid)

    def running_container(self, uid: ClaimUid) -> str | None:
        """Names a container that may still use the claim, or returns None."""
        user = self.users.find_running(uid)
        return None if user is None else user.container

    def holders(self, granted: GrantedShares, *, newcomer: ContainerFacts) -> ClaimHolders:
        """Returns the holders of the claim's partitions.

        Earlier instances of the container `newcomer` do not count as live, because it replaces them.
        """
        bindings = self._ledger.bindings(granted.record.claim.uid)
        live = frozenset(
            name for name, binding in bindings.items() if not holding.is_held_by(binding, newcomer) and self.is_live(binding)
        )
        return ClaimHolders(granted=granted, bindings=bindings, live=live)

    def granted(self, held: HeldPartition) -> tuple[GrantedShares, ...]:
        """The shares that a container holds, by claim. Claims without a record are left out."""
        return granted_shares(self._ledger.records_of(held.claims), held.binding)

    def make(self, placement: PartitionLocation, plan: CreateBinding, *, limits: bytes | None) -> None:
        """Makes the container the holder of its partition, as planned. `limits` is None where the partition's directory exists.

        Raises:
            StorageFailed: the disk failed. The container holds nothing.
            Superseded: the container was released during this call. It holds nothing.
        """
        runtime_id = plan.binding.runtime_id
        for uid, name, binding in plan.evicted:
            self.write(uid, name, binding)
            _log.warning("partition of exited container released", claim_uid=uid, partition=name, container_id=binding.runtime_id)
        with self._undone_on_failure(placement.name, plan):
            for uid, reference in plan.references.items():
                self._files.make_partition(uid, placement.name, limits=None, binding=reference)
                self._ledger.bind(uid, placement.name, reference, now_s=self._clock())
            if limits is None:
                self._files.write_binding(placement.claim_uid, placement.name, plan.binding)
            else:
                self._files.make_partition(placement.claim_uid, placement.name, limits=limits, binding=plan.binding)
        self._ledger.bind(placement.claim_uid, placement.name, plan.binding, now_s=self._clock())
        self.check_not_released(runtime_id, (placement.claim_uid, *plan.references), placement.name)

    def check_not_released(self, runtime_id: RuntimeId, uids: Sequence[ClaimUid], name: PartitionName) -> None:
        """Checks that the new holder was not released while its partition was being created.

        Such a release found no binding to remove, so this call removes it.

        Raises:
            Superseded: the container was released. It holds nothing any more.
        """
        if self._ledger.was_released(runtime_id, now_s=self._clock()):
            for uid in uids:
                self.release(uid, name)
            raise Superseded(f"container {runtime_id[:12]} was released while its partition was being created")

    def release(self, uid: ClaimUid, name: PartitionName) -> None:
        """Removes the partition's holder. A lazy partition's directory is removed too; an eager partition's stays."""
        record = self._ledger.records.get(uid)
        if record is not None and assigners.assigner_of(record).keeps_directory:
            self._files.vacate_partition(uid, name)
        else:
            self._files.discard_partition(uid, name)
        self._ledger.unbind(uid, name, now_s=self._clock())

    def write(self, uid: ClaimUid, name: PartitionName, binding: Binding) -> None:
        """Replaces the partition's binding on disk and in the ledger."""
        self._files.write_binding(uid, name, binding)
        self._ledger.bind(uid, name, binding, now_s=self._clock())

    def bindings_by_claim(self, held: HeldPartition) -> list[tuple[ClaimUid, Binding]]:
        """Returns the container's binding in each of its claims: first in the home claim, then the references to it."""
        bindings = [(uid, self._ledger.bindings(uid).get(held.name)) for uid in held.claims]
        return [
            (uid, binding) for uid, binding in bindings if binding is not None and binding.runtime_id == held.binding.runtime_id
        ]

    def cgroup_of(self, binding: Binding, pid: int) -> str:
        """The path of the container's cgroup. `pid` is a process of the container.

        Raises:
            PermissionRefused: the process is not in this container, or not in this pod.
        """
        place = self._procfs.locate(pid)
        if not isinstance(place, cgroup.ContainerCgroup) or place.container_id != binding.runtime_id:
            raise PermissionRefused(f"{binding}: process {pid} is not in the container's cgroup but in {place!r}")
        if place.pod_uid != binding.pod.uid:
            raise PermissionRefused(
                f"{binding}: process {pid} runs in pod {place.pod_uid}, but the binding is for pod {binding.pod.uid}"
            )
        return place.path

    def checked_settings(
        self, granted: Sequence[GrantedShares], pid: int, *, adjustment: Callable[[NodeSettings], Edits], who: Binding
    ) -> NodeSettings:
        """Checks that the process sees all vGPU mounts, and no other files of this driver. Returns the settings with its library.

        The vGPU mounts are those of the CDI file and of NRI's `adjustment`, for the library that the container has. A hotplug
        container must also be unable to bypass its device gates.

        Raises:
            PreconditionFailed: it does not, or has too many mounts. The message names the path and what is there, or the limit.
            NotReady: the process has exited. Another process of the container can be checked.
        """
        container_mounts = start_check.parse_mount_table(
            self._procfs.mountinfo(pid, at_most_bytes=start_check.READ_BYTES), who=str(who)
        )
        if not container_mounts:  # even a container without mounts has a root
            raise NotReady(f"{who}: process {pid} has exited; its mounts cannot be checked")
        own_mounts = self._procfs.mounts("self")
        settings = self._node.settings_for_table(container_mounts, own_mounts=own_mounts)
        mounts = share_edits.container_mounts(granted, adjustment(settings), settings=settings)
        surplus = [mount for mount in share_edits.surplus_mounts(granted, settings=settings) if mount not in mounts]
        expected = self._expected(mounts, own_mounts)
        if surplus:
            expected += start_check.present_mounts(container_mounts, self._expected(surplus, own_mounts))
        private = start_check.private_contents(own_mounts, self._node.private_paths())
        start_check.check_mount_table(container_mounts, expected, private=private, who=str(who))
        if any(claim.record.is_hotplug for claim in granted):
            nodes = [str(self._node.device_path(gpu)) for gpu in gates.gated_gpus(granted, self._node.inventory())]
            gates.check_no_host_nodes(who, container_mounts, start_check.contents_of(own_mounts, nodes).values())
            gates.check_unprivileged(
                who, capabilities=self._procfs.capabilities(pid), can_become_root=self._procfs.can_become_root(pid)
            )
        return settings

    def check_capabilities(self, pid: int, *, who: Binding) -> None:
        """Checks that the process cannot change its mounts. NRI does not report capabilities, so they are read from /proc.

        Raises:
            PreconditionFailed: it can, and privileged containers are not allowed. The message says what to change.
        """
        container_rules.check_capabilities(who, self._procfs.capabilities(pid), self._node.settings)

    def write_started(self, uid: ClaimUid, name: PartitionName, started: Binding, pid: int) -> None:
        """Has the driver limit a container that is starting, and writes its binding and its first PID list.

        Raises:
            VgpuError: the limit is not in force, or the disk failed. The container must not run.
        """
        known = self._ledger.find(started.runtime_id)  # None for a container that registers without NRI
        self.driver_limits.limit_at_start(
            HeldPartition(uid=uid, name=name, binding=started, further=known.further if known else ())
        )
        first = self.pids_of((pid, *self.processes_of(started))[: pid_list.max_processes(has_own_pids=True)])
        # The PIDs are written first, because readers expect a non-empty list once the binding is marked as started.
        self._files.write_pids(uid, name, pids.encode_pids(first))
        if started != self._ledger.bindings(uid).get(name):
            self.write(uid, name, started)

    def _expected(self, mounts: Sequence[Mount], own_mounts: Sequence[MountEntry]) -> tuple[start_check.ExpectedMount, ...]:
        sources = self._node.agent_paths(mount.source for mount in mounts)
        return start_check.expected_mounts(dict(zip(mounts, sources, strict=True)), own_mounts=own_mounts)

    @contextmanager
    def _undone_on_failure(self, name: PartitionName, plan: CreateBinding) -> Iterator[None]:
        try:
            yield
        except StorageFailed:
            for uid, reference in plan.references.items():
                if self._ledger.bindings(uid).get(name) == reference:
                    with suppress(StorageFailed):  # a reference that stays has a dead holder, and is evicted later
                        self.release(uid, name)
            raise
