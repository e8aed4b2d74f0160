"""Reports changes of GPU health as Events on the Node, and triggers the publication of taints."""

from collections.abc import Callable, Iterable

from vgpu_dra.events.documents import Reason, Severity
from vgpu_dra.events.recorder import Recorder
from vgpu_dra.metrics import Metrics
from vgpu_gpus.health import taints
from vgpu_gpus.health.taints import Taint
from vgpu_gpus.health.values import DeviceHealth, NodeHealth


class MetricCounters:
    """Counts the health monitor's polls, GPU errors and file failures in dra-plugin's metrics."""

    def __init__(self, metrics: Metrics) -> None:
        self._metrics = metrics

    def on_poll(self) -> None:
        self._metrics.gpu_polls.inc()

    def on_event(self, kind: str) -> None:
        self._metrics.health_events.labels(kind).inc()

    def file_failed(self) -> None:
        self._metrics.health_file_failures.inc()


class HealthReporter:
    """Reports each change of health. `on_taints` is called when the taints have changed.

    A GPU that had a taint `before_reboot` is reported as recovered when it is first found healthy.
    """

    def __init__(self, recorder: Recorder, *, on_taints: Callable[[], None], before_reboot: taints.Taints) -> None:
        self._before_reboot = dict(before_reboot)
        self._recorder = recorder
        self._on_taints = on_taints

    def report(self, before: NodeHealth, now: NodeHealth) -> None:
        """Reports that the health was `before`, and is `now`."""
        for uuid, device in now.devices.items():
            earlier = before.devices.get(uuid, DeviceHealth()).taints
            self._record_events(_name(uuid), before=earlier, now=device, before_reboot=self._before_reboot.pop(uuid, ()))
        if before.taints != now.taints:
            self._on_taints()

    def _record_events(self, name: str, *, before: Iterable[Taint], now: DeviceHealth, before_reboot: Iterable[Taint]) -> None:
        """Writes a Node Event when taints that block new claims appear or clear. Informational taints are only in the slices."""
        old, new = taints.blocking_taints(before), taints.blocking_taints(now.taints)
        if new and new != old:
            keys = ", ".join(taint.key for taint in new)
            self._recorder.node(Reason.GPU_UNHEALTHY, f"{name} is unhealthy and accepts no new claims ({keys}): {now.message}")
        if (old or taints.blocking_taints(before_reboot)) and not new:
            self._recorder.node(Reason.GPU_RECOVERED, f"{name} is healthy again and accepts new claims", Severity.NORMAL)


def _name(uuid: str) -> str:
    return f"MIG device {uuid}" if uuid.startswith("MIG-") else f"GPU {uuid}"
