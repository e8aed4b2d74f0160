"""Tells the pods of borrowers, the log and the metrics what has happened to their loans."""

from collections.abc import Callable, Sequence

import structlog

from vgpu_daemon.faults import Faults
from vgpu_dra.borrowing.policy.accounts import Account
from vgpu_dra.events.documents import Reason
from vgpu_dra.events.recorder import Recorder
from vgpu_dra.metrics import Metrics
from vgpu_dra.overruns.policy.shares import ShareUsage
from vgpu_state.claims import PodRef
from vgpu_state.errors import VgpuError
from vgpu_state.ids import GpuUuid
from vgpu_state.objects import borrowing

_log = structlog.get_logger()

UNCERTAIN_S = 60.0  # NVML's figures can disagree for a moment, while a program frees memory
_UNCERTAIN = "the memory usage of its GPU is unknown; the cluster's operator can run `kubectl vgpu doctor`"


class LoanReporter:
    """Reports stops, and the containers that are limited to their shares. Call it on the event loop."""

    def __init__(self, recorder: Recorder, metrics: Metrics, clock: Callable[[], float]) -> None:
        self._recorder = recorder
        self._metrics = metrics
        self._clock = clock
        self._reported_s: dict[tuple[PodRef, str], float] = {}  # by pod and message
        self._uncertain_since_s: dict[GpuUuid, float] = {}
        self._unstoppable: Faults[str] = Faults()

    def report_limited(self, accounts: Sequence[Account]) -> None:
        """Records an Event for each container that cannot borrow, and repeats it while that lasts."""
        now_s = self._clock()
        uncertain = (account.usage.gpu.uuid for account in accounts if not account.state.is_certain)
        self._uncertain_since_s = {gpu_uuid: self._uncertain_since_s.get(gpu_uuid, now_s) for gpu_uuid in uncertain}
        self._reported_s = {key: at_s for key, at_s in self._reported_s.items() if now_s - at_s < borrowing.REPEAT_S}
        self._unstoppable.keep({share.identity for account in accounts for share in account.usage.shares})
        for account in accounts:
            for share, cause in (*account.limited, *self._limited_by_uncertainty(account, now_s)):
                message = borrowing.unavailable_message(share.container, cause=cause)
                if (share.pod, message) not in self._reported_s:
                    self._reported_s[share.pod, message] = now_s
                    self._recorder.pod(share.pod, Reason.BORROWING_UNAVAILABLE, message)
                    _log.warning("borrowing unavailable", reason=cause, **share.log_keys(account.usage.gpu.uuid))

    def report_stop(self, share: ShareUsage, account: Account, trigger: borrowing.ShareDemand | None) -> None:
        gpu_uuid = account.usage.gpu.uuid
        cause = borrowing.describe_shortage(
            free_bytes=account.free_bytes,
            needed_bytes=account.needed_bytes,
            trigger=trigger.describe(reader_namespace=share.pod.namespace) if trigger else "",
        )
        message = borrowing.stopped_message(
            share.container, gpu_uuid=gpu_uuid, used_bytes=share.used_bytes or 0, share_bytes=share.share_bytes, cause=cause
        )
        self._recorder.pod(share.pod, Reason.BORROWER_STOPPED, message)
        self._metrics.events.labels("borrower_stopped").inc()
        _log.warning("borrower stopped", reason=message, trigger=trigger and str(trigger), **share.log_keys(gpu_uuid))

    def report_failed_stop(self, share: ShareUsage, gpu_uuid: GpuUuid, error: VgpuError) -> None:
        if self._unstoppable.begins(share.identity, str(error)):
            _log.error("borrower not stopped", reason=str(error), **share.log_keys(gpu_uuid))

    def _limited_by_uncertainty(self, account: Account, now_s: float) -> list[tuple[ShareUsage, str]]:
        if now_s - self._uncertain_since_s.get(account.usage.gpu.uuid, now_s) < UNCERTAIN_S:
            return []
        without_loan = (borrower for borrower in account.state.borrowers if borrower.limit_bytes == borrower.share_bytes)
        return [(account.share_of(borrower.runtime_id), _UNCERTAIN) for borrower in without_loan]
