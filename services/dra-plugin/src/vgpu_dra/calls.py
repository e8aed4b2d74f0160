"""Instruments the calls from kubelet, nri-plugin and registry: each is timed, counted, logged once and kept for /debug/calls."""

import time
from collections.abc import Awaitable, Callable, Iterable, Mapping

import structlog

from vgpu_daemon.logs import RecentOperations
from vgpu_daemon.workers import Lane, Workers
from vgpu_dra.events.recorder import Recorder
from vgpu_dra.metrics import Metrics
from vgpu_state.errors import VgpuError

_log = structlog.get_logger()
_KEPT = 200


class Calls:
    """Runs and records the calls of all gRPC services. They report rejections to users through `recorder`."""

    def __init__(self, workers: Workers, metrics: Metrics, recorder: Recorder) -> None:
        self.workers = workers
        self.metrics = metrics
        self.recorder = recorder
        self._recent = RecentOperations(_KEPT)

    def recent(self) -> list[Mapping[str, object]]:
        """The last 200 calls, the newest last. At most 20 of them are about one container."""
        return self._recent.entries()

    async def run[T](
        self,
        operation: str,
        about: Mapping[str, object],
        work: Callable[[], Awaitable[T]],
        *,
        found: Callable[[T], Mapping[str, object]] = lambda _: {},
    ) -> T:
        """Awaits `work` and returns its result.

        The log line has the fields in `about`, which `work` may still extend, and those that `found` extracts from the result.
        """
        started = time.monotonic()
        outcome = "fault"  # also if the caller has disconnected
        try:
            result = await work()
            outcome = "ok"
        except VgpuError as exc:
            outcome = type(exc).__name__
            rejection = {**about, "outcome": outcome, "reason": str(exc), "duration_ms": _ms_since(started)}
            _log.warning(f"{operation} rejected", **rejection)
            self.metrics.events.labels(f"{operation}_refused").inc()
            self._recent.add({"operation": operation, **rejection})
            raise
        finally:
            self.metrics.operations.labels(operation, outcome).observe(time.monotonic() - started)
        done = {**about, **found(result), "duration_ms": _ms_since(started)}
        _log.info(operation, **done)
        self._recent.add({"operation": operation, **done, "outcome": outcome})
        return result

    async def run_on_worker[T](  # noqa: PLR0913 - the last three are keyword-only
        self,
        operation: str,
        about: Mapping[str, object],
        work: Callable[[], T],
        *,
        queues: Iterable[str],
        lane: Lane,
        found: Callable[[T], Mapping[str, object]],
    ) -> T:
        """Like `run`, for work that blocks. `queues` and `lane` as for `Workers.run`."""
        return await self.run(operation, about, lambda: self.workers.run(work, queues=queues, lane=lane), found=found)


def _ms_since(started: float) -> float:
    return round((time.monotonic() - started) * 1000, 2)
