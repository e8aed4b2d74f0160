"""Validates the waiting calls of one container as a batch, which reads its binding and cgroup once and calls RecordPids once.

If the container has no binding, or its start is not recorded, the batch first requests from dra-plugin the partition of a
register UUID that one of the calls has sent.

A container has one batch at a time. Calls that arrive meanwhile wait for the next one, and so does a call whose verdict may still
change. Containers do not wait for each other.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from vgpu_daemon import backoff
from vgpu_daemon.grpc import context
from vgpu_daemon.grpc.status import PeerFailed
from vgpu_daemon.waiting import is_set_within
from vgpu_registry import policy
from vgpu_registry.containers.index import Index
from vgpu_registry.containers.processes import Processes
from vgpu_registry.held_calls import FIRST_POLL_S, LONGEST_POLL_S, MAX_CONCURRENT_READS, MAX_WAITING, QueueFull
from vgpu_registry.policy import (
    Accept,
    BindRequest,
    BoundPartition,
    Caller,
    CgroupSnapshot,
    Denied,
    NotYet,
    PartitionRef,
    ReportedIdentity,
)
from vgpu_registry.registrations_client import RegistrationsClient
from vgpu_state.errors import NotReady, PermissionRefused, PreconditionFailed, StorageFailed, Superseded, VgpuError
from vgpu_state.ids import ContainerName, RuntimeId


@dataclass(slots=True, eq=False, kw_only=True)
class Call:
    """The state of a held call, for its response at the deadline, its log line and /debug."""

    peer_pid: int
    since_s: float
    op_id: str
    tenant: str = ""
    reason: str = "not validated yet"
    attempts: int = 0
    container: ContainerName | None = None
    caller: Caller | None = None
    partition: PartitionRef | None = None
    lacks_memory: bool = False  # its PID is recorded, but a borrower still has memory of its share


@dataclass(slots=True, eq=False, kw_only=True)
class _QueuedCall:
    """A call that waits in its container's queue. `uuid_rejection` is why dra-plugin rejected its register UUID, if it has."""

    call: Call
    caller: Caller
    identity: ReportedIdentity
    answer: asyncio.Future[Accept | Denied]
    uuid_rejection: str | None = None

    @property
    def question(self) -> BindRequest | None:
        """The request to dra-plugin if the container has no binding. None without a register UUID, or once it is answered."""
        return None if self.uuid_rejection is not None or self.answer.done() else self.identity.question

    def validate(self, holding: BoundPartition | None) -> NotYet | Denied | None:
        if holding is None:
            return policy.validate_unbound(self.identity, caller=self.caller, uuid_rejection=self.uuid_rejection)
        self.call.partition = holding.partition
        self.call.container = self.call.container or holding.binding.container or None
        return policy.validate_binding(self.identity, caller=self.caller, holding=holding)

    def settle(self, verdict: Accept | NotYet | Denied) -> None:
        """Answers the call, or notes why it has to wait."""
        self.call.attempts += 1
        if isinstance(verdict, NotYet):
            self.call.reason = verdict.reason
        elif not self.answer.done():
            self.answer.set_result(verdict)

    def fail(self, error: Exception) -> None:
        self.call.attempts += 1
        if not self.answer.done():
            self.answer.set_exception(error)


@dataclass(slots=True, eq=False)
class _ContainerQueue:
    """The calls of one container, in the order of their arrival."""

    container_id: RuntimeId
    members: list[_QueuedCall] = field(default_factory=list)
    joined: asyncio.Event = field(default_factory=asyncio.Event)

    @property
    def tenants(self) -> set[str]:
        """The tenants of the calls' sockets."""
        return {member.call.tenant for member in self.members}

    def with_request(self, question: BindRequest) -> list[_QueuedCall]:
        return [member for member in self.members if member.question == question]


@dataclass(slots=True)
class _ContainerLock:
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    users: int = 0


