"""The metrics of nri-plugin, the last calls of the runtime for /debug, and one log line for each call about a vGPU container.

A *hook* is a call of the runtime about one container. Env and grants are secret, and never appear here.
"""

import time
from collections import deque
from dataclasses import asdict, dataclass, fields
from typing import Any

import structlog
from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram

_log = structlog.get_logger()

OK = "ok"
NOT_OURS = "not_ours"
UNDELIVERED = "undelivered"
CONNECTION_LOST = "connection_lost"

_KEPT_CALLS = 200
# A call should take at most 0.6 ms (median) and 2 ms (p99) for a container without a vGPU, and 6 and 15 ms for one with a vGPU.
# The runtime waits for 2 s by default.
_BUCKETS_S = (0.0003, 0.0006, 0.001, 0.002, 0.004, 0.006, 0.01, 0.015, 0.03, 0.1, 0.3, 1.0, 2.0)


@dataclass(frozen=True, slots=True, kw_only=True)
class HookCall:
    """One answered call of the runtime. `outcome` is one of the constants above, or the gRPC status of a rejection."""

    hook: str
    outcome: str
    duration_ms: float
    container_id: str = ""
    claim_uid: str = ""
    pod_uid: str = ""
    pod: str = ""
    container: str = ""
    op_id: str = ""
    reason: str = ""


_KEYS = tuple(field.name for field in fields(HookCall))  # asdict() would copy each value


class Telemetry:
    """The metrics and recent calls. Each instance has its own collector registry, so that tests can have two in a process."""

    def __init__(self) -> None:
        self.registry = CollectorRegistry()
        self._calls: deque[tuple[float, HookCall]] = deque(maxlen=_KEPT_CALLS)
        self._hooks = Histogram(
            "vgpu_nri_hook_seconds",
            "Latency of NRI calls from the runtime",
            ("hook", "outcome"),
            buckets=_BUCKETS_S,
            registry=self.registry,
        )
        self.session_up = Gauge(
            "vgpu_nri_session_up", "1 while synchronized with the runtime; 0 on the standby", registry=self.registry
        )
        self.reconnects = Counter("vgpu_nri_reconnects", "Attempts to reconnect to the runtime", registry=self.registry)
        self.closes = Counter(
            "vgpu_nri_closes",
            "Closed NRI sessions and failed connection attempts; unreachable counts once per outage and error, and "
            "foreign_runtime means that another runtime has the socket",
            ("reason",),
            registry=self.registry,
        )
        self._containers = Gauge(
            "vgpu_nri_synchronize_containers",
            "vGPU containers at the last Synchronize: all that the runtime reported, and those that are not missing a binding",
            ("kind",),
            registry=self.registry,
        )
        self._faults = Counter(
            "vgpu_nri_synchronize_faults",
            "vGPU containers that Synchronize found unbound (running without a partition) or drifted (with limits that differ "
            "from their grants)",
            ("kind",),
            registry=self.registry,
        )
        self.undelivered = Gauge(
            "vgpu_nri_undelivered_releases",
            "Stopped or removed containers not yet reported to dra-plugin",
            registry=self.registry,
        )

    def answered(self, call: HookCall) -> None:
        """Counts and logs one answered call. Calls about containers without a vGPU have debug level."""
        self._hooks.labels(call.hook, call.outcome).observe(call.duration_ms / 1e3)
        self._calls.append((time.time(), call))
        if call.outcome == NOT_OURS:
            _log.debug("non-vGPU container ignored", hook=call.hook, container_id=call.container_id)
            return
        log_fields = {key: value for key in _KEYS if (value := getattr(call, key)) != ""}
        if call.outcome == OK:
            _log.info("hook handled", **log_fields)
        else:
            _log.warning("hook failed", **log_fields)

    def synchronized(self, *, reported: int, unbound: int, drifted: int) -> None:
        self._containers.labels("reported").set(reported)
        self._containers.labels("rebuilt").set(reported - unbound)
        self._faults.labels("unbound").inc(unbound)
        self._faults.labels("drifted").inc(drifted)

    def recent_calls(self) -> list[dict[str, Any]]:
        """The last 200 calls, newest first, for /debug. `at` is the wall-clock time in seconds."""
        return [{"at": round(at, 3), **asdict(call)} for at, call in reversed(self._calls)]
