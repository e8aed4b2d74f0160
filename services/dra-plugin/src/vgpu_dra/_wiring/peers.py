"""Constructs what dra-plugin serves to nri-plugin and registry."""

from __future__ import annotations

import time

from vgpu_dra.calls import Calls
from vgpu_dra.config import Config
from vgpu_dra.feature_gates import Gate
from vgpu_dra.node_state import NodeState
from vgpu_dra.partitions.kubelet_word import Confirmation
from vgpu_dra.partitions.pod_resources_client import PodResourcesClient
from vgpu_dra.peers.large_pods import LargePods
from vgpu_dra.peers.lazy_or_eager import ModeChooser
from vgpu_dra.peers.nri_lease import NriLease
from vgpu_dra.peers.partitions_service import PartitionsService
from vgpu_dra.peers.registrations_service import RegistrationsService
from vgpu_dra.peers.session_watch import SessionWatch
from vgpu_gpus.watch import Gpus


class PeerServices:
    """The two gRPC services, nri-plugin's lease, and what depends on that lease. Constructing it does no I/O."""

    def __init__(self, settings: Config, state: NodeState, gpus: Gpus, calls: Calls, kubelet: PodResourcesClient) -> None:
        self.lease = lease = NriLease(time.monotonic)
        self.partitions = PartitionsService(
            state.synchronization,
            Confirmation(kubelet, state.ledger, calls.metrics),
            calls,
            lease,
            after_removal=state.housekeeping.empty_trash_soon,
            on_runtime=state.node.note_runtime,
        )
        self.registrations = RegistrationsService(state.partitions, state.eager_bindings, gpus.users, calls)
        self.session_watch = SessionWatch(
            lambda: lease.renewed_at_s,
            calls.recorder,
            LargePods(state.procfs).find,
            is_nri_required=settings.requires_nri,
            clock=time.monotonic,
        )
        has_nri = settings.gates.is_on(Gate.NRI_SUPPORT)
        self.mode = ModeChooser(lease, is_nri_supported=has_nri, is_nri_required=settings.requires_nri, clock=time.monotonic)
