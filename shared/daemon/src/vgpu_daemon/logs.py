"""Configures logging (one JSON line on stdout per operation), and keeps the most recent operations for /debug.

A container can cause any number of operations. So its log lines and its entries among the recent operations are limited.

All services use the same keys: op_id claim_uid pod_uid pod container container_id partition request device resource namespace
path socket tenant peer_pid attempt duration_ms status reason error. Every line about a container carries `container_id`, every
line about one claim's life `claim_uid`. `tenant` is the pod, or the eager claim, on whose socket registry was called.
"""

import logging
import sys
import time
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

import structlog
from structlog.typing import EventDict, Processor

_LINES = 60  # of one container in a minute
_MINUTE_S = 60.0


class LogRateLimiter:
    """A structlog processor that drops the lines of a container after its sixtieth line in a minute, and notes that in the line.

    Tracebacks are counted separately, so that routine lines cannot hide a bug.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._since_s = clock()
        self._written: Counter[tuple[str, bool]] = Counter()

    def __call__(self, logger: object, method: str, event: EventDict) -> EventDict:
        """Returns the event, or raises DropEvent to suppress it."""
        del logger, method
        owner = event.get("container_id") or event.get("tenant")
        if owner is None:
            return event
        if self._clock() - self._since_s > _MINUTE_S:
            self._since_s = self._clock()
            self._written.clear()
        key = (owner, bool(event.get("exc_info")))
        self._written[key] += 1
        if self._written[key] > _LINES:
            raise structlog.DropEvent
        if self._written[key] == _LINES:
            event["note"] = "further lines about this container are suppressed for up to a minute"
        return event


class RecentOperations:
    """A bounded list of the most recent operations, newest last. One container can fill at most a tenth of it."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._entries: list[Mapping[str, Any]] = []  # Any: what JSON can hold
        self._owners: list[str | None] = []  # the container or tenant of each entry

    def add(self, entry: Mapping[str, Any]) -> None:
        owner = entry.get("container_id") or entry.get("tenant")
        has_full_share = owner is not None and self._owners.count(owner) >= max(1, self._size // 10)
        if has_full_share or len(self._entries) == self._size:
            oldest = self._owners.index(owner) if has_full_share else 0
            del self._entries[oldest], self._owners[oldest]
        self._entries.append(entry)
        self._owners.append(owner)

    def entries(self) -> list[Mapping[str, Any]]:
        return list(self._entries)


def configure(*, service: str, is_terminal: bool | None = None) -> None:
    """Sends the log lines to stdout: as readable text on a terminal, as JSON elsewhere."""
    renderer: Processor = structlog.processors.JSONRenderer()
    if sys.stdout.isatty() if is_terminal is None else is_terminal:
        renderer = structlog.dev.ConsoleRenderer()
    structlog.configure(
        processors=[
            structlog.contextvars.merge_contextvars,
            LogRateLimiter(),
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso", utc=True),
            structlog.processors.format_exc_info,
            renderer,
        ],
        wrapper_class=structlog.make_filtering_bound_logger(logging.INFO),
        logger_factory=structlog.WriteLoggerFactory(file=sys.stdout),
        cache_logger_on_first_use=True,
    )
    structlog.contextvars.bind_contextvars(service=service)
    # grpclib logs every broken call with a traceback. `grpc.server` and `grpc.client` report those calls already.
    logging.getLogger("grpclib").setLevel(logging.CRITICAL)
