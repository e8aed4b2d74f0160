"""Reports that nri-plugin has been unavailable for too long, and which pods prevent it from connecting.

Containers of lazy claims cannot start until it reconnects.
"""

import asyncio
from collections.abc import Callable, Sequence

import structlog

from vgpu_dra.events.documents import Reason
from vgpu_dra.events.recorder import Recorder

_log = structlog.get_logger()

ABSENCE_REPORT_S = 120.0  # nri-plugin's own liveness check fails after the same time
SEARCH_S = 30.0  # by then nri-plugin has tried five times
_POLL_S = 10.0
_MAX_NAMED = 3  # an Event has 1024 characters


class SessionWatch:
    """Polls nri-plugin's lease. `renewed_at` returns when it was last renewed, in seconds of `clock`.

    `find_large_pods` names the pods that are too large for the runtime's NRI messages. It is slow, and runs on a thread. `fault`
    names those pods for /readyz. It is None while nri-plugin is available, or unavailable for another reason.
    """

    def __init__(
        self,
        renewed_at: Callable[[], float],
        recorder: Recorder,
        find_large_pods: Callable[[], Sequence[str]],
        *,
        is_nri_required: bool,
        clock: Callable[[], float],
    ) -> None:
        self.fault: str | None = None
        self._renewed_at = renewed_at
        self._recorder = recorder
        self._find_large_pods = find_large_pods
        self._new_claims = "rejected" if is_nri_required else "prepared without NRI"
        self._clock = clock
        self._began_at = clock()
        self._last_reported: tuple[float, str] | None = None

    async def serve(self, *, every_s: float = _POLL_S) -> None:
        """Polls every `every_s` seconds until cancelled. The time before this call does not count as absence."""
        self._began_at = self._clock()
        while True:
            await self.poll()
            await asyncio.sleep(every_s)

    async def poll(self) -> None:
        """Reports each absence once, in the log and as a node Event: after `ABSENCE_REPORT_S`, or once its cause is found."""
        renewed_s = max(self._renewed_at(), self._began_at)
        absent_s = self._clock() - renewed_s
        pods = await self._search() if absent_s >= SEARCH_S else ()
        self.fault = _describe_blockers(pods) if pods else None
        if not pods and absent_s < ABSENCE_REPORT_S:
            return
        why = self.fault or f"nri-plugin has had no session with the container runtime for {ABSENCE_REPORT_S:g} s"
        note = (
            f"{why}: containers of claims that were prepared with NRI cannot start until nri-plugin reconnects; new claims are "
            f"{self._new_claims}"
        )
        if self._last_reported == (renewed_s, note):
            return
        self._last_reported = renewed_s, note
        _log.error("nri session unavailable", reason=note)
        hint = "" if pods else "; check nri-plugin's /readyz and the runtime's NRI configuration"
        self._recorder.node(Reason.NRI_AWAY, f"{note}{hint}")

    async def _search(self) -> Sequence[str]:
        try:
            return await asyncio.to_thread(self._find_large_pods)
        except Exception:  # noqa: BLE001 - a failed scan of the tenants' processes must not crash dra-plugin
            _log.exception("cannot search for pods that block NRI synchronization")
            return ()


def _describe_blockers(pods: Sequence[str]) -> str:
    more = f" and {len(pods) - _MAX_NAMED} more" if len(pods) > _MAX_NAMED else ""
    return (
        f"NRI synchronization is blocked by pod {', '.join(pods[:_MAX_NAMED])}{more}, whose containers have megabytes of "
        "environment, arguments or mounts; nri-plugin cannot connect to the container runtime until the pod is deleted"
    )
