"""Writes Kubernetes Events in the background. To record one never blocks and never fails; lost Events are counted."""

import asyncio
import time
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Protocol

import structlog

from vgpu_daemon import backoff
from vgpu_daemon.faults import Fault
from vgpu_daemon.waiting import is_set_within
from vgpu_dra.events import documents
from vgpu_dra.events.api import ApiEvents
from vgpu_dra.events.documents import CreateEvent, Occurrence, RaiseCount, Reason, Severity, Subject
from vgpu_dra.events.pacing import EventQueue
from vgpu_dra.metrics import Metrics
from vgpu_kube.errors import ApiConflict, ApiNotFound, ApiRejected, ApiUnavailable
from vgpu_state.claims import ClaimRef, PodRef
from vgpu_state.ids import NodeName

_log = structlog.get_logger()


class Recorder(Protocol):
    """Records an Event on a pod, a claim or this node. Call it on the event loop. `note` is a sentence without secrets."""

    def pod(self, pod: PodRef, reason: Reason, note: str, severity: Severity = Severity.WARNING) -> None: ...
    def claim(self, claim: ClaimRef, reason: Reason, note: str) -> None: ...
    def node(self, reason: Reason, note: str, severity: Severity = Severity.WARNING) -> None: ...


class NoRecorder:
    """Records nothing: without a cluster there are only the log and the metrics."""

    def pod(self, pod: PodRef, reason: Reason, note: str, severity: Severity = Severity.WARNING) -> None: ...
    def claim(self, claim: ClaimRef, reason: Reason, note: str) -> None: ...
    def node(self, reason: Reason, note: str, severity: Severity = Severity.WARNING) -> None: ...


class EventRecorder:
    """Writes Events while `serve` runs. Events recorded earlier wait for it."""

    def __init__(self, api: ApiEvents, metrics: Metrics, *, node: NodeName, clock: Callable[[], float] = time.monotonic) -> None:
        self._api = api
        self._metrics = metrics
        self._node = node
        self._clock = clock
        self._journal = EventQueue(reporter=node)
        self._has_new_event = asyncio.Event()
        self._rejection = Fault()

    def pod(self, pod: PodRef, reason: Reason, note: str, severity: Severity = Severity.WARNING) -> None:
        self._record(documents.pod_subject(pod), reason, note, severity)

    def claim(self, claim: ClaimRef, reason: Reason, note: str) -> None:
        self._record(documents.claim_subject(claim), reason, note, Severity.WARNING)

    def node(self, reason: Reason, note: str, severity: Severity = Severity.WARNING) -> None:
        self._record(documents.node_subject(self._node), reason, note, severity)

    async def serve(self) -> None:
        """Writes Events until cancelled."""
        pauses = backoff.delays_s()
        while True:
            self._has_new_event.clear()
            wait_s = self._journal.next_in_s(self._clock())
            self._count_dropped()
            if wait_s is None or wait_s > 0:
                await is_set_within(self._has_new_event, wait_s)
                continue
            occurrence, write = self._journal.take(self._clock())
            try:
                await self._write(occurrence, write)
            except ApiUnavailable:
                await asyncio.sleep(next(pauses))
            else:
                pauses = backoff.delays_s()

    def _record(self, subject: Subject, reason: Reason, note: str, severity: Severity) -> None:
        occurrence = Occurrence(subject=subject, reason=reason, severity=severity, note=note)
        self._journal.note(occurrence, now_s=self._clock(), now=datetime.now(UTC))
        self._count_dropped()
        self._has_new_event.set()

    async def _write(self, occurrence: Occurrence, write: CreateEvent | RaiseCount) -> None:
        try:
            await self._send(write)
        except (ApiNotFound, ApiConflict) as exc:
            if isinstance(write, CreateEvent):
                self._drop(occurrence, exc)  # the namespace was deleted
            else:
                self._journal.gone(occurrence, now_s=self._clock())
        except ApiRejected as exc:
            self._drop(occurrence, exc)
        else:
            self._journal.written(occurrence, write.document["count"], now_s=self._clock())
            self._metrics.kubernetes_events.labels("written").inc()
            self._rejection.end()

    async def _send(self, write: CreateEvent | RaiseCount) -> None:
        """Writes the Event. If it exists already, an earlier try wrote it and only the answer was lost: names are unique."""
        try:
            await self._api.write(write)
        except ApiConflict:
            if not isinstance(write, CreateEvent):
                raise

    def _drop(self, occurrence: Occurrence, error: ApiRejected) -> None:
        self._journal.drop(occurrence)
        self._metrics.kubernetes_events.labels("refused").inc()
        if self._rejection.begins(error.reason):
            _log.warning("event not written", status=error.status, reason=error.reason)

    def _count_dropped(self) -> None:
        for outcome, count in self._journal.take_dropped().items():
            if count:
                self._metrics.kubernetes_events.labels(outcome).inc(count)
