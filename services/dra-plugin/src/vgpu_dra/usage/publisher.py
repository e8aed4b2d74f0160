"""Polls the monitor, and writes the claims' usage when `policy.pacing` says so. It takes no lock that Prepare needs."""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Executor, ThreadPoolExecutor
from pathlib import Path

import structlog

from vgpu_daemon.faults import Fault
from vgpu_dra.events.documents import Reason
from vgpu_dra.events.recorder import Recorder
from vgpu_dra.usage import monitor
from vgpu_dra.usage.claim_status import ClaimStatuses
from vgpu_dra.usage.policy.attribution import readings_by_claim, result_of
from vgpu_dra.usage.policy.pacing import Pacer
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import Document
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_state.claims import ClaimRecord, PreparedResult
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import ClaimUid
from vgpu_state.jsonshape import ShapeError
from vgpu_state.objects.claim_usage import ClaimReading, encode_data
from vgpu_state.usage import decode_usage

_log = structlog.get_logger()

_POLL_S = 3.0
_REMEDY = "apply this version's RBAC settings and check your admission policies, or set dra-plugin's --publish-usage to false"


class UsagePublisher:
    """Publishes the usage of each claim. `records` is a live view of the node's claims, and `socket` is the monitor's.

    `devices` returns the devices in the node's ResourceSlices. It is called on another thread.
    """

    def __init__(  # noqa: PLR0913 - the last four are keyword-only
        self,
        api: KubeApi,
        recorder: Recorder,
        *,
        records: Mapping[ClaimUid, ClaimRecord],
        socket: Path,
        writes_per_minute: int,
        devices: Callable[[], Iterable[Document]],
    ) -> None:
        self._api = api
        self._statuses = ClaimStatuses(api)
        self._recorder = recorder
        self._records = records
        self._socket = socket
        self._devices = devices
        self._pacer = Pacer(writes_per_minute)
        self._invalid = Fault()
        self._denial = Fault()

    async def serve(self) -> None:
        thread = ThreadPoolExecutor(1, thread_name_prefix="usage")
        try:
            while True:
                await asyncio.sleep(_POLL_S)
                records = {record.claim.uid: record for record in list(self._records.values())}  # other threads change it
                self._statuses.keep(records)
                if await self._observe(records, thread):
                    await self._write_due(records)
        finally:
            thread.shutdown(wait=False)

    async def _observe(self, records: Mapping[ClaimUid, ClaimRecord], thread: Executor) -> bool:
        """Returns whether there are current readings. Without them nothing is written, so the published values expire."""
        loop = asyncio.get_running_loop()
        if not records:
            self._pacer.observe({}, loop.time())
            return False
        try:
            document = await monitor.read_document(self._socket)
            if document is None:
                return False
            await loop.run_in_executor(thread, self._digest, document, records.values(), loop.time())
        except ShapeError as exc:
            if self._invalid.begins("invalid"):  # once, whatever the monitor sends next
                _log.warning("invalid usage document from the monitor", reason=str(exc)[:200])
            return False
        self._invalid.end()
        return True

    def _digest(self, document: bytes, records: Iterable[ClaimRecord], now_s: float) -> None:
        """Decodes the document for the pacer. It runs on a thread, because hundreds of claims take tens of milliseconds."""
        self._pacer.observe(readings_by_claim(decode_usage(document), records, self._devices()), now_s)

    async def _write_due(self, records: Mapping[ClaimUid, ClaimRecord]) -> None:
        clock = asyncio.get_running_loop().time
        planned_at_s = clock()  # not the current time: slow writes must not keep the loop going on old readings
        while (planned := self._pacer.plan_write(planned_at_s)) is not None:
            uid, readings = planned
            try:
                data = _data_by_device(readings, records[uid], time_s=self._api.now().timestamp())
                await self._statuses.write(records[uid].claim, data)
            except ApiUnavailable:
                self._pacer.note_unreachable(clock())
            except (ApiRejected, PreconditionFailed) as exc:
                self._report_denial(uid, exc)
                self._pacer.note_denied(uid, clock())
            else:
                self._pacer.note_written(uid, clock())

    def _report_denial(self, uid: ClaimUid, error: Exception) -> None:
        """Reports a denial only if it repeats, because the permission is briefly missing during a rollback or an uninstall."""
        if not self._pacer.has_denials:
            self._denial.end()
        if self._pacer.is_denied(uid) and self._denial.begins("denied"):
            _log.warning("usage not published", reason=str(error))
            self._recorder.node(Reason.USAGE_NOT_PUBLISHED, f"tenants cannot see their GPU usage; {_REMEDY}: {error}")


def _data_by_device(readings: Iterable[ClaimReading], record: ClaimRecord, *, time_s: float) -> dict[PreparedResult, bytes]:
    by_result: dict[PreparedResult, list[ClaimReading]] = {}
    for reading in readings:
        if (result := result_of(reading, record)) is not None:
            by_result.setdefault(result, []).append(reading)
    return {result: encode_data(result_readings, time_s=time_s) for result, result_readings in by_result.items()}
