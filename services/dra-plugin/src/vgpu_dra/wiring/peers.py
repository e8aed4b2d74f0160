"""Constructs what dra-plugin serves to nri-plugin and registry."""

import asyncio
import time
from collections.abc import Coroutine
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from pathlib import Path
from typing import Any

from vgpu_daemon import shutdown_barrier
from vgpu_dra.borrowing.lender import Lender
from vgpu_dra.calls import Calls
from vgpu_dra.config import Config
from vgpu_dra.driver_upgrade.on_stop import await_tenants
from vgpu_dra.feature_gates import Gate
from vgpu_dra.partitions.confirmation import GrantConfirmer
from vgpu_dra.partitions.pod_resources_client import PodResourcesClient
from vgpu_dra.peers.handover_service import HandoverService
from vgpu_dra.peers.installation import Installation
from vgpu_dra.peers.large_pods import LargePods
from vgpu_dra.peers.lazy_or_eager import ModeChooser
from vgpu_dra.peers.nri_lease import NriLease
from vgpu_dra.peers.partitions_service import PartitionsService
from vgpu_dra.peers.registrations_service import RegistrationsService
from vgpu_dra.peers.session_watch import SessionWatch
from vgpu_dra.peers.unchecked_containers import UncheckedContainers
from vgpu_dra.peers.visible_devices import NodeObjects, VisibleDevicesCheck
from vgpu_dra.startup_taint.policy import ServicesStatus
from vgpu_dra.wiring.node_state import NodeState
from vgpu_gpus.watch import InventoryCache


class PeerServices:
    """The two gRPC services, nri-plugin's lease and what depends on it, and the shutdown barrier. Constructing it does no I/O."""

    def __init__(  # noqa: PLR0913 - the last two are keyword-only
        self,
        config: Config,
        state: NodeState,
        gpus: InventoryCache,
        calls: Calls,
        kubelet: PodResourcesClient,
        *,
        lender: Lender,
        objects: NodeObjects,
    ) -> None:
        self.lease = lease = NriLease(time.monotonic)
        self.installation = Installation(Path(config.agent.root))
        unchecked = UncheckedContainers(state.procfs, self.installation)
        self.partitions = PartitionsService(
            state.synchronization,
            GrantConfirmer(kubelet, state.ledger, calls.metrics),
            calls,
            lease,
            visible_devices=VisibleDevicesCheck(kubelet, objects, calls.recorder, unchecked),
            after_removal=state.housekeeping.empty_trash_soon,
            on_runtime=state.node.note_runtime,
            on_start=lender.notice_start,
        )
        self.registrations = RegistrationsService(
            state.partitions,
            state.eager_bindings,
            gpus.users,
            calls,
            on_registration=lender.update_for,
            registered=state.registered if config.settings.lends_memory else None,
        )
        self.handover = HandoverService(state.tree.sockets)
        self._needs_registry = config.gates.is_on(Gate.CLIENT_MODE)
        self.session_watch = SessionWatch(
            lambda: lease.renewed_at_s,
            calls.recorder,
            LargePods(state.procfs).find,
            is_nri_required=config.requires_nri,
            clock=time.monotonic,
        )
        has_nri = config.gates.is_on(Gate.NRI_SUPPORT)
        self.mode = ModeChooser(lease, is_nri_supported=has_nri, is_nri_required=config.requires_nri, clock=time.monotonic)
        self._directories = (config.partitions_socket.parent, config.registrations_socket.parent)
        self._barrier = None
        if config.evicts_for_driver_upgrade and not isinstance(config.claims_from, Path):
            self._barrier = shutdown_barrier.Barrier(partial(await_tenants, config.claims_from, state.ledger))

    def services(self, *, unready: str | None, limits_fault: str | None) -> ServicesStatus:
        """dra-plugin's own state, with that of its peers."""
        return ServicesStatus(
            unready=unready,
            limits_fault=limits_fault,
            has_nri_session=self.lease.is_alive(),
            lacks_registry=self._needs_registry and not self.handover.has_receiver,
        )

    def delayed(self, stop: asyncio.Event) -> AbstractContextManager[asyncio.Event]:
        """An event that is set after `stop`, once the tenants have left for a driver upgrade."""
        return nullcontext(stop) if self._barrier is None else shutdown_barrier.delayed(stop, self._barrier.wait)

    def barrier_servers(self) -> dict[str, Coroutine[Any, Any, None]]:
        """Returns the tasks, by name, that delay the shutdown of nri-plugin and registry until the GPU pods are evicted."""
        if self._barrier is None:
            return {}
        return {f"barrier in {directory.name}": self._barrier.serve(directory) for directory in self._directories}
