"""Decides when the loans of the node's GPUs are updated, and stops the borrowers whose memory a share needs."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from vgpu_daemon.waiting import is_set_within
from vgpu_daemon.workers import Workers
from vgpu_dra.borrowing.loans import GpuLoans
from vgpu_dra.borrowing.peak_file import PeakFile
from vgpu_dra.borrowing.policy import accounts, rule
from vgpu_dra.borrowing.policy.accounts import Account
from vgpu_dra.borrowing.policy.peaks import ReservationPeaks
from vgpu_dra.borrowing.reporter import LoanReporter
from vgpu_dra.overruns.policy.shares import GpuUsage, ShareUsage
from vgpu_dra.overruns.sampler import gpus_to_sample
from vgpu_dra.partitions.node import Node
from vgpu_dra.tree.ledger import Ledger
from vgpu_gpus.inventory import Gpu
from vgpu_state.claims import Binding, ClaimRecord
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import ClaimUid, GpuUuid, RuntimeId
from vgpu_state.objects.borrowing import StopCause

SLOW_POLL_S = 60.0  # only for what expires: the poll for overruns reports each change of usage
FAST_POLL_S = 1.0  # narrows the time in which two borrowers can take the same memory
ACTIVE_S = 10.0  # how long polls are fast after a start, a registration or a change of usage
REGISTRATION_S = 2.0  # half of registry's deadline for the call
FREEING_S = 30.0  # the driver frees the memory of a process some time after its exit
_RECLAIM_S = 3.0  # a stop this soon after a new share lacked memory is for that share


class Lender:
    """Lends the memory of this node. Call it on the event loop. Without the component, it only reports that it cannot.

    `make_loans` is called once for each GPU. `kill` blocks, and returns whether the container was running.
    """

    def __init__(  # noqa: PLR0913 - all are keyword-only
        self,
        *,
        ledger: Ledger,
        node: Node,
        manager_dir: Path,
        make_loans: Callable[[], GpuLoans],
        kill: Callable[[Binding], bool],
        reporter: LoanReporter,
        clock: Callable[[], float],
    ) -> None:
        self._ledger = ledger
        self._node = node
        self._peak_file = PeakFile(manager_dir)
        self._make_loans = make_loans
        self._kill = kill
        self._reporter = reporter
        self._clock = clock
        self._workers = Workers()  # its own, so that a slow NVML delays no claim of another GPU
        self._loans: dict[GpuUuid, GpuLoans] = {}
        self._peaks = ReservationPeaks({})
        self._admitted: set[ClaimUid] = set()
        self._reclaimed_s: dict[GpuUuid, float] = {}
        self._stopped: set[RuntimeId] = set()
        self._stopped_s: dict[GpuUuid, float] = {}
        self._polled: list[GpuUsage | int] = []
        self._active_s = -math.inf
        self._is_due = asyncio.Event()

    @property
    def is_enabled(self) -> bool:
        return self._node.rules.lends_memory

    async def recover(self) -> None:
        """Takes over the claims and reservations of the previous process. Call it before serving."""
        if self.is_enabled:
            self._admitted = {uid for uid, record in self._ledger.records.items() if not record.is_stale}
            self._peaks = ReservationPeaks(await self._workers.run(self._peak_file.read))

    async def serve(self) -> None:
        """Updates the loans until cancelled."""
        while True:
            self._is_due.clear()
            await is_set_within(self._is_due, self._pause_s(await self.poll()))

    async def poll(self) -> list[Account]:
        """Updates the loans of all GPUs once, and stops the borrowers that must return theirs."""
        if self.is_enabled:
            await self._note_reservations()
        gpus = self.gpus_with_maximum(list(self._ledger.records.values()))
        polled = await asyncio.gather(*map(self._poll_gpu, gpus))
        self._stopped = {runtime_id for runtime_id in self._stopped if self._ledger.find(runtime_id) is not None}
        self._reporter.report_limited(polled)
        return polled

    def notice_usage(self, usages: Sequence[GpuUsage]) -> None:
        """Takes the result of the poll for overruns, so that an idle borrower causes few queries of its own."""
        polled = [
            usage if any(share.maximum.usable_bytes for share in usage.shares) else usage.unallocated_bytes for usage in usages
        ]
        if polled != self._polled:
            self._polled = polled
            self._notice_activity()

    def notice_start(self, runtime_id: RuntimeId) -> None:
        """Gives a container that has just started its loan, without waiting for it."""
        if self._gpus_of_borrower(runtime_id):
            self._notice_activity()

    async def update_for(self, runtime_id: RuntimeId) -> None:
        """Updates the limits of a borrower whose new process is about to read them. It does not wait for a slow NVML."""
        if self.is_enabled and (gpus := self._gpus_of_borrower(runtime_id)):
            with suppress(TimeoutError):
                async with asyncio.timeout(REGISTRATION_S):
                    await asyncio.gather(*map(self.update, gpus))
            self._notice_activity()

    async def update(self, gpu: Gpu, *, arriving: Collection[ClaimUid] = ()) -> Account:
        """Updates the limits on one GPU. In the result, the shares of the `arriving` claims count as reserved."""
        if gpu.uuid not in self._loans:
            self._loans[gpu.uuid] = self._make_loans()
        peak_bytes = self._peaks.by_gpu().get(gpu.uuid, 0)
        update = partial(self._loans[gpu.uuid].update, gpu, admitted={*self._admitted, *arriving}, peak_bytes=peak_bytes)
        return await self._workers.run(update, queues=(gpu.uuid,))

    def admit(self, record: ClaimRecord, *, reclaims: Collection[GpuUuid]) -> None:
        """Lets the claim's shares stop borrowers from now on. `reclaims` are the GPUs on which their memory is lent."""
        self._admitted.add(record.claim.uid)
        self._reclaimed_s |= dict.fromkeys(reclaims, self._clock())
        self._is_due.set()

    def is_freeing(self, gpu_uuid: GpuUuid) -> bool:
        """Returns whether the driver may still hold the memory of a stopped borrower."""
        return self._clock() - self._stopped_s.get(gpu_uuid, -math.inf) < FREEING_S

    def gpus_with_maximum(self, records: Iterable[ClaimRecord]) -> list[Gpu]:
        """Returns the GPUs on which one of these claims has a maximum."""
        return gpus_to_sample(self._node, (record for record in records if record.max_memory_bytes))

    def _gpus_of_borrower(self, runtime_id: RuntimeId) -> list[Gpu]:
        held = self._ledger.find(runtime_id)
        return [] if held is None else self.gpus_with_maximum(self._ledger.records_of(held.claims))

    def _notice_activity(self) -> None:
        self._active_s = self._clock()
        self._is_due.set()

    def _pause_s(self, polled: Sequence[Account]) -> float | None:
        can_race = any(len(account.state.borrowers) > 1 for account in polled)
        if can_race and self._clock() - self._active_s < ACTIVE_S:
            return FAST_POLL_S
        return SLOW_POLL_S if polled or self._peaks.is_holding else None

    async def _note_reservations(self) -> None:
        self._admitted.intersection_update(list(self._ledger.records))
        records = list(self._ledger.records.values())
        stale = [record for record in records if record.is_stale]
        in_force = accounts.records_in_force(records, self._admitted)
        self._peaks.note(accounts.reserved_bytes([*stale, *in_force]), now_s=self._clock())
        await self._workers.run(partial(self._peak_file.write, self._peaks.by_gpu()))

    async def _poll_gpu(self, gpu: Gpu) -> Account:
        account = await self.update(gpu)
        if rule.plan_stops(account.state.without(self._stopped)):
            # A process that exits during a sample counts as one without a share, so a second sample must agree.
            account = await self.update(gpu)
            for borrower in rule.plan_stops(account.state.without(self._stopped)):
                await self._stop(account.share_of(borrower.runtime_id), gpu.uuid)
        return account

    async def _stop(self, share: ShareUsage, gpu_uuid: GpuUuid) -> None:
        binding = share.binding
        if binding is None or binding.runtime_id in self._stopped:  # another of its GPUs needed memory too
            return
        is_reclaimed = self._clock() - self._reclaimed_s.get(gpu_uuid, -math.inf) < _RECLAIM_S
        self._stopped.add(binding.runtime_id)
        self._stopped_s[gpu_uuid] = self._clock()
        try:
            was_running = await self._workers.run(partial(self._kill, binding))
        except PreconditionFailed as exc:
            self._stopped.discard(binding.runtime_id)
            self._reporter.report_failed_stop(share, gpu_uuid, exc)
            return
        if was_running:
            self._reporter.report_stop(share, gpu_uuid, StopCause.NEW_SHARE if is_reclaimed else StopCause.CONTENTION)
