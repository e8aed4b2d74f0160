"""The metrics of dra-plugin."""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from itertools import product
from pathlib import Path

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, Metric
from prometheus_client.registry import Collector

from vgpu_dra.tree.ledger import Ledger
from vgpu_gpus.driver_files import unlinked_nodes
from vgpu_gpus.health import taints
from vgpu_gpus.health.taints import TaintEffect, Taints
from vgpu_gpus.setup.file import StatusFile
from vgpu_state import driver
from vgpu_state.claims import EagerReason

_SECONDS = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 45)


class Metrics:
    """The Prometheus metrics of the process. /metrics serves `registry`."""

    def __init__(self) -> None:
        self.registry = CollectorRegistry()
        self.operations = Histogram(
            "vgpu_dra_operation_seconds",
            "Duration of each call, by outcome: ok, fault (internal error or cancellation), or the error type",
            ("operation", "outcome"),
            buckets=_SECONDS,
            registry=self.registry,
        )
        self.drifted = Counter(
            "vgpu_dra_drifted_containers",
            "Containers whose limits differed from their grants when nri-plugin synchronized",
            registry=self.registry,
        )
        self.unbound = Counter(
            "vgpu_dra_unbound_containers",
            "Running vGPU containers that had no partition when nri-plugin synchronized",
            registry=self.registry,
        )
        self.events = Counter(
            "vgpu_dra_events",
            "Incidents that affect users: claim_quarantined, unprepare_forced, vanished_claim_removed, overrun_stopped, "
            "overrun_stop_failed, borrower_stopped, <operation>_refused",
            ("reason",),
            registry=self.registry,
        )
        self.confirmations = Counter(
            "vgpu_dra_kubelet_confirmations",
            "Grant checks against kubelet: confirmed, refused, or why only the grant was validated: away (unreachable), timeout, "
            "paused (after a timeout), busy, unimplemented, error, pod_unknown or unlisted",
            ("outcome",),
            registry=self.registry,
        )
        self.kubernetes_events = Counter(
            "vgpu_dra_kubernetes_events",
            "Kubernetes Events: written, or dropped as full (too many at once), late (API server unreachable) or refused",
            ("outcome",),
            registry=self.registry,
        )
        self.slice_writes = Counter(
            "vgpu_dra_slice_writes", "Writes of ResourceSlices: create, replace, delete", ("verb",), registry=self.registry
        )
        self.slice_failures = Counter(
            "vgpu_dra_slice_failures",
            "Failed ResourceSlice updates: away (API server unreachable), refused, or dropped (fields not stored)",
            ("reason",),
            registry=self.registry,
        )
        self.gpu_polls = Counter(
            "vgpu_dra_gpu_looks", "Completed NVML health checks, including those that skip idle GPUs", registry=self.registry
        )
        self.health_events = Counter(
            "vgpu_dra_health_events",
            "GPU errors that NVML reported: ecc_uncorrected, ecc_corrected, xid_needs_reset, xid_critical (until health checks "
            "pass), xid_memory, xid_contained, xid_benign, xid_ignored or xid_disabled",
            ("kind",),
            registry=self.registry,
        )
        self.health_file_failures = Counter(
            "vgpu_dra_health_file_failures",
            "Failed reads and writes of the GPU health file",
            registry=self.registry,
        )
        self.published_devices = Gauge(
            "vgpu_dra_published_devices",
            "Devices in the ResourceSlices of this node, including MIG placements that overlap",
            registry=self.registry,
        )
        self.unpublished_gpus = Gauge(
            "vgpu_dra_unpublished_gpus",
            "1 for each GPU of dra-plugin that has no device in the ResourceSlices: mig-mode (no instance is visible) or "
            "withheld (see the log)",
            ("minor", "reason"),
            registry=self.registry,
        )
        self.other_stacks = Gauge(
            "vgpu_dra_other_gpu_stacks",
            "1 for each resource or DRA driver through which another GPU stack also advertises this node's GPUs",
            ("name",),
            registry=self.registry,
        )
        self.dynamic_mig_unavailable = Gauge(
            "vgpu_dra_dynamic_mig_unavailable",
            "1 while dynamic MIG is enabled, but the node does not publish all requested placements",
            ("reason",),
            registry=self.registry,
        )
        self.configuration_rejected = Gauge(
            "vgpu_dra_configuration_rejected",
            "1 while the configuration of the node's pool cannot be applied",
            registry=self.registry,
        )

        self.feature_gates = Gauge(
            "vgpu_dra_feature_gate", "1 if the feature gate is enabled, 0 if it is disabled", ("gate",), registry=self.registry
        )

    def show_gates(self, states: Mapping[str, bool]) -> None:
        """Exports the state of each feature gate. The gates do not change at run time."""
        for gate, is_on in states.items():
            self.feature_gates.labels(gate).set(is_on)

    def gauge(self, name: str, meaning: str, value: Callable[[], float]) -> None:
        """Adds a gauge whose value is computed at each scrape."""
        Gauge(name, meaning, registry=self.registry).set_function(value)

    def watch_gpus(self, dev_root: Path, *, quiet_s: Callable[[], float], unreadable: Callable[[], int]) -> None:
        """Adds gauges for stalled health monitoring, unreadable GPUs, and device nodes that containers may lose."""
        self.gauge("vgpu_dra_health_quiet_seconds", "Seconds since GPU health monitoring was last confirmed to work", quiet_s)
        self.gauge("vgpu_dra_unreadable_gpus", "GPUs and MIG devices that cannot be read", unreadable)
        self.gauge(
            "vgpu_dra_unlinked_device_nodes",
            "Driver device nodes without a symlink in /dev/char",
            lambda: len(unlinked_nodes(dev_root)),
        )

    def watch_gpu_setup(self, file: StatusFile | None) -> None:
        """Adds a gauge for gpu-setup, which has no port of its own."""
        self.gauge(
            "vgpu_dra_gpu_setup_poll_seconds",
            "Duration of gpu-setup's last poll of the GPUs; 0 if gpu-setup has reported none",
            lambda: 0 if file is None else file.poll_s(),
        )

    def watch_limits(self, fault: Callable[[], str | None]) -> None:
        """Adds a gauge for a fault that affects only shares, which the pod's readiness does not show."""
        self.gauge(
            "vgpu_dra_shares_unavailable",
            "1 if the node cannot enforce limits, for example without a valid enforcement library",
            lambda: fault() is not None,
        )

    def watch_library(self, in_use: Callable[[], tuple[str, str] | None]) -> None:
        info = Gauge(
            "vgpu_dra_library_info",
            "1, with the enforcement library of new containers, builtin or external, and its SHA-256, which is empty while "
            "shares are unavailable; absent if the node's shares need no library",
            ("library", "sha256"),
            registry=None,
        )
        self.registry.register(_ByLabel(info, lambda: {labels: 1} if (labels := in_use()) else {}))

    def watch_driver_limits(self, missing: Callable[[], Mapping[str, bool]]) -> None:
        gauge = Gauge(
            "vgpu_dra_driver_limits_missing",
            "1 if the node lacks this requirement of memory limits in the kernel, otherwise 0: cgroup_v2, dmem_controller, "
            "driver_615, gpu_region, feature_gate or writable_cgroup",
            ("requirement",),
            registry=None,
        )
        self.registry.register(_ByLabel(gauge, missing))

    def watch_overruns(self, excess: Callable[[], Mapping[tuple[str, str, str, str], int]]) -> None:
        gauge = Gauge(
            "vgpu_dra_memory_overrun_bytes",
            "GPU memory that a container holds above its limit; 0 for five minutes after the overrun, and absent otherwise",
            ("namespace", "pod", "container", "uuid"),
            registry=None,
        )
        self.registry.register(_ByLabel(gauge, excess))

    def watch_foreign_state(
        self,
        *,
        memory: Callable[[], Mapping[tuple[str, str], int]],
        compute_mode: Callable[[], Mapping[tuple[str, str], int]],
        pod_memory: Callable[[], Mapping[tuple[str, str], int]],
    ) -> None:
        memory_gauge = Gauge(
            "vgpu_dra_foreign_memory_bytes",
            "GPU memory in use outside all shares, if less than the published capacity is left; harmful if shares lack it now",
            ("uuid", "harmful"),
            registry=None,
        )
        self.registry.register(_ByLabel(memory_gauge, memory))
        pod_gauge = Gauge(
            "vgpu_dra_foreign_pod_memory_bytes",
            "The part of vgpu_dra_foreign_memory_bytes that a pod holds without a share, for each GPU's three largest",
            ("uuid", "pod_uid"),
            registry=None,
        )
        self.registry.register(_ByLabel(pod_gauge, pod_memory))
        mode_gauge = Gauge(
            "vgpu_dra_foreign_compute_mode",
            "1 for each GPU that has or accepts shares, and is not in the default compute mode",
            ("uuid", "mode"),
            registry=None,
        )
        self.registry.register(_ByLabel(mode_gauge, compute_mode))

    def watch_taints(self, of_devices: Callable[[], Taints]) -> None:
        """Adds a gauge that counts the tainted GPUs and MIG devices at each scrape."""
        tainted = Gauge(
            "vgpu_dra_tainted_gpus",
            "GPUs and MIG devices with a health taint of their own or with disk-unwritable, by the taint's key and effect",
            ("key", "effect"),
            registry=self.registry,
        )
        for key, effect in product((*taints.KEYS, driver.DISK_TAINT), TaintEffect):
            tainted.labels(key, effect).set_function(partial(_tainted, of_devices, key, effect))

    def watch(self, ledger: Ledger) -> None:
        """Adds gauges that count claims and partitions at each scrape."""
        self.gauge("vgpu_dra_prepared_claims", "Prepared claims", lambda: len(ledger.records))
        eager = Gauge(
            "vgpu_dra_eager_claims",
            "Claims whose partitions were created at Prepare, without NRI, by reason",
            ("reason",),
            registry=self.registry,
        )
        for reason in EagerReason:
            eager.labels(reason).set_function(partial(_eager_claims, ledger, reason))
        self.gauge("vgpu_dra_quarantined_claims", "Claims whose record on disk cannot be used", lambda: len(ledger.quarantined))
        self.gauge("vgpu_dra_bindings", "Partitions bound to a container", lambda: len(ledger.all_bindings()))
        self.gauge(
            "vgpu_dra_partition_conflicts", "Grants that two containers hold at once; anything but 0 is a bug", ledger.conflicts
        )


class _ByLabel(Collector):
    """Exports a gauge with exactly the samples that `values` returns at each scrape. A key is one label, or a tuple of all."""

    def __init__[Labels: str | tuple[str, ...]](self, gauge: Gauge, values: Callable[[], Mapping[Labels, float]]) -> None:
        self._gauge = gauge
        self._values = values

    def collect(self) -> Iterable[Metric]:
        self._gauge.clear()
        for labels, value in self._values().items():
            self._gauge.labels(*(labels if isinstance(labels, tuple) else (labels,))).set(value)
        return self._gauge.collect()


def _eager_claims(ledger: Ledger, reason: EagerReason) -> int:
    # A copy: worker threads change the dict meanwhile.
    return sum(1 for record in list(ledger.records.values()) if record.eager is not None and record.eager.reason is reason)


def _tainted(of_devices: Callable[[], Taints], key: str, effect: TaintEffect) -> int:
    return sum(
        any((taint.key, taint.effect) == (key, effect) for taint in device_taints) for device_taints in of_devices().values()
    )
