"""Tracks the GPU memory of processes outside pods, which is not published for shares. The watch for foreign state polls for it.

It is not stored: each process measures it before its first ResourceSlices. A process of a pod does not count, even without a
share, because a tenant could then take capacity from all others. Our MPS daemons run in a pod too.
"""

import time
from collections import Counter
from collections.abc import Callable, Container
from functools import partial

import structlog

from vgpu_daemon.kernel.procfs import Procfs
from vgpu_daemon.workers import Workers
from vgpu_dra.partitions.node import NodeFacts
from vgpu_dra.slices.policy.host_memory import HeldBack, HostUsage, capacity_bytes
from vgpu_dra.tree.ledger import Ledger
from vgpu_gpus.inventory import Gpu
from vgpu_gpus.process_view import ProcessView
from vgpu_gpus.use import GpuMemory
from vgpu_state.errors import NotReady
from vgpu_state.ids import GpuUuid

_log = structlog.get_logger()


class HostMemory:
    """The memory that each GPU holds back. `on_change` is called after a capacity has changed.

    `read_memory` takes a GPU's UUID, may block for seconds, and raises NotReady. Only `count_bytes` may run on a thread.
    """

    def __init__(
        self,
        node: NodeFacts,
        ledger: Ledger,
        procfs: Procfs,
        *,
        read_memory: Callable[[str], GpuMemory],
        on_change: Callable[[], None],
    ) -> None:
        self._node = node
        self._ledger = ledger
        self._procfs = procfs
        self._read_memory = read_memory
        self._on_change = on_change
        self._workers = Workers()  # its own, so that a slow NVML delays no Prepare
        self._usage: dict[GpuUuid, HostUsage] = {}
        self._capacities: dict[GpuUuid, int] = {}

    def held_bytes(self, gpu: GpuUuid) -> int:
        return self._usage[gpu].held_bytes if gpu in self._usage else 0

    def changing_gpus(self) -> set[GpuUuid]:
        """Returns the GPUs whose next polls may change the amount."""
        return {uuid for uuid, usage in list(self._usage.items()) if usage.is_changing}

    def held_back(self) -> dict[Gpu, HeldBack]:
        """Returns the GPUs that hold memory back."""
        if not any(usage.held_bytes for usage in self._usage.values()):
            return {}
        allocated_bytes: Counter[GpuUuid] = Counter()
        for share in (share for record in list(self._ledger.records.values()) for share in record.vgpus if share.occupies):
            allocated_bytes[share.gpu_uuid] += share.consumed.memory_bytes
        return {
            gpu: HeldBack(held_bytes=held_bytes, allocated_bytes=allocated_bytes[gpu.uuid])
            for gpu in self._node.inventory().gpus
            if (held_bytes := self.held_bytes(gpu.uuid))
        }

    def count_bytes(self, memory: GpuMemory, *, in_pods: Container[int] = ()) -> int:
        """Returns the memory of the running processes that are in no pod. Blocks. `in_pods` are PIDs that need no lookup."""
        if self._node.inventory().process_view is ProcessView.HIDDEN_PIDS:  # the numbers are those of other processes here
            return 0
        return sum(
            used_bytes or 0
            for pid, used_bytes in memory.bytes_by_pid.items()
            if pid not in in_pods and self._procfs.locate(pid) is None and not self._procfs.has_exited(pid)
        )

    async def measure_new_gpus(self) -> None:
        """Measures each GPU once. Raises NotReady while the GPUs are not known."""
        inventory = self._node.inventory()
        for gpu in inventory.gpus:
            if gpu.uuid not in self._usage and gpu.uuid not in inventory.lost and not gpu.is_mig:
                self._usage[gpu.uuid] = HostUsage(await self._workers.run(partial(self._measure, gpu)))
        self._capacities = self._plan_capacities()

    def note_usage(self, gpu: GpuUuid, used_bytes: int) -> None:
        """Records one poll. Call `update` after the last."""
        self._usage.setdefault(gpu, HostUsage()).note(used_bytes, now_s=time.monotonic())

    def update(self) -> None:
        """Calls `on_change` if a poll or a change of the claims has changed a capacity."""
        if (capacities := self._plan_capacities()) != self._capacities:
            self._capacities = capacities
            self._on_change()

    def _plan_capacities(self) -> dict[GpuUuid, int]:
        capacities = {}
        for gpu, held in self.held_back().items():
            capacities[gpu.uuid] = left_bytes = capacity_bytes(gpu, self._node.settings.ratios, held)
            if left_bytes != self._capacities.get(gpu.uuid):
                reason = f"{held.held_bytes >> 20} MiB are for processes outside pods; shares have {left_bytes >> 20} MiB"
                _log.info("GPU memory held back", device=gpu.uuid, reason=reason)
        return capacities

    def _measure(self, gpu: Gpu) -> int:
        try:
            return self.count_bytes(self._read_memory(gpu.uuid))
        except NotReady:  # the health check reports that, and later polls measure again
            return 0
