"""Keeps dra-plugin informed of the session with the runtime.

When the session starts, dra-plugin receives the list of live containers, and then a renewal every two seconds. After a restart,
it receives the current list again. This module also sends the releases and unclaimed GPUs that dra-plugin has missed.
"""

import asyncio
from dataclasses import dataclass

import structlog

from vgpu_daemon import backoff, memory
from vgpu_daemon.faults import Fault
from vgpu_daemon.grpc import context
from vgpu_daemon.grpc.status import PeerFailed
from vgpu_nri.containers import SynchronizeReport
from vgpu_nri.ledger.ledger import Ledger
from vgpu_nri.partitions_client import PartitionsClient
from vgpu_nri.protocol.session import Session
from vgpu_nri.telemetry import Telemetry
from vgpu_state.errors import NotReady, VgpuError
from vgpu_state.objects.unrequested import Verdict

_log = structlog.get_logger()
_RELEASE_S = 1.0
_REPORT_S = 1.5
_REPORTS_PER_RENEWAL = 10  # more would delay the next renewal, and use up kubelet's rate limit


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaseTiming:
    """Seconds between two renewals, and the first and the longest pause between attempts to synchronize."""

    renew_s: float = 2.0
    first_retry_s: float = 0.2
    longest_retry_s: float = 0.8  # dra-plugin prepares no claim until an attempt succeeds
    repeat_s: float = 300.0  # for a container that keeps its GPUs: `doctor` and `why` need its Event, which would expire


class Lease:
    """Sends the live containers, the renewals and the retried releases."""

    def __init__(self, partitions: PartitionsClient, *, ledger: Ledger, telemetry: Telemetry, pace: LeaseTiming) -> None:
        self._partitions = partitions
        self._ledger = ledger
        self._telemetry = telemetry
        self._pace = pace
        self._fault = Fault()

    async def serve(self, session: Session) -> None:
        """Keeps a synchronized session known to dra-plugin until cancelled."""
        while True:
            await self._synchronize(session)
            while await self._renew(session):
                await self._redeliver()
                # Without delay when dra-plugin is replaced: the next one prepares no claim until it has the list of containers.
                if self._fault.reason:
                    await asyncio.sleep(self._pace.first_retry_s)
                else:
                    await self._report_unclaimed()
                    await self._partitions.until_gone(within_s=self._pace.renew_s)

    async def _synchronize(self, session: Session) -> None:
        for pause_s in backoff.delays_s(first_s=self._pace.first_retry_s, longest_s=self._pace.longest_retry_s):
            context.op_id.set(context.new_op_id())
            containers = [tracked.container for tracked in self._ledger.live.values()]
            try:
                report = await self._partitions.synchronize(containers, session_id=session.id)
            except VgpuError as exc:
                self._note_fault("synchronize failed", exc)
                await asyncio.sleep(pause_s)
                continue
            self._fault.end()
            self._log_report(report, reported=len(containers))
            memory.trim_heap()  # the lists of the runtime and of this process took megabytes
            return

    async def _renew(self, session: Session) -> bool:
        """Renews the session. Returns False only if dra-plugin responds that it needs the list of containers again."""
        context.op_id.set(context.new_op_id())
        try:
            is_known = await self._partitions.renew(session)
        except VgpuError as exc:
            self._note_fault("renewal failed", exc)
            return True
        self._fault.end()
        return is_known

    async def _redeliver(self) -> None:
        for runtime_id, stage in self._ledger.releases_to_retry():
            try:
                start_error = self._ledger.start_error(runtime_id)
                await self._partitions.release(runtime_id, stage, deadline_s=_RELEASE_S, start_error=start_error)
            except NotReady:
                break  # dra-plugin is unavailable, so the others would fail too
            except PeerFailed:
                continue  # dra-plugin logs the reason; this release is retried after the next renewal
            except VgpuError as exc:
                _log.warning("release rejected", container_id=runtime_id, stage=stage.value, reason=str(exc))
            else:
                _log.info("release delivered late", container_id=runtime_id, stage=stage.value, op_id=context.op_id.get())
            self._ledger.delivered(runtime_id, stage)
        self._telemetry.undelivered.set(len(self._ledger.undelivered))

    async def _report_unclaimed(self) -> None:
        waiting, now_s = self._ledger.unclaimed, asyncio.get_running_loop().time()
        for unclaimed in waiting.due(now_s)[:_REPORTS_PER_RENEWAL]:
            verdict = Verdict.DENIED
            try:
                verdict = await self._partitions.validate_devices(unclaimed, deadline_s=_REPORT_S)
            except NotReady, PeerFailed:
                waiting.back_off(unclaimed, now_s=now_s)
                break
            except VgpuError as exc:
                _log.warning("report rejected", pod_uid=unclaimed.pod.uid, container=unclaimed.container, reason=str(exc))
            if verdict is Verdict.KEPT:
                waiting.postpone(unclaimed, until_s=now_s + self._pace.repeat_s)
            else:
                waiting.remove(unclaimed)

    def _log_report(self, report: SynchronizeReport, *, reported: int) -> None:
        unbound, drifted = len(report.unbound), len(report.drifted)
        self._telemetry.synchronized(reported=reported, unbound=unbound, drifted=drifted)
        op_id = context.op_id.get()
        _log.info(
            "synchronized", op_id=op_id, containers=reported, unbound=unbound, drifted=drifted, released=len(report.released)
        )
        for runtime_id in report.unbound:
            _log.error("container runs without a binding", container_id=runtime_id, op_id=op_id)
        for runtime_id in report.drifted:
            _log.error("limits file differs from the grants", container_id=runtime_id, op_id=op_id)

    def _note_fault(self, event: str, error: VgpuError) -> None:
        if self._fault.begins(str(error)):
            _log.warning(event, reason=str(error))
