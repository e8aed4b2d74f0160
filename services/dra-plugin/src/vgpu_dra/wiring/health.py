"""Constructs the health check of the GPUs."""

from contextlib import suppress
from pathlib import Path

from vgpu_daemon.kernel import boottime
from vgpu_dra.config import Config
from vgpu_dra.feature_gates import Gate
from vgpu_dra.health.disk_watch import DiskWatch
from vgpu_dra.health.reporter import MetricCounters
from vgpu_dra.health.unchecked import UncheckedHealth
from vgpu_dra.metrics import Metrics
from vgpu_gpus.health.file import HealthFile
from vgpu_gpus.health.monitor import HealthMonitor
from vgpu_gpus.health.taints import Taints
from vgpu_gpus.watch import InventoryCache
from vgpu_state.errors import NotReady


def health_check(config: Config, metrics: Metrics) -> HealthMonitor | UncheckedHealth:
    if not config.gates.is_on(Gate.HEALTH_CHECK):
        return UncheckedHealth()
    file, counters = HealthFile(Path(config.agent.health)), MetricCounters(metrics)
    return HealthMonitor(file, config.xid_rules, counters, poll_s=config.gpu_poll_s, clock=boottime.boottime_s)


def with_disk_taint(of_health: Taints, disk: DiskWatch, gpus: InventoryCache) -> Taints:
    """Adds the taint of an unwritable disk to every GPU."""
    taints = dict(of_health)
    if (taint := disk.taint) is not None:
        with suppress(NotReady):  # the GPUs are not known yet
            taints |= {gpu.uuid: (*taints.get(gpu.uuid, ()), taint) for gpu in gpus.inventory().gpus}
    return taints
