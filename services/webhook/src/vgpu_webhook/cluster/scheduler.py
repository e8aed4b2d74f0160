"""Which defects the cluster's scheduler has. No API reports its version, so the API server's version stands in."""

import asyncio

import structlog

from vgpu_daemon.faults import Fault
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_kube.scheduling.defects import PAGE, Release, SchedulerDefect, defects_of, parse_release

_log = structlog.get_logger()

_POLL_S, _RETRY_S = 60.0, 5.0
# During an upgrade, API servers of both versions answer, and the scheduler is upgraded after them.
_UPGRADE_S = 600.0


class Scheduler:
    """Tracks the scheduler's `defects`: those of the versions that were seen recently, or None until a version is known."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api
        self._fault = Fault()
        self._seen_at_s: dict[SchedulerDefect, float] = {}
        self.defects: frozenset[SchedulerDefect] | None = None
        self.release: Release | None = None  # the last one that was seen
        self.was_asked = asyncio.Event()

    @property
    def assumed_defects(self) -> frozenset[SchedulerDefect]:
        """The defects that generated claims must avoid. Without a version, a claim gets no preferences."""
        return frozenset((SchedulerDefect.LEAKS_COUNTERS,)) if self.defects is None else self.defects

    async def serve(self) -> None:
        """Polls the version until cancelled."""
        while True:
            try:
                self._note_version(str((await self._api.request("GET", "/version")).get("gitVersion")))
            except (ApiUnavailable, ApiRejected) as exc:
                self._note_fault(str(exc))
            self.was_asked.set()
            await asyncio.sleep(_RETRY_S if self.defects is None else _POLL_S)

    def _note_version(self, version: str) -> None:
        release = parse_release(version)
        if release is None:
            self._note_fault(f"invalid gitVersion {version!r}")
            return
        self._fault.end()
        now_s = asyncio.get_running_loop().time()
        self._seen_at_s |= dict.fromkeys(defects_of(release), now_s)
        defects = frozenset(defect for defect, seen_s in self._seen_at_s.items() if now_s - seen_s < _UPGRADE_S)
        if defects and defects != self.defects:
            _log.warning("claims avoid defects of the scheduler", version=version, reason=f"see {PAGE}")
        self.defects, self.release = defects, release

    def _note_fault(self, reason: str) -> None:
        if self._fault.begins(reason):
            _log.warning("the Kubernetes version cannot be read", reason=reason)