class Batches:
    """Runs one queue of calls for each container that has any. `join` needs a running `serve`."""

    def __init__(self, *, index: Index, processes: Processes, dra: RegistrationsClient) -> None:
        self._index = index
        self._processes = processes
        self._dra = dra
        self._queues: dict[RuntimeId, _ContainerQueue] = {}
        self._locks: dict[RuntimeId, _ContainerLock] = {}
        self._tasks: asyncio.TaskGroup | None = None

    async def serve(self) -> None:
        """Runs the queues until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            self._tasks = tasks
            await asyncio.Event().wait()

    async def join(self, call: Call, *, caller: Caller, identity: ReportedIdentity) -> Accept | Denied:
        """Queues a call and waits without a time limit for its verdict. With Accept, the PID list has its program.

        Raises:
            QueueFull: 1024 calls of this container wait already.
            NotReady: the process is starting.
            PreconditionFailed: another live container has the partition of the call's register UUID.
            VgpuError: dra-plugin cannot record the list or bind the partition.
        """
        if self._tasks is None:
            raise NotReady("registry is starting")
        queue = self._queues.get(caller.container_id)
        if queue is not None and len(queue.members) >= MAX_WAITING:
            raise QueueFull(f"container {caller.container_id} has {MAX_WAITING} calls waiting, which is the limit")
        answer: asyncio.Future[Accept | Denied] = asyncio.get_running_loop().create_future()
        member = _QueuedCall(call=call, caller=caller, identity=identity, answer=answer)
        if queue is None:
            queue = self._queues[caller.container_id] = _ContainerQueue(caller.container_id)
            self._tasks.create_task(self._run(queue), name=f"lane {caller.container_id[:12]}")
        queue.members.append(member)
        queue.joined.set()
        try:
            return await answer
        finally:
            # A disconnected caller is removed here. An answered one was removed by its batch.
            if member in queue.members:
                queue.members.remove(member)

    @asynccontextmanager
    async def exclusive(self, container_id: RuntimeId) -> AsyncIterator[None]:
        """Lets one task at a time read and record a container's PIDs, so that an old list never replaces a newer one."""
        container_lock = self._locks.setdefault(container_id, _ContainerLock())
        container_lock.users += 1
        try:
            async with container_lock.lock:
                yield
        finally:
            container_lock.users -= 1
            if not container_lock.users:
                del self._locks[container_id]

    async def _run(self, queue: _ContainerQueue) -> None:
        delays = backoff.delays_s(first_s=FIRST_POLL_S, longest_s=LONGEST_POLL_S)
        while queue.members:
            queue.joined.clear()
            await self._batch(queue)
            queue.members = [member for member in queue.members if not member.answer.done()]
            if not queue.members:
                break
            if await is_set_within(queue.joined, next(delays)):
                delays = backoff.delays_s(first_s=FIRST_POLL_S, longest_s=LONGEST_POLL_S)
        del self._queues[queue.container_id]

    async def _batch(self, queue: _ContainerQueue) -> None:
        try:
            await self._validate(queue)
        except (NotReady, StorageFailed, Superseded) as exc:
            for member in queue.members:
                member.settle(NotYet(reason=str(exc)))
        except Exception as exc:  # noqa: BLE001 - the task must continue for later calls; each waiting call reports the error
            for member in queue.members:
                member.fail(exc)

    async def _validate(self, queue: _ContainerQueue) -> None:
        holding = await self._index.find(queue.container_id, tenants=queue.tenants)
        if holding is None or holding.awaits_start:
            holding = await self._bind(queue) or holding
        async with self.exclusive(queue.container_id):
            waiting = []
            for member in tuple(queue.members):  # the calls that have arrived before the cgroup is read
                if (rejection := member.validate(holding)) is not None:
                    member.settle(rejection)
                elif not member.answer.done():
                    waiting.append(member)
            if waiting and holding is not None:
                await self._register(waiting, holding=holding)

    async def _bind(self, queue: _ContainerQueue) -> BoundPartition | None:
        """Requests the partition of a register UUID from dra-plugin. Returns None if it is denied, or no call has a UUID.

        It uses the first call that has a UUID. A denial applies to all calls with the same UUID and container name.

        Raises:
            NotReady: dra-plugin is unavailable, or cannot decide now.
            Superseded: the container was released.
        """
        requester, question = next(
            ((member, member.question) for member in queue.members if member.question is not None), (None, None)
        )
        if requester is None or question is None:
            return None
        context.op_id.set(requester.call.op_id)
        try:
            partition = await self._dra.bind_partition(question, caller=requester.caller)
        except NotReady, Superseded:
            raise
        except PermissionRefused as exc:
            await self._reject_uuid(queue, requester=requester, question=question, why=str(exc))
        except VgpuError as exc:
            for member in queue.with_request(question):
                member.fail(_bind_error(exc, queue.container_id))
        else:
            return await self._index.find_in(partition, queue.container_id)
        return None

    async def _reject_uuid(self, queue: _ContainerQueue, *, requester: _QueuedCall, question: BindRequest, why: str) -> None:
        (now_ticks,) = await self._processes.started_ticks([requester.caller.pid])
        if (gone := policy.validate_process(requester.caller, now_ticks=now_ticks)) is not None:
            requester.settle(gone)  # dra-plugin validated a process that reused the PID, so the other calls are not rejected
            return
        for member in queue.with_request(question):
            member.uuid_rejection = why

    async def _register(self, members: Sequence[_QueuedCall], *, holding: BoundPartition) -> None:
        pids = await self._processes.container_pids(holding.binding)
        accepted: list[tuple[_QueuedCall, Accept]] = []
        for first in range(0, len(members), MAX_CONCURRENT_READS):
            group = members[first : first + MAX_CONCURRENT_READS]
            ticks = await self._processes.started_ticks([member.caller.pid for member in group])
            for member, now_ticks in zip(group, ticks, strict=True):
                seen = CgroupSnapshot(pids=pids, caller_ticks=now_ticks)
                verdict = policy.validate_registration(member.identity, caller=member.caller, holding=holding, seen=seen)
                # A reader of NVML needs no memory, and the PID list need not name it.
                if isinstance(verdict, Accept) and not member.caller.only_reads_nvml:
                    accepted.append((member, verdict))
                else:
                    member.settle(verdict)
        if accepted:
            await self._record(accepted, runtime_id=holding.binding.runtime_id)

    async def _record(self, accepted: Sequence[tuple[_QueuedCall, Accept]], *, runtime_id: RuntimeId) -> None:
        first, accept = accepted[0]  # all have the same partition
        context.op_id.set(first.call.op_id)
        programs = [member.caller.program_pid for member, _ in accepted]
        rejection: NotYet | Denied | None = None
        try:
            lacks_memory = await self._dra.register_pids(accept.partition, runtime_id=runtime_id, registering=programs)
            for member, _ in accepted:
                member.call.lacks_memory = lacks_memory
        except (NotReady, Superseded) as exc:
            rejection = NotYet(reason=str(exc))
        except PermissionRefused as exc:
            rejection = Denied(reason=f"dra-plugin rejected the PID list: {exc}")
        except VgpuError as exc:
            for member, _ in accepted:
                member.fail(PeerFailed(f"dra-plugin cannot record the PID list of {accept.partition}: {exc}"))
        for member, verdict in accepted:
            member.settle(rejection or verdict)


def _bind_error(error: VgpuError, container_id: RuntimeId) -> VgpuError:
    """Returns the error for a failed BindPartition. Keeps dra-plugin's message if another container has the partition."""
    if isinstance(error, PreconditionFailed):
        return PreconditionFailed(str(error))
    return PeerFailed(f"dra-plugin cannot bind a partition to container {container_id}: {error}")
