"""Reads /proc and cgroups in threads of its own, so that the event loop never blocks and no container delays the others."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from vgpu_daemon.kernel.procfs import Procfs
from vgpu_registry import policy
from vgpu_registry.held_calls import MAX_CONCURRENT_READS, MAX_WAITING, QueueFull
from vgpu_registry.policy import Caller, Denied, NotYet, Parent, ProcessSnapshot
from vgpu_state.claims import Binding

_WORKERS = 4  # reading one process takes some 0.1 ms; more threads would only wait for the interpreter lock


@dataclass(slots=True)
class _PidLimiter:
    """Limits the calls of one PID: it counts them, and lets eight at a time use the threads, in order."""

    semaphore: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(MAX_CONCURRENT_READS))
    calls: int = 0


class Processes:
    """Runs `Procfs` reads for the event loop."""

    def __init__(self, procfs: Procfs) -> None:
        self._procfs = procfs
        self._executor = ThreadPoolExecutor(max_workers=_WORKERS, thread_name_prefix="procfs")
        self._limiters: dict[int, _PidLimiter] = {}

    def close(self) -> None:
        self._executor.shutdown(wait=False, cancel_futures=True)

    async def identify_caller(self, pid: int) -> Caller | NotYet | Denied:
        """Finds the container of process `pid`. At most eight reads per PID run at once, so that it cannot delay other processes.

        Raises:
            QueueFull: 1024 calls of that PID wait already.
        """
        async with self._limited(pid):
            return policy.validate_caller(await self._in_thread(lambda: self._snapshot(pid)))

    async def identify_program(self, client: Caller) -> Caller:
        """Returns device-client with the program that has started it. Raises as `identify_caller`."""

        def read() -> Caller:
            if (parent := self._procfs.parent_of(client.pid)) is None:
                return client
            pid, name = parent
            return policy.with_program(client, Parent(pid=pid, name=name), place=self._procfs.locate(pid))

        async with self._limited(client.pid):
            return await self._in_thread(read)

    async def container_pids(self, binding: Binding) -> tuple[int, ...]:
        """Ascending host PIDs of the container's cgroup and those below it. () when it is empty or gone."""
        return await self._in_thread(lambda: self._procfs.cgroup_pids(binding.cgroup, binding.runtime_id))

    async def have_exactly(self, expected: Sequence[tuple[Binding, tuple[int, ...]]]) -> list[bool]:
        """Whether `container_pids` of each binding equals the PIDs beside it, with a single thread switch."""
        read = self._procfs.cgroup_pids
        return await self._in_thread(lambda: [read(binding.cgroup, binding.runtime_id) == pids for binding, pids in expected])

    async def started_ticks(self, pids: Sequence[int]) -> tuple[int | None, ...]:
        """The start time of each process in clock ticks since boot. None for a process that has exited."""
        return await self._in_thread(lambda: tuple(self._ticks(pid) for pid in pids))

    @asynccontextmanager
    async def _limited(self, pid: int) -> AsyncIterator[None]:
        limiter = self._limiters.setdefault(pid, _PidLimiter())
        if limiter.calls >= MAX_WAITING:
            raise QueueFull(f"process {pid} has {limiter.calls} calls waiting, which is the limit")
        limiter.calls += 1
        try:
            async with limiter.semaphore:
                yield
        finally:
            limiter.calls -= 1
            if not limiter.calls:
                del self._limiters[pid]

    async def _in_thread[T](self, read: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._executor, read)

    def _snapshot(self, pid: int) -> ProcessSnapshot:
        if pid == 0:
            return ProcessSnapshot(pid=0, ticks_before=None, place=None, ticks_after=None)
        before = self._ticks(pid)
        place = self._procfs.locate(pid)
        return ProcessSnapshot(pid=pid, ticks_before=before, place=place, ticks_after=self._ticks(pid))

    def _ticks(self, pid: int) -> int | None:
        identity = self._procfs.identify(pid)
        return None if identity is None else identity.started_ticks
