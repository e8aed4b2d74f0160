"""The device-plugin process: constructs its parts, starts them in order, and runs its background tasks."""

import asyncio
import os
import signal
import sys
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

from vgpu_daemon import logs, memory, run, sockets
from vgpu_daemon.http.endpoint import DebugSocket, Endpoint
from vgpu_daemon.kernel import boottime, procfs
from vgpu_daemon.run import StartFailed
from vgpu_daemon.workers import Workers
from vgpu_device import config
from vgpu_device.answers.host_search import node_paths
from vgpu_device.claimed_gpus import ClaimedGpus
from vgpu_device.kubelet.resource_sockets import ResourceSockets
from vgpu_device.labels.features import plan_labels
from vgpu_device.labels.host import read_host
from vgpu_device.labels.writer import FeaturesFile, LabelWriter
from vgpu_device.metrics import Metrics
from vgpu_device.mps.daemons import MpsDaemons
from vgpu_device.offer import ResourceAllocator
from vgpu_device.offer_maker import AdvertisementBuilder
from vgpu_device.offer_watch import AdvertisementWatch, Listing, NodeView
from vgpu_device.pool_settings import PoolSettings
from vgpu_device.settings.reload import SettingsFile
from vgpu_device.standby import Standby
from vgpu_gpus.health.file import HealthFile
from vgpu_gpus.health.monitor import HealthMonitor
from vgpu_gpus.health.taints import blocked_devices
from vgpu_gpus.idle import IdleSchedule
from vgpu_gpus.mps.control_program import ControlProgram
from vgpu_gpus.nvml.events import EventListener
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_gpus.nvml.reader import NvmlReader
from vgpu_gpus.owners import Owner
from vgpu_gpus.watch import InventoryCache
from vgpu_state.errors import NotReady
from vgpu_state.ids import GpuUuid

_FIRST_INVENTORY_S = 5.0


