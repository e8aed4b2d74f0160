"""Polls the GPUs that have shares, reports overruns, and stops offenders if that is enabled."""

import asyncio
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from functools import partial

import structlog

from vgpu_daemon.faults import Faults
from vgpu_daemon.workers import Workers
from vgpu_dra.events.documents import Reason
from vgpu_dra.events.recorder import Recorder
from vgpu_dra.metrics import Metrics
from vgpu_dra.overruns.policy.detection import Detector, Offender, Stop
from vgpu_dra.overruns.policy.reports import Reports
from vgpu_dra.overruns.policy.shares import GpuUsage, Sample
from vgpu_dra.overruns.sampler import LimitsCache, Sampler, gpus_to_sample
from vgpu_dra.partitions.node import NodeFacts
from vgpu_dra.tree.ledger import Ledger
from vgpu_dra.tree.reported import ReportedStates
from vgpu_state.claims import Binding
from vgpu_state.errors import NotReady, PreconditionFailed
from vgpu_state.ids import GpuUuid, RuntimeId
from vgpu_state.objects import overruns

_log = structlog.get_logger()

POLL_S = 5.0


class OverrunWatch:
    """Polls for overruns. `kill` is None on a node that only reports them. Poll counts are lost when the process restarts."""

    def __init__(  # noqa: PLR0913 - all are keyword-only
        self,
        *,
        ledger: Ledger,
        node: NodeFacts,
        sampler: Sampler,
        recorder: Recorder,
        metrics: Metrics,
        kill: Callable[[Binding], bool] | None,
        stored: ReportedStates,
        on_poll: Callable[[Sequence[GpuUsage]], None],
    ) -> None:
        self._on_poll = on_poll
        self._stored = stored
        self._unended: set[str] = set()  # as in `stored`
        self._ledger = ledger
        self._node = node
        self._sampler = sampler
        self._recorder = recorder
        self._metrics = metrics
        self._kill = kill
        self._workers = Workers()  # its own, so that a slow NVML delays no Prepare
        self._limits = LimitsCache(ledger, node)
        self._within_limits: dict[GpuUuid, Sample] = {}  # of the last poll
        self._detector = Detector()
        self._reports = Reports()
        self._unreadable: Faults[GpuUuid] = Faults()
        self._unstoppable: Faults[RuntimeId] = Faults()
        self._logged: dict[tuple[str, str], Offender] = {}
        metrics.watch_overruns(self._reports.gauge)

    async def serve(self) -> None:
        """Polls until cancelled."""
        self._unended = set(await self._workers.run(partial(self._stored.read, Reason.MEMORY_OVERRUN)))
        self._reports.resume(self._unended, now_s=time.monotonic())
        while True:
            await asyncio.sleep(POLL_S)
            await self.poll()

    async def poll(self) -> None:
        """Polls once."""
        usages = await self._workers.run(self._measure)
        self._on_poll(usages)
        self._detector.observe(usages)
        offenders = self._detector.offenders()
        self._log_changes(offenders)
        self._unstoppable.keep({offender.share.binding.runtime_id for offender in offenders if offender.share.binding})
        due = self._reports.take_due(usages, offenders, now_s=time.monotonic(), now=datetime.now(UTC))
        if (unended := self._reports.unended()) != self._unended:
            await self._workers.run(partial(self._store, unended))
        for report in due:
            self._recorder.pod(report.pod, report.reason, report.message, report.severity)
        if self._kill is not None:
            for stop in self._detector.plan_stops():
                await self._stop(stop, self._kill)

    def _store(self, unended: set[str]) -> None:
        for key in unended - self._unended:
            self._stored.add(Reason.MEMORY_OVERRUN, key)
        for key in self._unended - unended:
            self._stored.remove(Reason.MEMORY_OVERRUN, key)
        self._unended = unended

    def _measure(self) -> list[GpuUsage]:
        samples = self._sample()
        usages = list(map(self._limits.current().measure, samples))
        # Reading /proc is most of a poll's work. It is repeated for all processes only to confirm an excess.
        self._within_limits = {
            sample.gpu.uuid: sample
            for sample, usage in zip(samples, usages, strict=True)
            if not any(share.excess_bytes for share in usage.shares)
        }
        return usages

    def _sample(self) -> list[Sample]:
        samples, faults = [], {}
        for gpu in gpus_to_sample(self._node, list(self._ledger.records.values())):
            try:
                samples.append(sample := self._sampler.sample(gpu, trusted=self._within_limits.get(gpu.uuid)))
            except NotReady as exc:
                faults[gpu.uuid] = str(exc)
            else:
                if None in sample.memory.bytes_by_pid.values():
                    faults[gpu.uuid] = "NVML does not report the memory usage of every process"
        for gpu_uuid, reason in self._unreadable.replace(faults).items():
            _log.warning("GPU memory usage unknown, overruns may be missed", device=gpu_uuid, reason=reason)
        return samples

    def _log_changes(self, offenders: list[Offender]) -> None:
        before = self._logged
        self._logged = {(offender.gpu.uuid, offender.share.identity): offender for offender in offenders}
        for key in self._logged.keys() - before.keys():
            offender = self._logged[key]
            message = overruns.overrun_message(offender.overrun, request_bytes=offender.request_bytes)
            _log.warning("GPU memory overrun", reason=message, **_log_keys(offender))
        for key in before.keys() - self._logged.keys():
            _log.info("GPU memory overrun no longer seen", **_log_keys(before[key]))

    async def _stop(self, stop: Stop, kill: Callable[[Binding], bool]) -> None:
        offender = stop.offender
        self._detector.note_stop(stop)
        try:
            was_running = await self._workers.run(partial(kill, stop.binding))
        except PreconditionFailed as exc:
            self._metrics.events.labels("overrun_stop_failed").inc()
            if self._unstoppable.begins(stop.binding.runtime_id, str(exc)):
                _log.error("container with an overrun not stopped", reason=str(exc), **_log_keys(offender))
            return
        if was_running:
            message = overruns.stopped_message(offender.overrun, request_bytes=offender.request_bytes)
            self._recorder.pod(stop.binding.pod, Reason.OVERRUN_STOPPED, message)
            self._metrics.events.labels("overrun_stopped").inc()
            _log.warning("container with an overrun stopped", reason=message, **_log_keys(offender))


def _log_keys(offender: Offender) -> dict[str, str | None]:
    return offender.share.log_keys(offender.gpu.uuid)
