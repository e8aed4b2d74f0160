"""Threads for blocking work, such as writing files. Work that has started always runs to completion."""

import asyncio
import contextvars
import threading
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from enum import StrEnum
from functools import partial

import structlog

_log = structlog.get_logger()

# Measured in dra-plugin. More threads slow the event loop down, since all share one interpreter lock: with eight, GetInfo takes
# twice as long while many claims are prepared. With fewer, work waits longer for a slow disk: at 10 ms a write, 32 Prepares take
# 0.6 s on four threads and 0.9 s on three.
THREADS = 4


class Lane(StrEnum):
    """What waits for a job. Each lane has its own threads, so that work which is retried never delays work which is not."""

    HOOK = "hook"  # an NRI hook: the runtime starts no other container meanwhile, and a late start fails for good
    REGISTRATION = "registration"  # a CUDA process, which exits at its deadline
    RETRIED = "worker"  # kubelet or a poll, which tries again


@dataclass(frozen=True, slots=True, eq=False)
class _Job:
    lane: Lane
    queues: frozenset[str]
    may_start: asyncio.Event = field(default_factory=asyncio.Event)


class Workers:
    """A thread pool that runs at most four blocking jobs of each lane at a time, off the event loop."""

    def __init__(self) -> None:
        self._executors = {lane: ThreadPoolExecutor(THREADS, thread_name_prefix=lane) for lane in Lane}
        self._idle_threads = dict.fromkeys(Lane, THREADS)
        self._busy_queues: set[str] = set()
        self._waiting: list[_Job] = []  # hooks first, otherwise in the order of arrival

    async def run[T](self, work: Callable[[], T], *, queues: Iterable[str] = (), lane: Lane = Lane.RETRIED) -> T:
        """Runs `work` on a thread and returns its result. It must be idempotent: it keeps running if the caller is cancelled.

        `queues` are names, such as the UID of a claim. Jobs that share a name run one at a time, whatever their lanes. A job
        takes its thread and its queues in one step, so one that waits for a thread of its lane blocks no hook.
        """
        job, running = _Job(lane, frozenset(queues)), None
        position = sum(other.lane is Lane.HOOK for other in self._waiting) if lane is Lane.HOOK else len(self._waiting)
        self._waiting.insert(position, job)
        if self._is_free(job):  # a call with thousands of claims must not scan the list once for each
            self._start_jobs()
        try:
            await job.may_start.wait()
            running = self._executors[lane].submit(contextvars.copy_context().run, work)
            return await asyncio.wrap_future(running)
        finally:
            if running is None or running.done():
                self._end(job)
            else:  # the caller is cancelled, and the work still has its thread
                running.add_done_callback(partial(_call_soon, asyncio.get_running_loop(), partial(self._end, job)))

    def _is_free(self, job: _Job) -> bool:
        return self._idle_threads[job.lane] > 0 and job.queues.isdisjoint(self._busy_queues)

    def _start_jobs(self) -> None:
        reserved: set[str] = set()
        for job in list(self._waiting):
            if self._is_free(job) and job.queues.isdisjoint(reserved):
                self._waiting.remove(job)
                self._idle_threads[job.lane] -= 1
                self._busy_queues |= job.queues
                job.may_start.set()
            elif job.lane is not Lane.RETRIED:
                reserved |= job.queues  # else later jobs could take its queues in turns, until its deadline

    def _end(self, job: _Job) -> None:
        if job.may_start.is_set():
            self._idle_threads[job.lane] += 1
            self._busy_queues -= job.queues
        else:
            self._waiting.remove(job)
            if job.lane is Lane.RETRIED:
                return  # it had reserved nothing
        self._start_jobs()


class BackgroundJob:
    """A background job whose result is not awaited. It has its own thread, so it occupies none of the `Workers`."""

    def __init__(self, name: str, work: Callable[[], object]) -> None:
        self._name = name
        self._work = work
        self._executor = ThreadPoolExecutor(1, thread_name_prefix=name)
        self._guard = threading.Lock()
        self._is_scheduled = False

    def ask(self) -> None:
        """Schedules a run. Calls before that run starts are coalesced; a call during a run schedules one more."""
        with self._guard:
            if self._is_scheduled:
                return
            self._is_scheduled = True
        self._executor.submit(self._run)

    def _run(self) -> None:
        with self._guard:
            self._is_scheduled = False
        try:
            self._work()
        except Exception:  # noqa: BLE001 - the root of a thread: the error would otherwise be lost
            _log.exception("background task failed", errand=self._name)


def _call_soon[T](loop: asyncio.AbstractEventLoop, act: Callable[[], object], _: Future[T]) -> None:
    with suppress(RuntimeError):  # the loop was closed while the job ran, so no caller is waiting
        loop.call_soon_threadsafe(act)
