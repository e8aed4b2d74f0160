"""Assembles dra-plugin: its objects, its startup order, and the tasks that run until it exits."""

import asyncio
import os
import sys
from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path
from typing import Any

from vgpu_daemon import logs, memory, run
from vgpu_daemon.grpc.client import PeerSocket
from vgpu_daemon.http.endpoint import Endpoint
from vgpu_daemon.kernel import boottime
from vgpu_daemon.run import StartFailed
from vgpu_daemon.workers import Workers
from vgpu_dra import debug
from vgpu_dra.calls import Calls
from vgpu_dra.claims.consumers import ClaimConsumers, PodSource
from vgpu_dra.claims.lookup import ClaimLookup, ClaimSource
from vgpu_dra.claims.manifests import DirectorySource, ManifestClaims
from vgpu_dra.config import PROG, Config, parse_config
from vgpu_dra.events.documents import Reason
from vgpu_dra.events.recorder import NoRecorder, Recorder
from vgpu_dra.feature_gates import Gate
from vgpu_dra.health.disk_watch import DiskWatch
from vgpu_dra.health.reporter import HealthReporter
from vgpu_dra.kubelet.dra_service import ClaimCallHandler
from vgpu_dra.kubelet.health_service import HealthReports
from vgpu_dra.kubelet.sockets import KubeletSockets
from vgpu_dra.metrics import Metrics
from vgpu_dra.open_sockets import InheritableSockets
from vgpu_dra.partitions.limits_watch import LimitsWatch
from vgpu_dra.partitions.pod_resources_client import PodResourcesClient
from vgpu_dra.peers import sockets
from vgpu_dra.peers.handover_service import HandoverService, receiving_sockets
from vgpu_dra.peers.visible_devices import NodeObjects
from vgpu_dra.pools.node_pool import NodePool
from vgpu_dra.preconditions import label_watch, thread_ids
from vgpu_dra.slices.node_offer import NodeDevices, NodeView
from vgpu_dra.wiring import node_state, startup
from vgpu_dra.wiring.borrowing import memory_lender
from vgpu_dra.wiring.control_plane import ControlPlane
from vgpu_dra.wiring.gpus import gpu_watch, setup_file
from vgpu_dra.wiring.health import health_check, with_disk_taint
from vgpu_dra.wiring.overruns import foreign_state_watch, host_memory, overrun_watch
from vgpu_dra.wiring.peers import PeerServices
from vgpu_dra.wiring.standby import Standby
from vgpu_gpus.health.taints import Taints
from vgpu_gpus.nvml.events import EventListener
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_gpus.nvml.use import ProcessQuery
from vgpu_gpus.readings import GpuSnapshot
from vgpu_state.container_abi import Library
from vgpu_state.errors import StorageFailed
from vgpu_state.ids import GpuUuid
from vgpu_state.reader import ClaimsReader

DRAIN_S = 10.0
FIRST_INVENTORY_S = 5.0  # after that, dra-plugin serves without the GPUs: Unprepare and GetInfo do not need them


