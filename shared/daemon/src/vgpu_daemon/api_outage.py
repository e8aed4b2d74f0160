"""Measures for how long a service has failed to reach the API server. No probe depends on it: a restart would not help."""

import time

from prometheus_client import CollectorRegistry, Gauge


class ApiOutage:
    """The metric of one service, in `registry` if there is one.

    It counts up to the last failure, not up to now. A single failed request that is not repeated therefore raises no alert.
    """

    def __init__(self, registry: CollectorRegistry | None = None) -> None:
        self._first_failure_s: float | None = None
        self._seconds = Gauge(
            "vgpu_api_server_unreachable_seconds",
            "Seconds for which all requests to the API server have had no response, or 401, 502, 503 or 504; 0 after any other. "
            "Only services that use the API server have it",
            registry=registry,
        )

    def note_failure(self) -> None:
        if self._first_failure_s is None:
            self._first_failure_s = time.monotonic()
        self._seconds.set(time.monotonic() - self._first_failure_s)

    def end(self) -> None:
        self._first_failure_s = None
        self._seconds.set(0)