class App:
    """One device-plugin. Constructing it starts nothing."""

    def __init__(self, settings: config.Config) -> None:
        self._config = settings
        self._metrics = Metrics()
        self._workers = Workers()
        paths = node_paths(settings.first, proc_root=settings.proc_root)
        self._nvml = NvmlLibrary(paths.driver_root)
        self._health = HealthMonitor(
            HealthFile(settings.own_dir / "health.json"),
            settings.xid_rules,
            self._metrics,
            poll_s=settings.gpu_poll_s,
            clock=boottime.boottime_s,
        )
        reader = NvmlReader(self._nvml, proc_root=settings.proc_root, has_nvlink_groups=False, owners=settings.owners)
        schedule = IdleSchedule(self._idle_gpus if settings.skips_idle_gpus else None)
        self._gpus = InventoryCache(
            lambda: reader.poll(schedule.skipped), on_change=self._gpus_changed, watcher=self._health, schedule=schedule
        )
        self._file = self._settings_source(on_change=lambda: self._offers.renew_soon())
        self._claimed = ClaimedGpus(settings.agent, settings.cdi_dir, lambda: self._gpus.inventory().gpus)
        view = NodeView(
            settings=lambda: self._file.settings,
            inventory=self._gpus.inventory,
            unhealthy=lambda: blocked_devices(self._health.taints()),
            claimed=self._claimed.read,
        )
        maker = AdvertisementBuilder(
            settings.owners,
            self._nvml,
            MpsDaemons(settings.mps_dir, ControlProgram(paths.driver_root)),
            cdi_dir=settings.cdi_dir,
            proc_root=settings.proc_root,
            toolkit=settings.toolkit,
        )
        self._offers = AdvertisementWatch(view, maker, on_listing=self._list, on_change=self._write_labels_soon)
        self._standby = Standby(settings.debug_socket, view, maker)
        self._sockets = ResourceSockets(settings.kubelet_sockets, self._answers)
        self._labels = self._label_writer()

    async def serve(self, stop: asyncio.Event) -> None:
        """Serves until `stop` is set.

        Raises:
            StartFailed: a path or a permission is missing.
        """
        settings = self._config
        self._make_own_directory()
        self._metrics.watch(quiet_s=lambda: self._health.quiet_s, is_misconfigured=lambda: self._file.fault is not None)
        endpoint = Endpoint(
            live=lambda: None,
            ready=self._readiness,
            directories=lambda: (settings.kubelet_sockets, settings.cdi_dir, settings.own_dir),
            metrics=self._metrics.registry,
            debug=self._debug(),
        )
        async with endpoint.serve(tcp=settings.http_listen, unix=settings.debug_socket) as debug_socket:
            if not sockets.has_listener(settings.debug_socket):
                debug_socket.take_name()  # so that the socket is there while NVML is slow
            self._file.load()
            asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, self._file.load)
            await self._gpus.refresh(patience_s=_FIRST_INVENTORY_S)
            # The ID is the same in every container, and the --proc-root of a simulated driver may not exist yet.
            await self._health.load(self._workers, boot_id=procfs.boot_id(Path("/proc")))
            memory.freeze_heap()
            async with run.background_tasks(self._background(debug_socket)):
                await stop.wait()
                await self._sockets.leave()

    def _background(self, debug_socket: DebugSocket) -> dict[str, Coroutine[Any, Any, None]]:
        """The background tasks, by name."""
        work = {
            "gpus": self._gpus.serve(every_s=self._config.gpu_poll_s),
            "health": self._health.serve(
                lambda handler: EventListener(self._nvml, handler),
                self._workers,
                on_change=lambda before, now: self._offers.publish(),
                poll_soon=self._gpus.poll_soon,
            ),
            "settings": self._file.serve(),
            "offers": self._serve_offers(debug_socket),
            "resources": self._sockets.serve(),
        }
        if self._labels is not None:
            work["labels"] = self._labels.serve()
        return work

    async def _serve_offers(self, debug_socket: DebugSocket) -> None:
        if not debug_socket.has_name:
            await self._standby.wait()
            debug_socket.take_name()
        await self._offers.serve()

    def _settings_source(self, *, on_change: Callable[[], None]) -> SettingsFile | PoolSettings:
        if self._config.named is None:
            return SettingsFile(self._config.config_file, self._config.parse, on_change=on_change)
        return PoolSettings(self._config, self._config.named, on_change=on_change, outage=self._metrics.api_outage)

    def _make_own_directory(self) -> None:
        try:
            self._config.own_dir.mkdir(parents=True, exist_ok=True, mode=0o700)
        except OSError as exc:
            raise StartFailed(f"cannot create {self._config.own_dir}: {exc.strerror} (--run-dir)") from exc

    def _answers(self, resource: str) -> ResourceAllocator:
        return ResourceAllocator(self._offers.current, resource, claimed=self._claimed.read)

    def _idle_gpus(self) -> set[GpuUuid]:
        """Returns the healthy GPUs whose memory is unused. kubelet does not tell a device plugin when a pod releases a GPU."""
        return (self._gpus.skippable_gpus() & self._gpus.empty_gpus) - self._health.suspect_gpus()

    def _gpus_changed(self) -> None:
        self._health.gpus_changed()
        self._offers.renew_soon()

    def _write_labels_soon(self) -> None:
        if self._labels is not None:
            self._labels.write_soon()

    def _list(self, listing: Listing) -> None:
        self._sockets.become(listing)
        self._metrics.show_devices(listing)

    def _label_writer(self) -> LabelWriter | None:
        match self._config.labels:
            case "off":
                return None
            case "node":
                # Imported late, because the API client doubles the memory usage of the process.
                from vgpu_device.labels.node_labels import NodeLabels
                from vgpu_kube.connection import KubeApi, connect

                api = KubeApi(partial(connect, user_agent=config.PROG), outage=self._metrics.api_outage)
                return LabelWriter(self._plan_labels, NodeLabels(api, self._config.node))
            case path:
                return LabelWriter(self._plan_labels, FeaturesFile(Path(path)))

    def _plan_labels(self) -> Mapping[str, str]:
        offer, inventory = self._offers.current, self._gpus.inventory()
        if offer is None:
            raise NotReady("the resources of this node are not known yet")
        ours = tuple(gpu for gpu in inventory.gpus if self._config.owners.owner_of(gpu) is Owner.DEVICE_PLUGIN)
        return plan_labels(replace(inventory, gpus=ours), offer.plan.resources, offer.settings, read_host(ours))

    def _readiness(self) -> str | None:
        if self._file.settings is None:
            return self._file.fault or "the configuration of this node is not known yet"
        return self._gpus.fault or self._standby.fault or self._offers.fault or next(iter(self._sockets.faults), None)

    def _debug(self) -> dict[str, Callable[[], Any]]:
        return {
            "state": lambda: {
                "gpu_fault": self._gpus.fault,
                "unreadable_gpus": self._gpus.unreadable,
                "configuration": self._file.name if isinstance(self._file, PoolSettings) else None,
                "settings_fault": self._file.fault,
                "settings_without_effect": self._file.warnings,
                "labels_fault": None if self._labels is None else self._labels.fault,
                "not_offered": self._offers.faults,
                "not_registered": self._sockets.faults,
                "claimed_gpus": sorted(self._claimed.read()),
                "owners": self._gpus.owners_of_gpus(self._config.owners),
            },
            "resources": self._sockets.show,
            "health": self._health.show,
        }


def main() -> NoReturn:
    """The console script."""
    logs.configure(service="device-plugin")

    async def serve(stop: asyncio.Event) -> None:
        await App(config.parse_config(sys.argv[1:], os.environ)).serve(stop)

    run.run(serve, prog=config.PROG)
