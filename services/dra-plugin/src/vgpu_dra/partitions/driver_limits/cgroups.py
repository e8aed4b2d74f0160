"""Makes the dmem limits of pods and containers match their partitions' limits files. It stores nothing of its own.

A pod's cgroup exists before its containers, so its limit holds even if a container's start is never reported. A container's own
limit separates it from the others in the pod, and is the size that CUDA reports. A borrower's limit is its
maximum, because the kernel does not lower a limit below the usage.
"""

import threading
from collections import Counter
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from types import MappingProxyType

from vgpu_daemon.kernel import dmem
from vgpu_daemon.kernel.procfs import Procfs
from vgpu_dra.partitions.driver_limits.support import PAGE
from vgpu_dra.partitions.node import NodeFacts
from vgpu_dra.partitions.policy.assigner import granted_shares
from vgpu_dra.partitions.policy.maximum import usable_maxima
from vgpu_dra.tree.files import ClaimsTree
from vgpu_dra.tree.ledger import HeldPartition, Ledger
from vgpu_kube.quantity import shown_bytes
from vgpu_state.claims import Binding, ClaimRecord, Enforcement, HolderState, PodRef
from vgpu_state.errors import NotReady, PreconditionFailed, StorageFailed, VgpuError
from vgpu_state.files import vgpu_config
from vgpu_state.ids import ClaimUid, GpuUuid, PartitionName

_Sizes = Mapping[str, int]  # bytes by GPU UUID
_NONE: _Sizes = MappingProxyType({})
_CRUN_CHILD = "container"  # under systemd, crun runs the processes in this cgroup below the container's