class App:
    """The dra-plugin application. Its constructor reads the boot ID and detects the cgroup version, and does no other I/O."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self._phase = "starting"
        self._boot_id = startup.boot_id(config.proc_root)
        self._metrics = Metrics()
        self._workers = Workers()
        self._nvml = NvmlLibrary(config.paths.driver_root)
        self._health = health_check(config, self._metrics)
        self._gpus = gpu_watch(
            config, self._nvml, self._health, mark=self._mark, on_change=self._gpus_changed, find_idle=self._idle_gpus
        )
        self._state = state = node_state.configured(
            config, boot_id=self._boot_id, inventory=self._gpus.inventory, gpu_processes=ProcessQuery(self._nvml).processes
        )
        state.node.builtin.is_standby = True
        self._limits = LimitsWatch(state.node.check_limits, self._workers, on_change=self._limits_changed)
        self._pool = NodePool(
            state.node,
            state.ledger,
            flags=config.offer,
            config_dir=config.config_dir,
            agent=config.agent,
            check_limits=self._limits.poll,
        )
        self._host_memory = host_memory(state, self._nvml, on_change=self._offer_changed)
        self._pod_resources = PeerSocket(str(config.pod_resources_socket), peer="kubelet", clock=boottime.boottime_s)
        kubelet = PodResourcesClient(self._pod_resources, clock=boottime.boottime_s)
        source, pods, objects, self._control_plane = self._claim_sources(kubelet)
        self._recorder: Recorder = NoRecorder() if self._control_plane is None else self._control_plane.recorder
        self._calls = Calls(self._workers, self._metrics, self._recorder)
        self._lender = memory_lender(Path(config.agent.root), state, self._nvml, self._calls)
        self._peers = PeerServices(config, state, self._gpus, self._calls, kubelet, lender=self._lender, objects=objects)
        plane = self._control_plane
        self._tracker = None if plane is None else state.pod_tracker(plane.claims, self._calls, self._pod_resources)
        self._peers.partitions.allocations = self._tracker
        self._disk = DiskWatch(
            {Path(config.agent.claims): config.settings.host.root, config.cdi_dir: config.cdi_dir},
            self._workers,
            on_change=self._offer_changed,
            on_fault=partial(self._recorder.node, Reason.DISK_UNWRITABLE),
        )
        self._overruns = overrun_watch(config, state, self._nvml, self._calls, self._lender)
        self._foreign_state = foreign_state_watch(config, state, self._nvml, self._calls, plane, self._host_memory)

        # For kubelet.
        consumers = ClaimConsumers(pods, self._workers)
        lookup = ClaimLookup(source, self._peers.mode, consumers, gpu_check=plane, gpus=self._gpus, health=self._health.current)
        dra = ClaimCallHandler(
            state.claims,
            lookup,
            self._calls,
            after_removal=self._claim_removed,
            on_new_claim=(lambda _allocation, _pods: None) if plane is None else plane.wakeup.note_claim,
            admit=self._lender.update_for_claim,
        )
        reports = HealthReports(self._health, self._gpus.inventory, pool=config.node_name)
        self._inheritable = InheritableSockets(config.descriptor_store)
        self._successors = HandoverService(self._inheritable)
        self._kubelet = KubeletSockets(dra, reports, config.kubelet, self._inheritable, clock=boottime.boottime_s)
        self._standby = Standby(
            config,
            gpu_fault=self._gpu_fault,
            limits_fault=self._limits_fault_now,
            control_plane=plane,
            inherited=self._inheritable,
        )

    def _claim_sources(self, kubelet: PodResourcesClient) -> tuple[ClaimSource, PodSource, NodeObjects, ControlPlane | None]:
        """Where claims and pods are looked up. With a directory of manifests there is no control plane."""
        claims_from = self._config.claims_from
        if isinstance(claims_from, Path):
            manifests = DirectorySource(ManifestClaims(claims_from))
            return manifests, manifests, manifests, None
        view = NodeView(
            inventory=self._gpus.inventory,
            taints=self._taints,
            used=self._state.devices_in_use,
            limits_fault=lambda: self._limits.fault,
            conflicting_socket=lambda: self._kubelet.conflicting_driver_socket(),
            pool_settings=self._pool.settings,
            held_back=self._host_memory.held_back,
            measure=self._host_memory.measure_new_gpus,
        )
        offer = NodeDevices(view, self._config.offer, self._metrics)
        control_plane = ControlPlane(
            claims_from,
            offer,
            self._metrics,
            plugin_devices=kubelet.plugin_devices,
            pool=self._pool,
            awaits_library=lambda: self._limits.awaits_library,
        )
        return control_plane.claims, control_plane.pods, control_plane.node_objects, control_plane

    async def serve(self, stop: asyncio.Event) -> None:
        """Takes the writer lock, recovers the claims, serves until `stop` is set, then drains.

        Raises:
            StartFailed: a path, a permission or a socket that dra-plugin needs is missing.
        """
        startup.warn_of_host_proc(self._state.node.settings)
        startup.warn_of_unlinked_nodes(self._config.paths.dev_root)
        startup.check_host_manager_dir(self._config.agent, self._config.settings.host, self._state.procfs)
        startup.make_tree(self._state.tree)
        startup.make_registry_directory(self._config.registry_dir)
        startup.make_plugin_directory(self._config.kubelet)
        self._register_metrics()
        endpoint = Endpoint(
            live=lambda: None,
            ready=self._readiness,
            directories=lambda: self._config.directories,
            metrics=self._metrics.registry,
            debug=self._debug(),
        )
        config = self._config
        async with endpoint.serve(tcp=config.http_listen, unix=config.debug_socket, key=config.http_key) as debug_socket:
            # This precedes the writer lock, because the previous dra-plugin serves until then, and NVML's first response may take
            # seconds.
            await self._gpus.refresh(patience_s=FIRST_INVENTORY_S)
            await self._limits.poll()  # probes the library now, so that the takeover finds the verdict cached
            memory.freeze_heap()  # an early call shortens the one below, during which kubelet waits
            await self._become_writer(stop)
            if stop.is_set():
                self._inheritable.abandon()
                return
            debug_socket.take_name()
            await self._recover()
            memory.freeze_heap()
            await self._serve_all(stop)

    async def _become_writer(self, stop: asyncio.Event) -> None:
        config = self._config
        open_sockets = {config.handover_socket: self._state.tree.sockets, config.successor_socket: self._inheritable}
        standby_tasks = {"gpus": self._gpus.serve(every_s=config.gpu_poll_s)}
        if self._control_plane is not None:
            standby_tasks["control plane"] = self._control_plane.prepare()
        async with receiving_sockets(open_sockets), run.background_tasks(standby_tasks):
            self._phase = "waiting for the writer lock"
            await self._standby.wait(stop)

    async def _recover(self) -> None:
        self._phase = "recovering"
        state, reader = self._state, ClaimsReader(self._config.agent)
        state.node.builtin.is_standby = False
        try:
            await self._workers.run(
                lambda: startup.recover(state.tree, reader, state.ledger, boot_id=self._boot_id, clock=boottime.boottime_s)
            )
        except StorageFailed as exc:
            raise StartFailed(f"cannot recover the claims tree: {exc}") from exc
        await self._workers.run(self._pool.recover)
        await self._workers.run(state.registered.recover)
        await self._workers.run(partial(self._peers.installation.recover, boot_id=self._boot_id, now_s=boottime.boottime_s()))
        await self._lender.recover()
        await self._workers.run(state.claims.reservations.recover)
        await self._workers.run(partial(state.claims.hardware.sharing.withdraw_orphaned_plans, self._config.offer.owners))
        self._metrics.events.labels("claim_quarantined").inc(len(state.ledger.quarantined))
        startup.report_quarantined(state.ledger, self._recorder)
        await self._disk.poll()  # before the first ResourceSlices are written, and before the trash frees any space
        state.housekeeping.empty_trash_soon()
        await self._health.load(self._workers, boot_id=self._boot_id)
        state.housekeeping.restore_specs_soon()

    async def _serve_all(self, stop: asyncio.Event) -> None:
        nri = sockets.serve_nri_plugin(self._config.partitions_socket, self._peers.partitions, self._inheritable)
        registry = sockets.serve_registry(self._config.registrations_socket, self._peers.registrations, self._inheritable)
        await self._limits.poll()  # before the first ResourceSlices are written
        self._phase = "serving"
        self._peers.mode.begin()
        try:
            async with self._pod_resources, run.background_tasks(self._background()):
                await self._kubelet.serve(stop, drain_s=DRAIN_S, has_successor=lambda: self._successors.has_receiver)
        finally:
            self._phase = "draining"
            async with asyncio.TaskGroup() as draining:
                draining.create_task(registry.stop(sockets.DRAIN_S))
                draining.create_task(nri.stop(sockets.DRAIN_S))
            await self._workers.run(self._state.registered.save)

    def _background(self) -> dict[str, Coroutine[Any, Any, None]]:
        """Returns the background tasks, by name."""
        tasks = {
            "handover": self._peers.handover.serve(self._config.handover_socket),
            "successors": self._successors.serve(self._config.successor_socket, mode=0o600),
            "gpus": self._gpus.serve(every_s=self._config.gpu_poll_s),
            "health": self._health.serve(
                lambda handler: EventListener(self._nvml, handler),
                self._workers,
                on_change=HealthReporter(
                    self._recorder, on_taints=self._offer_changed, before_reboot=self._health.taints_before_reboot
                ).report,
                poll_soon=self._gpus.poll_soon,
            ),
            "housekeeping": self._state.housekeeping.serve(),
            "limits": self._limits.serve(every_s=self._config.gpu_poll_s),
            "disk": self._disk.serve(every_s=self._config.gpu_poll_s, on_recovery=self._finish_recovery),
            "labels": label_watch.serve(self._state.node.labels, self._workers),
            "library": self._state.node.hooks.serve(every_s=self._config.gpu_poll_s, on_change=self._limits.poll),
            "overruns": self._overruns.serve(),
            "loans": self._lender.serve(),
            "foreign state": self._foreign_state.serve(),
            "reservations": self._state.claims.reservations.serve(
                self._recorder, taints=self._taints, on_change=self._offer_changed
            ),
            **self._peers.barrier_servers(),
        }
        if self._state.node.settings.has_shares and self._config.settings.library is Library.EXTERNAL:
            on_warning = partial(self._recorder.node, Reason.THREAD_IDS)
            tasks["thread IDs"] = thread_ids.warn_of_thread_ids(self._gpus.inventory, on_warning)
        if self._config.gates.is_on(Gate.NRI_SUPPORT):  # without NRI, nri-plugin's absence is no fault
            tasks["session watch"] = self._peers.session_watch.serve()
        if (plane := self._control_plane) is not None and self._tracker is not None:
            tasks |= self._state.collectors(plane.claims, self._calls, self._tracker)
            tasks["control plane"] = plane.serve()
            if self._config.monitor_socket is not None:
                tasks["usage"] = plane.publish_usage(
                    self._state.ledger.records, self._config.monitor_socket, per_minute=self._config.usage_writes_per_minute
                )
            if self._config.removes_startup_taint:
                tasks["startup taint"] = plane.remove_startup_taint(
                    lambda: self._peers.services(unready=self._serving_fault(), limits_fault=plane.limits_fault),
                    self._limits.poll,
                )
        return tasks

    def _claim_removed(self) -> None:
        self._state.housekeeping.empty_trash_soon()
        self._lender.notice_release()
        self._host_memory.update()  # before the scheduler allocates a share again that reached into the held-back memory

    def _finish_recovery(self) -> None:
        """Records the boot ID, which `startup.recover` omits on a full disk. Idempotent."""
        self._state.tree.note_boot(self._boot_id)

    def _taints(self) -> Taints:
        """The taints of unhealthy and reserved devices, and that of an unwritable disk on every GPU."""
        return self._state.claims.reservations.with_taints(with_disk_taint(self._health.taints(), self._disk, self._gpus))

    async def _limits_fault_now(self) -> str | None:
        """Checks everything, so that an update stops at a node whose driver this release's library cannot limit."""
        await self._state.node.hooks.poll()
        await self._limits.poll()
        return self._limits.fault

    def _idle_gpus(self) -> set[GpuUuid]:
        ledger = self._state.ledger
        if self._phase != "serving" or ledger.quarantined:  # the claims' GPUs are unknown
            return set()
        held = {result.gpu_uuid for record in list(ledger.records.values()) for result in record.results}
        return self._gpus.skippable_gpus() - held - self._health.suspect_gpus()

    def _mark(self, snapshot: GpuSnapshot) -> GpuSnapshot:
        return self._state.node.driver_support.mark(snapshot)

    def _gpus_changed(self) -> None:
        self._state.housekeeping.restore_specs_soon()
        self._offer_changed()

    def _limits_changed(self) -> None:
        """Also restores the CDI specs, which keep the previous library while the node's is unusable."""
        if self._phase == "serving":
            self._state.housekeeping.restore_specs_soon()
        self._offer_changed()

    def _offer_changed(self) -> None:
        if self._control_plane is not None:
            self._control_plane.offer_changed()

    def _readiness(self) -> str | None:
        if self._phase == "waiting for the writer lock":
            return self._standby.fault
        return self._serving_fault() or (None if self._control_plane is None else self._control_plane.why_unpublished)

    def _serving_fault(self) -> str | None:
        if self._phase != "serving":
            return self._phase
        slice_fault = None if self._control_plane is None else self._control_plane.fault
        # A node that cannot enforce limits, or has a full disk, stays Ready: its taints keep pods away.
        return self._gpu_fault() or slice_fault or self._kubelet.registration.fault or self._peers.session_watch.fault

    def _gpu_fault(self) -> str | None:
        return self._gpus.fault or self._state.node.why_cuda_fails()

    def _register_metrics(self) -> None:
        """Registers the metrics whose values are computed at each scrape."""
        self._metrics.watch(self._state.ledger)
        self._metrics.show_gates(self._config.gates.states())
        dev_root, health, gpus, plane = self._config.paths.dev_root, self._health, self._gpus, self._control_plane
        self._metrics.watch_gpus(dev_root, quiet_s=lambda: health.quiet_s, unreadable=lambda: len(gpus.unreadable))
        self._metrics.watch_gpu_setup(setup_file(self._config))
        self._metrics.watch_taints(self._taints)
        self._metrics.watch_limits(lambda: self._limits.fault if plane is None else plane.limits_fault)
        node, pool, limits = self._state.node, self._pool, self._limits
        self._metrics.watch_library(lambda: node.library_info(is_usable=not limits.fault) if pool.needs_limits() else None)
        self._metrics.watch_driver_limits(node.missing_for_driver_limits)

    def _debug(self) -> dict[str, Callable[[], Any]]:
        return {
            "state": lambda: {
                "phase": self._phase,
                "gpu_fault": self._gpus.fault,
                "limits_fault": self._limits.fault,
                "disk_fault": self._disk.fault,
                "api_fault": None if self._control_plane is None else self._control_plane.api_fault,
                "unreadable_gpus": self._gpus.unreadable,
                "lost_gpus": self._gpus.lost,
                "owners": self._gpus.owners_of_gpus(self._config.offer.owners),
                "published_devices": None if self._control_plane is None else self._control_plane.published_devices(),
                **({} if self._control_plane is None else self._control_plane.show_devices()),
                "boot_id": self._boot_id,
                "nri_session": self._state.partitions.synchronized_session,
                "is_nri_alive": self._peers.lease.is_alive(),
                **self._pool.show(),
            },
            "feature_gates": self._config.gates.states,
            "claims": lambda: debug.claims(self._state.ledger),
            "partitions": lambda: debug.partitions(self._state.ledger),
            "health": self._health.show,
            "calls": self._calls.recent,
        }


def main() -> None:
    """The console script."""
    os.umask(0o022)  # so that files get exactly the modes that the code requests
    logs.configure(service="dra-plugin")

    async def serve(stop: asyncio.Event) -> None:
        app = App(parse_config(sys.argv[1:], os.environ))
        with app._peers.delayed(stop) as released:  # noqa: SLF001
            await app.serve(released)

    run.run(serve, prog=PROG)
