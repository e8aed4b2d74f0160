"""The monitor process: polls the sources, derives the usage from them, and serves it."""

import asyncio
import os
import sys
import time
from collections.abc import Coroutine, Iterator, Mapping
from dataclasses import dataclass, fields, replace
from typing import Any, NoReturn

from vgpu_daemon import logs, memory, run
from vgpu_daemon.grpc.client import PeerSocket
from vgpu_daemon.http.endpoint import Endpoint
from vgpu_daemon.kernel.boottime import boottime_s
from vgpu_daemon.kernel.procfs import Procfs
from vgpu_gpus.health.values import NodeHealth
from vgpu_gpus.idle import IdleSchedule
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_gpus.nvml.use import UsageReader
from vgpu_gpus.setup.file import StatusFile
from vgpu_kube.kubelet.device_lists import ContainerDevices
from vgpu_kube.kubelet.pod_resources import SOCKET
from vgpu_monitor import config
from vgpu_monitor.config import Config
from vgpu_monitor.history_file import HistoryFile
from vgpu_monitor.metrics import make_registry
from vgpu_monitor.policy.container_use import container_usage
from vgpu_monitor.policy.driver_limits import DriverMemory
from vgpu_monitor.policy.facts import ClaimFacts, Facts, GpuFacts, NamedContainer, VirtualMemory
from vgpu_monitor.policy.gpu_use import gpu_usage, idle_gpus, with_lost
from vgpu_monitor.policy.history import Records, list_exited, record_samples, with_histories
from vgpu_monitor.policy.limit_clock import LimitClock
from vgpu_monitor.policy.trend import Trends
from vgpu_monitor.shared_loads import UtilizationPublisher
from vgpu_monitor.sources.claims import ClaimsTree
from vgpu_monitor.sources.container_names import ContainerNames
from vgpu_monitor.sources.driver_memory import CgroupMemory
from vgpu_monitor.sources.gpus import GpuUsageSource, stuck_instances
from vgpu_monitor.sources.health import SavedHealth
from vgpu_monitor.sources.kubelet_devices import KubeletDevices
from vgpu_monitor.sources.source import READ_TIMEOUT_S, Source, threaded
from vgpu_monitor.sources.virtual_memory import VirtualMemoryLedgers
from vgpu_state import usage
from vgpu_state.ids import RuntimeId
from vgpu_state.usage import NodeUsage

_POLLS_PER_SAVE = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class Sources:
    """All data sources. Each is polled independently."""

    gpus: Source[GpuFacts]
    claims: Source[tuple[ClaimFacts, ...]]
    health: Source[NodeHealth]
    listed: Source[tuple[ContainerDevices, ...]]
    names: Source[Mapping[RuntimeId, NamedContainer]]
    virtual_memory: Source[VirtualMemory]
    driver_memory: Source[DriverMemory]
    gpu_setup: Source[Mapping[str, int]] | None

    def __iter__(self) -> Iterator[Source[Any]]:
        return (source for field in fields(self) if (source := getattr(self, field.name)) is not None)


