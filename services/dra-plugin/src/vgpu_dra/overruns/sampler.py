"""Reads a GPU's memory usage from NVML, and the container of each of its processes from /proc.

Processes are attributed by cgroup. That needs no help from the enforcement library, and a partition's PID list also has
namespace-local PIDs, which can collide with host PIDs.

NVML lists a process that has exited until its last descriptor closes, as when its forked worker lives on. Such a PID keeps its
container. Source: NVIDIA's open kernel modules 595, gpuGetProcWithObject.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace

from vgpu_daemon.kernel.cgroup import ContainerCgroup
from vgpu_daemon.kernel.procfs import Procfs
from vgpu_dra.overruns.policy.shares import NodeClaims, NodeLimits, Sample, shared_gpus
from vgpu_dra.partitions.node import NodeFacts
from vgpu_dra.tree.ledger import Ledger
from vgpu_gpus.inventory import Gpu
from vgpu_gpus.use import GpuMemory
from vgpu_state.claims import ClaimRecord
from vgpu_state.errors import NotReady
from vgpu_state.ids import GpuUuid


class Sampler:
    """Samples one GPU at a time. `read_memory` takes a GPU's UUID, may block for seconds, and raises NotReady.

    `registered_in` returns the container of a PID that has exited before any sample of this process, if that is known.
    """

    def __init__(
        self,
        read_memory: Callable[[str], GpuMemory],
        procfs: Procfs,
        registered_in: Callable[[int], ContainerCgroup | None],
    ) -> None:
        self._read_memory = read_memory
        self._procfs = procfs
        self._registered_in = registered_in
        self._last: dict[GpuUuid, Mapping[int, ContainerCgroup]] = {}

    def sample(self, gpu: Gpu, *, trusted: Sample | None = None) -> Sample:
        """Returns the GPU's usage now.

        A PID can be reused at any time, so a process counts only if it is in the same container before and after NVML's answer.
        The last sample serves as "before". NVML is queried twice only if that lacks a process. A container's process that is
        new even then is omitted until the next sample, because it would count as memory outside the shares.
        A process that has the same memory as in `trusted` is not located again.

        Raises:
            NotReady: NVML failed or timed out.
        """
        before = self._last.get(gpu.uuid, {})
        memory = self._read_memory(gpu.uuid)
        unchanged = {} if trusted is None else _unchanged(trusted, memory)
        after = unchanged | self._locate(memory.bytes_by_pid.keys() - unchanged.keys(), before)
        if not after.items() <= before.items():
            before, memory = after, self._read_memory(gpu.uuid)
            after = self._locate(memory.bytes_by_pid, before)
        self._last[gpu.uuid] = after
        unconfirmed = {pid for pid, place in after.items() if (pid, place) not in before.items()}
        return _without(Sample(gpu=gpu, memory=memory, containers=after), unconfirmed)

    def without_exited_containers(self, sample: Sample) -> Sample:
        """Returns the sample without the processes of containers that have exited, whose memory the driver is about to free."""
        exited = {
            pid
            for pid, place in sample.containers.items()
            if place.container_id
            and self._procfs.has_exited(pid)
            and not self._procfs.has_processes(place.path, place.container_id)
        }
        return _without(sample, exited)

    def _locate(self, pids: Iterable[int], before: Mapping[int, ContainerCgroup]) -> dict[int, ContainerCgroup]:
        return {pid: place for pid in pids if (place := self._container_of(pid, before.get(pid))) is not None}

    def _container_of(self, pid: int, last: ContainerCgroup | None) -> ContainerCgroup | None:
        place = self._procfs.locate(pid)
        if isinstance(place, ContainerCgroup) and place.container_id:
            return place
        last = last or self._registered_in(pid)
        return last if last is not None and self._procfs.has_exited(pid) else None


class LimitsCache:
    """Computes the containers' limits again only after a claim has changed. One thread at a time may use it and its results."""

    def __init__(self, ledger: Ledger, node: NodeFacts) -> None:
        self._ledger = ledger
        self._node = node
        self._limits: NodeLimits | None = None

    def current(self) -> NodeLimits:
        """Returns the limits under the ledger's claims. Call it after sampling, as `read_claims`."""
        claims = read_claims(self._ledger, self._node)
        if self._limits is None or self._limits.claims != claims:
            self._limits = NodeLimits(claims)
        return self._limits


def gpus_to_sample(node: NodeFacts, records: Iterable[ClaimRecord]) -> list[Gpu]:
    """Returns the GPUs on which these claims have a share, except lost ones. Empty until the GPUs have been read."""
    try:
        inventory = node.inventory()
    except NotReady:
        return []
    wanted = shared_gpus(records) - inventory.lost
    return [gpu for gpu in inventory.gpus if gpu.uuid in wanted]


def read_claims(ledger: Ledger, node: NodeFacts) -> NodeClaims:
    """Copies the ledger. Call it after sampling, which can take seconds: a resized container must have its new limit."""
    return NodeClaims(
        records=list(ledger.records.values()),
        bindings={(uid, name): binding for uid, name, binding in ledger.all_bindings()},
        ratios=node.settings.ratios,
        has_quarantined=bool(ledger.quarantined),
        lends_memory=node.settings.lends_memory,
    )


def _without(sample: Sample, pids: Collection[int]) -> Sample:
    """Returns the sample without these processes. Their memory stays in the GPU's usage, as that of no process."""
    bytes_by_pid = {pid: used for pid, used in sample.memory.bytes_by_pid.items() if pid not in pids}
    containers = {pid: place for pid, place in sample.containers.items() if pid not in pids}
    return replace(sample, memory=replace(sample.memory, bytes_by_pid=bytes_by_pid), containers=containers)


def _unchanged(earlier: Sample, memory: GpuMemory) -> dict[int, ContainerCgroup]:
    sizes = memory.bytes_by_pid.items()
    return {pid: place for pid, place in earlier.containers.items() if (pid, earlier.memory.bytes_by_pid[pid]) in sizes}
