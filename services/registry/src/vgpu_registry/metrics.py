"""The metrics of registry."""

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram

# A registration should take 30 ms, and is held for at most 12 s.
_BUCKETS_S = (0.005, 0.01, 0.02, 0.03, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 12.0)


class Metrics:
    """The metrics, in a collector registry of their own, so that tests can have two instances in one process."""

    def __init__(self) -> None:
        self.registry = CollectorRegistry()
        self.registrations = Counter(
            "vgpu_registrations", "Registration calls from containers, by verdict", ["verdict"], registry=self.registry
        )
        self.duration_s = Histogram(
            "vgpu_registration_duration_seconds",
            "Latency of registration calls",
            ["verdict"],
            buckets=_BUCKETS_S,
            registry=self.registry,
        )
        self.held = Gauge("vgpu_registrations_held", "Registration calls waiting for a response", registry=self.registry)
        self.rereads = Counter(
            "vgpu_pid_rereads", "Checks of a running container's PID list, by outcome", ["outcome"], registry=self.registry
        )
        self.lists_cut = Counter(
            "vgpu_pid_lists_cut",
            "Checks that found more processes than the enforcement library reads: 1000, or 500 with the open kernel modules. GPU "
            "processes are then listed first",
            registry=self.registry,
        )
        self.indexed = Gauge(
            "vgpu_registry_indexed_containers", "Containers whose partition is known to registry", registry=self.registry
        )