class App:
    """One process. Construct it on the event loop."""

    def __init__(self, settings: Config) -> None:
        self._config = settings
        self._kubelet = PeerSocket(str(settings.kubelet_dir / SOCKET), peer="kubelet", clock=boottime_s)
        self._nvml = NvmlLibrary(settings.driver_root)
        self._schedule = IdleSchedule((lambda: idle_gpus(self._facts())) if settings.skips_idle_gpus else None)
        self._devices = self._make_devices()
        self._sources: Sources = self._make_sources()
        self._has_new_values = asyncio.Event()
        self._known_gpus = GpuFacts(gpus=())
        self._idle_indexes: set[int] = set()
        self._limit_clock = LimitClock(time.monotonic())
        self._trends = Trends(time.monotonic())
        self._history_file = HistoryFile(settings.debug_socket.with_name("history.json"))
        self._records: Records = {}
        self._updated_ms: int | None = None
        self._usage = self._metrics_usage = NodeUsage(node=settings.node, gpus=(), containers=())

    def _make_devices(self) -> KubeletDevices:
        settings = self._config
        dra_health, device_plugin_health = settings.health_files
        return KubeletDevices(
            self._kubelet,
            ContainerNames(settings.container_logs),
            Procfs(proc_root=settings.proc_root, cgroup_root=settings.cgroup_root),
            dra_health=dra_health,
            device_plugin_health=device_plugin_health,
        )

    def _make_sources(self) -> Sources:
        settings = self._config
        procfs = Procfs(proc_root=settings.proc_root, cgroup_root=settings.cgroup_root)
        setup = None if settings.gpu_setup_dir is None else StatusFile(settings.gpu_setup_dir, proc_root=settings.proc_root)
        gpus = GpuUsageSource(UsageReader(self._nvml, setup=setup), procfs)
        health = SavedHealth(settings.health_files, proc_root=settings.proc_root)
        ledgers = VirtualMemoryLedgers(settings.proc_root, procfs)
        cgroups = CgroupMemory(settings.cgroup_root, procfs)
        return Sources(
            gpus=threaded("nvml", lambda: gpus.read(self._schedule.begin_poll()), description="GPU usage"),
            claims=threaded("claims", ClaimsTree(settings.agent).read, description="the allocation of GPU shares"),
            health=threaded("health", health.load, description="GPU health"),
            listed=Source("pod_resources", self._devices.read, description="the allocation of whole GPUs and MIG devices"),
            names=threaded("containers", ContainerNames(settings.container_logs).read, description="the name of each container"),
            virtual_memory=threaded(
                "virtual_memory",
                lambda: ledgers.read(self._known_gpus) if settings.reads_virtual_memory else {},
                description="virtual memory usage",
                gaps=ledgers.gaps,
            ),
            driver_memory=threaded(
                "driver_memory",
                lambda: cgroups.read(self._sources.claims.value or (), self._known_gpus),
                description="the kernel's GPU memory limit",
            ),
            gpu_setup=None if setup is None else _setup_source(setup),
        )

    async def serve(self, stop: asyncio.Event) -> None:
        """Serves until `stop` is set.

        Raises:
            StartFailed: an address or a directory cannot be used.
        """
        settings = self._config
        endpoint = Endpoint(
            live=lambda: None,
            ready=self._readiness,
            directories=lambda: settings.directories,
            metrics=make_registry(
                lambda: self._metrics_usage,
                lambda: {source.name: source.fault is None for source in self._relevant_sources()},
                stuck=lambda: (self._sources.gpu_setup and self._sources.gpu_setup.value) or {},
            ),
            debug={"sources": lambda: {source.name: source.fault for source in self._sources}},
        )
        documents = {usage.PATH: lambda: usage.encode_usage(self._usage)}
        async with endpoint.serve(
            tcp=settings.http_listen, unix=settings.debug_socket, documents=documents, key=settings.http_key
        ) as debug_socket:
            debug_socket.take_name()
            memory.freeze_heap()
            if settings.shared_loads is not None:
                UtilizationPublisher(settings.shared_loads, self._nvml, idle_indexes=lambda: self._idle_indexes).start()
            self._records = await self._history_file.load()
            async with self._kubelet, run.background_tasks(self._background()):
                await stop.wait()
            await self._history_file.save_last(self._records)

    def _background(self) -> dict[str, Coroutine[Any, Any, None]]:
        """The background tasks, by name."""
        reading = {
            source.name: source.serve(every_s=self._config.poll_s, on_change=self._note_new_value) for source in self._sources
        }
        saving = self._history_file.serve(lambda: self._records, every_s=self._config.poll_s * _POLLS_PER_SAVE)
        return {**reading, "usage": self._keep_current(), "history": saving}

    def _note_new_value(self) -> None:
        self._has_new_values.set()
        if self._schedule.has_skipped_active_gpu:  # so that a new pod is not shown with an old sample
            self._sources.gpus.poll_soon()

    def _relevant_sources(self) -> list[Source[Any]]:
        """Returns the sources whose failure is a fault. Another project's device plugin stores no GPU health."""
        health = self._sources.health
        lacks_health = self._devices.has_foreign_plugin and health.value is None
        return [source for source in self._sources if not (source is health and lacks_health)]

    def _readiness(self) -> str | None:
        # A failing source does not affect readiness, because the others are still useful.
        waiting = [source.name for source in self._sources if not source.has_been_polled]
        return f"not read yet: {', '.join(waiting)}" if waiting else None

    async def _keep_current(self) -> None:
        """Rebuilds the usage whenever sources have been read, once for all that were read at about the same time."""
        while True:
            await self._has_new_values.wait()
            await asyncio.sleep(self._config.poll_s / 10)
            self._has_new_values.clear()
            self._update()

    def _update(self) -> None:
        """Adds the sources' latest values to the history, and rebuilds the usage."""
        self._known_gpus = with_lost(self._sources.gpus.value, self._known_gpus)
        facts, now_s = self._facts(), time.monotonic()
        gpus, containers = gpu_usage(facts), container_usage(facts)
        idle = idle_gpus(facts) if self._config.skips_idle_gpus else ()
        self._idle_indexes = {gpu.index for gpu in gpus if gpu.uuid in idle}
        is_complete = None not in (facts.claims, facts.listed, facts.names)
        self._records = record_samples(
            self._records, containers, passed_ms=self._passed_ms(now_s), is_complete=is_complete, gpus=facts.gpus.gpus
        )
        self._updated_ms = int(now_s * 1000)
        self._trends.add(gpus, now_s)
        self._usage = NodeUsage(
            node=self._config.node,
            gpus=tuple(map(self._trends.with_trend, gpus)),
            containers=with_histories(containers, self._records),
            unknown=tuple(source.fault for source in self._relevant_sources() if source.fault is not None),
            exited=list_exited(self._records),
        )
        self._metrics_usage = replace(self._usage, containers=self._limit_clock.count(self._usage.containers, now_s))

    def _passed_ms(self, now_s: float) -> int:
        """The observed time since the last update. It is 0 after a gap longer than a poll: the process was not running."""
        passed_ms = 0 if self._updated_ms is None else int(now_s * 1000) - self._updated_ms
        return passed_ms if passed_ms <= (2 * self._config.poll_s + READ_TIMEOUT_S) * 1000 else 0

    def _facts(self) -> Facts:
        sources = self._sources
        return Facts(
            gpus=self._known_gpus,
            claims=sources.claims.value,
            health=sources.health.value,
            listed=sources.listed.value,
            names=sources.names.value,
            virtual_memory=sources.virtual_memory.value,
            advertised=None if sources.listed.value is None else self._devices.advertised,
            driver_memory=sources.driver_memory.value,
        )


def _setup_source(setup: StatusFile) -> Source[Mapping[str, int]]:
    return threaded("gpu_setup", lambda: stuck_instances(setup), description="MIG usage", gaps=setup.fault)


def main() -> NoReturn:
    """The console script."""
    logs.configure(service="monitor")

    async def serve(stop: asyncio.Event) -> None:
        await App(config.parse_config(sys.argv[1:], os.environ)).serve(stop)

    run.run(serve, prog=config.PROG)
