"""The metrics of the webhook."""

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram

# A review should take a few milliseconds. The API server waits for up to 15 s.
_BUCKETS_S = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 15.0)


class Metrics:
    """The metrics, in a collector registry of their own, so that tests can have two instances in one process."""

    def __init__(self) -> None:
        self.registry = CollectorRegistry()
        self.reviews = Counter(
            "vgpu_webhook_reviews",
            "Admission reviews: allowed, refused, or failed if a rule gave no result",
            ["subject", "answer"],
            registry=self.registry,
        )
        self.duration_s = Histogram(
            "vgpu_webhook_review_seconds",
            "Latency of admission reviews",
            ["subject"],
            buckets=_BUCKETS_S,
            registry=self.registry,
        )
        self.is_up_to_date = Gauge(
            "vgpu_webhook_cluster_up_to_date",
            "1 while the webhook's cache of the cluster is in sync; 0 while it decides by stale data",
            registry=self.registry,
        )
        self.node_hints = Counter(
            "vgpu_webhook_node_hints",
            "Node hints that the scheduler has followed or missed",
            ["result"],
            registry=self.registry,
        )
        self.certificate_end = Gauge(
            "vgpu_webhook_certificate_end_seconds",
            "Expiry time of the certificate, in seconds since the Unix epoch",
            registry=self.registry,
        )
        self.certificate_fault = Gauge(
            "vgpu_webhook_certificate_fault", "1 while certificate renewal is failing, otherwise 0", registry=self.registry
        )
