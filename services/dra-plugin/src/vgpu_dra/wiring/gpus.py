"""Constructs the cached inventory of the GPUs."""

from collections.abc import Callable, Iterable

from vgpu_dra.config import Config
from vgpu_dra.health.unchecked import UncheckedHealth
from vgpu_gpus.health.monitor import HealthMonitor
from vgpu_gpus.idle import IdleSchedule
from vgpu_gpus.node_pids import NodePids, is_in_nested_namespace
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_gpus.nvml.reader import NvmlReader
from vgpu_gpus.readings import GpuSnapshot
from vgpu_gpus.setup.file import StatusFile
from vgpu_gpus.setup.watch import SetupInventoryCache
from vgpu_gpus.watch import InventoryCache


def gpu_watch(  # noqa: PLR0913 - the last three are keyword-only
    config: Config,
    nvml: NvmlLibrary,
    health: HealthMonitor | UncheckedHealth,
    *,
    mark: Callable[[GpuSnapshot], GpuSnapshot],
    on_change: Callable[[], None],
    find_idle: Callable[[], Iterable[str]],
) -> InventoryCache:
    """Builds the GPU poller. `mark` post-processes each poll's result. `on_change` is called when GPUs or MIG devices change."""

    def gpus_changed() -> None:
        health.gpus_changed()
        on_change()

    def poll() -> GpuSnapshot:
        return mark(pids.correct(reader.poll(schedule.skipped)))

    schedule = IdleSchedule(find_idle if config.skips_idle_gpus else None)
    file = setup_file(config)
    reader = NvmlReader(nvml, proc_root=config.proc_root, setup=file)
    pids = NodePids(driver_root=config.paths.driver_root, proc_root=config.proc_root, is_nested=is_in_nested_namespace())
    if file is None:
        return InventoryCache(poll, on_change=gpus_changed, watcher=health, schedule=schedule, is_unchanged=reader.is_unchanged)
    if isinstance(health, HealthMonitor):
        health.follow(file)
    gpus = SetupInventoryCache(poll, on_change=gpus_changed, watcher=health, schedule=schedule, is_unchanged=reader.is_unchanged)
    gpus.follow(file, on_instances=on_change)
    return gpus


def setup_file(config: Config) -> StatusFile | None:
    """A reader of gpu-setup's files. None on a node without gpu-setup."""
    return None if config.gpu_setup_dir is None else StatusFile(config.gpu_setup_dir, proc_root=config.proc_root)