class DriverLimits:
    """Sets the dmem limits of pods and containers, if the feature gate is enabled. The caller must hold the claim's lock.

    A method that sets limits raises VgpuError if one of them is not in force afterwards.
    """

    def __init__(self, *, ledger: Ledger, files: ClaimsTree, node: NodeFacts, procfs: Procfs) -> None:
        self._ledger = ledger
        self._files = files
        self._node = node
        self._support = node.driver_support
        self._procfs = procfs
        self._writing = threading.Lock()  # containers with different claims share their pod's limit
        self._polled_cgroups: dict[str, Path] = {}  # one limited cgroup per region, polled to detect lost limits

    @property
    def is_enabled(self) -> bool:
        return self._support.is_enabled

    def limit_eager_pod(self, record: ClaimRecord) -> None:
        """Limits the pod of an eager claim. kubelet creates its cgroup before Prepare."""
        if record.eager_pod is not None and self.is_enabled:
            with self._writing:
                self._limit_pod(record.eager_pod, more=_NONE)

    def limit(self, held: HeldPartition, *, at_least: _Sizes = _NONE) -> None:
        """Limits a container's pod, and the container if it is running. `at_least` raises the limits ahead of the limits file."""
        binding = held.binding
        if not self.is_enabled or binding.state is HolderState.STOPPED:
            return
        if not binding.is_started or self._procfs.has_processes(binding.cgroup, binding.runtime_id):
            self._limit(held, at_least)

    def limit_at_start(self, held: HeldPartition) -> None:
        """Limits a container that is starting. With a memory-only share, it or its pod must also have a memory limit."""
        if self.is_enabled:
            self._limit(held, _NONE)
        if Enforcement.DRIVER not in self._enforcements(held.claims):
            return
        cgroup = self._procfs.cgroup_directory(held.binding.cgroup, held.binding.runtime_id)
        if not self.is_enabled or cgroup is None:
            raise PreconditionFailed(f"{held.binding} has a memory-only share, which the driver cannot limit now; see {PAGE}")
        if not any(map(_has_memory_limit, (cgroup / _CRUN_CHILD, cgroup, cgroup.parent))):
            raise PreconditionFailed(
                f"{held.binding} has a memory-only share, but no memory limit, which is the only bound on its CUDA managed "
                "memory; set resources.limits.memory"
            )

    def check_resizable(self, held: HeldPartition) -> None:
        """Rejects resizing a container whose kernel limit this process cannot change, because the feature gate is disabled."""
        if not self.is_enabled and self._enforcements(held.claims) - {Enforcement.LIBRARY}:
            raise PreconditionFailed(
                f"{held.binding} cannot be resized: the driver limits it, but the feature gate DriverMemoryLimits is now "
                "disabled; add components/driver-memory-limits (Helm: components.driver-memory-limits=true), or recreate the pod"
            )

    def why_in_use(self, held: HeldPartition, gpu_uuid: GpuUuid) -> str | None:
        """Returns why the kernel does not yet enforce the running container's lowered limit, or None if it does.

        The text continues a sentence that starts with the container's name.
        """
        if not self.is_enabled and Enforcement.DRIVER not in self._enforcements(held.claims):
            return None
        sizes = self._sizes(held.uid, held.name)
        cgroup = self._procfs.cgroup_directory(held.binding.cgroup, held.binding.runtime_id)
        if cgroup is None or gpu_uuid not in self._limited(held.claims, sizes):
            return None
        gpu, size = self._node.inventory().by_uuid(gpu_uuid), sizes[gpu_uuid]
        limits = dmem.read_limits(cgroup)
        region = dmem.find_region(limits, gpu.traits.pci_bus_id if gpu else None) or ""
        # The limit is read before the usage: once the limit is in force, a usage that fits cannot grow beyond it.
        if (used := dmem.read_usage(cgroup).get(region, 0)) > size:
            return f"uses {shown_bytes(used)} on GPU {gpu_uuid}, more than its new limit of {shown_bytes(size)}; free GPU memory"
        return None if limits.get(region) == size else f"does not have its new limit on GPU {gpu_uuid} in the kernel yet"

    def restore(self, uid: ClaimUid) -> None:
        """Sets the limits of the claim's pods and containers again, where their cgroups exist. Locks the claim."""
        with self._ledger.claim(uid):
            record = self._ledger.records.get(uid)
            if record is None or record.enforcement is Enforcement.LIBRARY or not self.is_enabled:
                return
            if record.eager_pod is not None and self._procfs.pod_directory(record.eager_pod.uid) is not None:
                self.limit_eager_pod(record)
            for binding in self._ledger.bindings(uid).values():
                if (held := self._ledger.find(binding.runtime_id)) is not None:
                    self.limit(held)

    def has_lost_limits(self) -> bool:
        """Whether `restore` is due, because a GPU was reset or the driver reloaded. Reads one file per GPU."""
        # A region without a line in dmem.max has not been registered again yet. If the polled cgroup was removed, `restore` must
        # pick another.
        lost = [
            region
            for region, cgroup in list(self._polled_cgroups.items())
            if dmem.read_limits(cgroup).get(region, 0) is None or not (cgroup / "dmem.max").exists()
        ]
        for region in lost:
            del self._polled_cgroups[region]
        return bool(lost)

    def _limit(self, held: HeldPartition, at_least: _Sizes) -> None:
        with self._writing:
            current = self._sizes(held.uid, held.name)
            increase = {gpu: size - current.get(gpu, 0) for gpu, size in at_least.items() if size > current.get(gpu, 0)}
            limited = self._limited(held.claims, {**current, **increase})
            try:
                self._limit_pod(held.binding.pod, more=increase)
            finally:  # as in `_write`
                if held.binding.is_started and limited:
                    sizes = {gpu: current.get(gpu, 0) + increase.get(gpu, 0) for gpu in limited}
                    self._write(self._container_cgroups(held.binding), sizes)

    def _limit_pod(self, pod: PodRef, *, more: _Sizes) -> None:
        """Limits the pod to the sum of its partitions, on each GPU where the driver limits at least one of them."""
        total, limited = Counter(more), set[str]()
        for (uid, name), claims in self._partitions(pod).items():
            sizes = self._sizes(uid, name)
            total.update(sizes)
            limited.update(self._limited(claims, {**sizes, **more}))
        if not limited:
            return
        cgroup = self._procfs.pod_directory(pod.uid)
        if cgroup is None:
            raise NotReady(
                f"pod {pod} has no cgroup, so the driver cannot limit its GPU memory; kubelet needs cgroupsPerQOS, and the same "
                "cgroup driver as the container runtime"
            )
        for level in (*reversed(cgroup.parents), cgroup):
            if level.is_relative_to(self._support.root):
                _enable(level)
        self._write([cgroup], {gpu: total[gpu] for gpu in limited})

    def _partitions(self, pod: PodRef) -> dict[tuple[ClaimUid, PartitionName], tuple[ClaimUid, ...]]:
        """The partitions in which containers of the pod may run, each with the claims of its shares."""
        eager = (record for record in list(self._ledger.records.values()) if record.eager_pod == pod)
        eager_partitions: dict[tuple[ClaimUid, PartitionName], tuple[ClaimUid, ...]]
        eager_partitions = {
            (record.claim.uid, partition.name): (record.claim.uid,) for record in eager for partition in record.eager_partitions
        }
        live = (
            binding
            for _, _, binding in self._ledger.all_bindings()
            if binding.pod.uid == pod.uid and binding.state is not HolderState.STOPPED
        )
        return eager_partitions | {
            (held.uid, held.name): held.claims for binding in live if (held := self._ledger.find(binding.runtime_id))
        }

    def _sizes(self, uid: ClaimUid, name: PartitionName) -> dict[str, int]:
        raw = self._files.read_limits(uid, name)  # None for a partition that another call is making or removing
        slots = () if raw is None else vgpu_config.decode_limits(raw).slots.values()
        maxima = self._maxima(uid, name)
        return {slot.uuid: max(slot.real_memory_bytes, maxima.get(slot.uuid, 0)) for slot in slots}

    def _maxima(self, uid: ClaimUid, name: PartitionName) -> dict[str, int]:
        binding = self._ledger.bindings(uid).get(name)
        if binding is None or (held := self._ledger.find(binding.runtime_id)) is None:
            return {}
        return usable_maxima(granted_shares(self._ledger.records_of(held.claims), held.binding), self._node.settings)

    def _limited(self, claims: Iterable[ClaimUid], gpus: Iterable[str]) -> set[str]:
        """Returns the partition's GPUs that the driver must limit: all except those of claims that only the library enforces."""
        records = self._ledger.records_of(claims)
        ours = [record for record in records if record.enforcement is not Enforcement.LIBRARY]
        exempt = {share.gpu_uuid for record in records for share in record.vgpus} - {
            share.gpu_uuid for record in ours for share in record.vgpus
        }
        return set(gpus) - exempt if ours else set()

    def _enforcements(self, claims: Iterable[ClaimUid]) -> set[Enforcement]:
        return {record.enforcement for record in self._ledger.records_of(claims)}

    def _container_cgroups(self, binding: Binding) -> list[Path]:
        cgroup = self._procfs.cgroup_directory(binding.cgroup, binding.runtime_id)
        if cgroup is None:
            raise NotReady(f"{binding} has exited, so its GPU memory cannot be limited")
        if cgroup.parent != self._procfs.pod_directory(binding.pod.uid):
            raise PreconditionFailed(
                f"{binding} runs in {cgroup}, outside its pod's cgroup, so the driver cannot limit its GPU memory; give "
                "kubelet and the container runtime the same cgroup driver"
            )
        child = cgroup / _CRUN_CHILD
        if child.is_dir():
            with suppress(StorageFailed):  # the container itself has made the child; the limit above it applies
                _enable(cgroup)
        return [cgroup, child] if dmem.read_limits(child) else [cgroup]

    def _write(self, cgroups: list[Path], sizes: _Sizes) -> None:
        """Writes the limits. It tries every GPU before it raises, so that a GPU in reset does not leave the others unlimited."""
        failures: list[VgpuError] = []
        for uuid, size in sorted(sizes.items()):
            try:
                for cgroup in cgroups:
                    self._write_one(cgroup, GpuUuid(uuid), size)
            except VgpuError as exc:
                failures.append(exc)
        if failures:
            raise failures[0]

    def _write_one(self, cgroup: Path, uuid: GpuUuid, size: int) -> None:
        gpu = self._node.inventory().by_uuid(uuid)
        if gpu is None:
            raise NotReady(f"the memory of GPU {uuid} cannot be limited: it is no longer on this node")
        region = self._support.region_of(gpu)
        try:
            is_in_force = dmem.ensure_limit(cgroup, region, size)
        except OSError as exc:
            raise StorageFailed(action="limit GPU memory in", path=str(cgroup / "dmem.max"), error=exc) from exc
        if not is_in_force:
            raise PreconditionFailed(
                f"the kernel ignored the limit of {shown_bytes(size)} for {region} in {cgroup}/dmem.max; see {PAGE}"
            )
        self._polled_cgroups.setdefault(region, cgroup)


def _enable(cgroup: Path) -> None:
    try:
        dmem.ensure_enabled(cgroup)
    except OSError as exc:
        raise StorageFailed(action="enable dmem in", path=str(cgroup / "cgroup.subtree_control"), error=exc) from exc


def _has_memory_limit(cgroup: Path) -> bool:
    try:
        return (cgroup / "memory.max").read_text().strip().isdigit()
    except OSError:
        return False
