"""Finds the partition that a container holds, by the container's runtime id.

The index is only a hint: the binding file is read again for each lookup. If the index does not know the id, it
reads the bindings of the caller's tenant, and only then what has changed in the whole claims/ tree. One thread reads the
bindings, so that a slow disk delays registrations and nothing else. The PID lists have another: only the periodic refresh reads
them, and no registration must wait for that.
"""

import asyncio
import functools
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

from vgpu_registry.containers.bindings_tree import BindingsTree
from vgpu_registry.containers.tenants import Tenants
from vgpu_registry.policy import BoundPartition, PartitionRef
from vgpu_state.errors import NotReady, StorageFailed
from vgpu_state.files import pids as pid_list
from vgpu_state.ids import RuntimeId
from vgpu_state.layout import Layout
from vgpu_state.reader import read_file

_MAX_LIST_BYTES = 64 << 10


class Index:
    """The partitions of a node by the runtime id of their holder. Call the methods from the event loop only."""

    def __init__(self, layout: Layout) -> None:
        self._layout = layout
        # Only this thread uses `_tree`. The event loop just reads its `partition_by_id` and `holdings`.
        self._executor = ThreadPoolExecutor(max_workers=1, thread_name_prefix="claims")
        self._list_executor = ThreadPoolExecutor(max_workers=1, thread_name_prefix="pid-lists")
        self._tree = BindingsTree(layout)
        self._scan_began_ns = 0
        self.is_built = False
        self.tenants = Tenants()

    @property
    def partition_by_id(self) -> Mapping[RuntimeId, PartitionRef]:
        """Which partition each runtime id held at the last scan."""
        return self._tree.partition_by_id

    async def build(self) -> None:
        """Makes the first scan. Before it is done, `find` raises NotReady.

        Raises:
            StorageFailed: the tree cannot be listed.
        """
        await self._in_thread(self._scan)
        self.is_built = True

    def close(self) -> None:
        for executor in (self._executor, self._list_executor):
            executor.shutdown(wait=False, cancel_futures=True)

    async def find(self, runtime_id: RuntimeId, *, tenants: Iterable[str] = ()) -> BoundPartition | None:
        """The partition that `runtime_id` holds now, by the binding on disk. None when it holds none.

        The partitions of `tenants` are read first. That saves a scan, and does not change the result.

        Raises:
            NotReady: the index is being built.
            StorageFailed: the tree cannot be read.
        """
        if not self.is_built:
            raise NotReady("the index of containers is being built")
        likely = self.tenants.partitions_of(tenants)
        return await self._in_thread(functools.partial(self._find, runtime_id, likely=likely, requested_ns=time.monotonic_ns()))

    async def find_in(self, partition: PartitionRef, runtime_id: RuntimeId) -> BoundPartition | None:
        """The given partition, if `runtime_id` holds it now. None otherwise. Reads only this partition's binding."""
        return await self._in_thread(functools.partial(self._held, partition, runtime_id))

    async def holdings(self) -> tuple[BoundPartition, ...]:
        """Every partition that has a holder, with its binding as it is on disk now.

        Raises:
            StorageFailed: the tree cannot be listed.
        """
        await self._in_thread(self._scan)
        return self._tree.holdings

    async def recorded_pids(self, partition: PartitionRef) -> tuple[int, ...]:
        """The PIDs in the partition's pids.config. () when it cannot be read."""
        (pids,) = await self.recorded_pids_of_each([partition])
        return pids

    async def recorded_pids_of_each(self, partitions: Sequence[PartitionRef]) -> list[tuple[int, ...]]:
        """Returns `recorded_pids` of each partition, with a single thread switch."""
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(self._list_executor, lambda: list(map(self._recorded_pids, partitions)))

    async def _in_thread[T](self, read: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._executor, read)

    def _find(self, runtime_id: RuntimeId, *, likely: Sequence[PartitionRef], requested_ns: int) -> BoundPartition | None:
        holding = self._look_up(runtime_id) or next(
            filter(None, (self._held(partition, runtime_id) for partition in likely)), None
        )
        if holding is None and self._scan_began_ns < requested_ns:  # otherwise a scan for another call was made since
            self._scan()
            holding = self._look_up(runtime_id)
        return holding

    def _recorded_pids(self, partition: PartitionRef) -> tuple[int, ...]:
        try:
            raw = read_file(self._layout.pids(partition.claim_uid, partition.name), limit=_MAX_LIST_BYTES)
        except StorageFailed:
            return ()
        return pid_list.decode_pids(raw or b"")

    def _look_up(self, runtime_id: RuntimeId) -> BoundPartition | None:
        partition = self.partition_by_id.get(runtime_id)
        return None if partition is None else self._held(partition, runtime_id)

    def _held(self, partition: PartitionRef, runtime_id: RuntimeId) -> BoundPartition | None:
        holding = self._tree.read(partition)
        return holding if holding is not None and holding.binding.runtime_id == runtime_id else None

    def _scan(self) -> None:
        self._scan_began_ns = time.monotonic_ns()
        self._tree.scan()
