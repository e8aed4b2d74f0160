"""Background work: empties the trash, restores the files, devices and kernel limits of claims, and releases orphans."""

import asyncio
from collections.abc import Callable, Hashable

import structlog

from vgpu_daemon import run
from vgpu_daemon.faults import Fault, Faults
from vgpu_daemon.workers import BackgroundJob
from vgpu_dra.claims.prepared import PreparedClaims
from vgpu_dra.partitions.driver_limits.cgroups import DriverLimits
from vgpu_dra.tree.files import ClaimsTree
from vgpu_dra.tree.ledger import Ledger
from vgpu_state.claims import Binding, ClaimRecord, Enforcement, PodRef
from vgpu_state.errors import StorageFailed, VgpuError
from vgpu_state.ids import ClaimUid

_log = structlog.get_logger()

RESTORE_S = 60.0  # the longest that a claim's pods cannot start after its CDI file was deleted
_RESET_POLL_S = 1.0  # how long containers have no limit in the kernel after a GPU reset


class Housekeeping:
    """Runs each background job on its own thread. A persistent error is logged once."""

    def __init__(
        self,
        *,
        trash: ClaimsTree,
        ledger: Ledger,
        claims: PreparedClaims,
        may_have_processes: Callable[[Binding | PodRef], bool],
        driver_limits: DriverLimits,
    ) -> None:
        self._trash = trash
        self._ledger = ledger
        self._claims = claims
        self._may_have_processes = may_have_processes
        self._trash_faults: Faults[str] = Faults()
        self._restore_faults: Faults[ClaimUid] = Faults()
        self._release_fault = Fault()
        self._emptying = BackgroundJob("trash", self._empty)
        self._restoring = BackgroundJob("specs", self._restore)
        self._driver_limits = driver_limits if driver_limits.is_enabled else None
        self._limit_faults: Faults[ClaimUid] = Faults()
        self._limiting = BackgroundJob("driver limits", self._restore_driver_limits)
        self._is_limiting_due = False
        self._to_retry: list[ClaimUid] = []
        self._is_full_check_due = True
        self._round = 0

    def empty_trash_soon(self) -> None:
        """Starts to empty the trash, and returns at once."""
        if not self._trash.is_trash_known_empty:
            self._emptying.ask()

    def restore_specs_soon(self) -> None:
        """Starts to restore the files and kernel limits of all claims, and returns at once.

        Needed after a reboot, which empties the CDI directory, and after a driver update, which changes the files to mount.
        """
        self._is_full_check_due = True
        self._restore_soon()

    def _restore_soon(self) -> None:
        self._restoring.ask()
        if self._driver_limits is not None:
            self._is_limiting_due = True
            self._limiting.ask()

    async def serve(self, *, every_s: float = RESTORE_S) -> None:
        """Restores the claims' files every `every_s` seconds, and lost kernel limits sooner, until cancelled."""
        async with run.background_tasks({} if self._driver_limits is None else {"driver limits": self._poll_driver_limits()}):
            while True:
                await asyncio.sleep(every_s)
                self._restore_soon()

    async def _poll_driver_limits(self) -> None:
        while True:
            await asyncio.sleep(_RESET_POLL_S)
            self._limiting.ask()

    def _restore_driver_limits(self) -> None:
        if (limits := self._driver_limits) is None:
            return
        uids = self._to_retry
        if limits.has_lost_limits() or self._is_limiting_due:
            self._is_limiting_due, uids = False, list(self._ledger.records)
        faults: dict[ClaimUid, str] = {}
        for uid in uids:
            try:
                limits.restore(uid)
            except VgpuError as exc:
                faults[uid] = str(exc)
        self._to_retry = list(faults)
        for uid, reason in self._limit_faults.replace(faults).items():
            _log.error("cannot restore GPU memory limits in the kernel", claim_uid=uid, reason=reason)

    def _empty(self) -> None:
        try:
            failed = self._trash.empty_trash(may_have_processes=self._may_have_processes)
            faults = {name: str(exc) for name, exc in failed.items()}
        except StorageFailed as exc:  # the trash directory itself cannot be read
            faults = {"": str(exc)}
        for name, reason in self._trash_faults.replace(faults).items():
            _log.error("cannot empty trash directory", entry=name, reason=reason)

    def _release_orphans(self) -> None:
        try:
            self._claims.hardware.release_orphans()
        except VgpuError as exc:
            if self._release_fault.begins(str(exc)):
                _log.warning("cannot release the devices of orphaned claims", reason=str(exc))
        else:
            self._release_fault.end()

    def _restore(self) -> None:
        """Rewrites the missing or outdated files of all claims.

        Building CDI devices is slow, and the claims of a `_spec_group` become outdated together. So if the first claim of a
        group is current, only the other claims' own files are checked. Each round starts at another claim, so that each is
        checked in full at some time.
        """
        self._release_orphans()
        is_full, self._is_full_check_due = self._is_full_check_due or any(self._restore_faults), False
        self._round += 1
        records = list(self._ledger.records.values())
        first = 0 if is_full else self._round % (len(records) or 1)
        is_current: dict[Hashable, bool] = {}
        faults: dict[ClaimUid, str] = {}
        for record in (*records[first:], *records[:first]):
            uid, group = record.claim.uid, record.claim.uid if is_full else self._spec_group(record)
            try:
                has_restored = (self._claims.restore_own_files if is_current.get(group) else self._claims.restore_spec)(uid)
            except VgpuError as exc:
                faults[uid], has_restored = str(exc), False
            is_current.setdefault(group, not has_restored and uid not in faults)
            if has_restored:
                _log.info("claim files restored", claim_uid=uid)
        for uid, reason in self._restore_faults.replace(faults).items():
            _log.error("cannot restore claim files", claim_uid=uid, reason=reason)

    def _spec_group(self, record: ClaimRecord) -> Hashable:
        """Returns a value that is equal for shares whose CDI devices are in one file, and depend on the same driver files."""
        is_share = len(record.vgpus) == len(record.results) and record.enforcement is not Enforcement.DRIVER
        if not is_share or record.is_stale or not self._trash.has_shared_spec(record.claim.uid):
            return record.claim.uid
        return record.state, record.enforcement, record.eager is None, *(result.device for result in record.results)
