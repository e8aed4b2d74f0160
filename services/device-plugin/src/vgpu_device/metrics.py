"""The metrics of device-plugin."""

from collections.abc import Callable

from prometheus_client import CollectorRegistry, Counter, Gauge

from vgpu_daemon.api_outage import ApiOutage
from vgpu_device.kubelet.device_list import ListedDevice


class Metrics:
    """The metrics, in a collector registry of their own. A process has one instance."""

    def __init__(self) -> None:
        self.registry = CollectorRegistry()
        self.api_outage = ApiOutage(self.registry)
        self.devices = Gauge(
            "vgpu_device_plugin_devices",
            "Devices advertised to kubelet, by resource and health",
            ["resource", "health"],
            registry=self.registry,
        )
        self._settings_fault = Gauge(
            "vgpu_device_plugin_settings_fault",
            "1 while the configuration file is invalid; the last valid settings, if any, stay in effect",
            registry=self.registry,
        )
        self.health_events = Counter(
            "vgpu_device_plugin_health_events",
            "GPU errors that NVML reported, by the kinds of vgpu_dra_health_events_total",
            ["kind"],
            registry=self.registry,
        )
        self.gpu_polls = Counter(
            "vgpu_device_plugin_gpu_looks",
            "Completed NVML health checks, including those that skip idle GPUs",
            registry=self.registry,
        )
        self.health_file_failures = Counter(
            "vgpu_device_plugin_health_file_failures",
            "Failed reads and writes of the GPU health file",
            registry=self.registry,
        )
        self._quiet = Gauge(
            "vgpu_device_plugin_gpu_health_quiet_seconds",
            "Seconds since GPU error monitoring was last known to work; 0 while it works",
            registry=self.registry,
        )

    def watch(self, *, quiet_s: Callable[[], float], is_misconfigured: Callable[[], bool]) -> None:
        """Adds the metrics whose values are computed at each scrape."""
        self._quiet.set_function(quiet_s)
        self._settings_fault.set_function(is_misconfigured)

    def show_devices(self, listing: dict[str, tuple[ListedDevice, ...]]) -> None:
        self.devices.clear()
        for resource, devices in listing.items():
            healthy = sum(device.is_healthy for device in devices)
            self.devices.labels(resource, "Healthy").set(healthy)
            self.devices.labels(resource, "Unhealthy").set(len(devices) - healthy)

    # `HealthMonitor` calls these three.

    def on_poll(self) -> None:
        self.gpu_polls.inc()

    def on_event(self, kind: str) -> None:
        self.health_events.labels(kind).inc()

    def file_failed(self) -> None:
        self.health_file_failures.inc()
