"""Limits the rate of updates to an object that another client may revert. It does not know what is written."""

import time

import structlog

from vgpu_daemon.backoff import TokenBucket
from vgpu_state.errors import VgpuError

_log = structlog.get_logger()

_REVERTED = "another client keeps reverting the webhook's updates"


class WriteDeferred(VgpuError):
    """Raised when a `WriteLimit` forbids an update. It has logged that already. Retry later."""


class WriteLimit:
    """A token bucket: `burst` updates at once, then one every `interval_s`. `resource` names the object in the log.

    A conflict starts when an update has to wait, and ends when the bucket is full again. Each is logged once.
    """

    def __init__(self, resource: str, *, burst: int, interval_s: float) -> None:
        self._resource = resource
        self._rate = TokenBucket(burst=burst, interval_s=interval_s)
        self._has_deferred = False

    @property
    def conflict(self) -> str:
        """A description while there is a conflict, otherwise ""."""
        return f"{_REVERTED} of {self._resource}" if self._has_deferred and time.monotonic() < self._rate.full_at_s else ""

    def check(self) -> None:
        """Returns if an update is allowed now.

        Raises:
            WriteDeferred: it is not.
        """
        if self._rate.allows(time.monotonic()):
            return
        if not self._has_deferred:
            self._has_deferred = True
            hint = "see docs/dev/handover.md#webhook-replicas for the causes"
            _log.warning(_REVERTED, resource=self._resource, reason=f"it now updates once in {self._rate.interval_s:g} s; {hint}")
        raise WriteDeferred(self.conflict)

    def note_write(self) -> None:
        """Counts an update that the API server has stored."""
        self._has_deferred = bool(self.conflict)
        self._rate.take(time.monotonic())
