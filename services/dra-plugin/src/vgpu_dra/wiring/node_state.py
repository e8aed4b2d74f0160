"""Assembles the claims and partitions of this node: one ledger, one tree on disk, and the operations on both."""

from collections.abc import Callable, Coroutine
from dataclasses import replace
from functools import partial
from typing import Any

from vgpu_daemon.grpc.client import PeerSocket
from vgpu_daemon.kernel import boottime
from vgpu_daemon.kernel.procfs import Procfs, has_only_cgroup_v2
from vgpu_dra.calls import Calls
from vgpu_dra.claims.api import ApiClaims
from vgpu_dra.claims.hardware.devices import DeviceSetup
from vgpu_dra.claims.hardware.gpu_setup_client import SetupClient
from vgpu_dra.claims.orphans import OrphanedExtensions
from vgpu_dra.claims.pod_tracker import PodTracker
from vgpu_dra.claims.policy import occupancy
from vgpu_dra.claims.prepared import PreparedClaims
from vgpu_dra.claims.upkeep import Housekeeping
from vgpu_dra.claims.vanished import LocalUsers, VanishedClaims, report_removed
from vgpu_dra.config import Config
from vgpu_dra.feature_gates import compatibility_mode
from vgpu_dra.partitions.driver_limits.support import DriverSupport
from vgpu_dra.partitions.holders import PartitionHolders
from vgpu_dra.partitions.node import GpuProcesses, NodeFacts
from vgpu_dra.partitions.operations import Partitions
from vgpu_dra.partitions.registered import RegisteredProcesses
from vgpu_dra.partitions.registration import EagerBindings
from vgpu_dra.partitions.synchronization import Synchronization
from vgpu_dra.tree.files import ClaimsTree
from vgpu_dra.tree.ledger import Ledger
from vgpu_gpus.inventory import Inventory
from vgpu_kube.kubelet.pod_resources import list_containers
from vgpu_state.claims import ClaimRef
from vgpu_state.ids import DeviceName

_LIST_S = 10.0


class NodeState:
    """The node's ledger, tree and operations. Its constructor does no I/O.

    `clock` returns seconds since boot. `ledger` is empty until `startup.recover` has filled it.
    """

    def __init__(  # noqa: PLR0913
        self,
        node: NodeFacts,
        tree: ClaimsTree,
        procfs: Procfs,
        ledger: Ledger,
        *,
        clock: Callable[[], float],
        hardware: DeviceSetup,
    ) -> None:
        self.node = node
        self.tree = tree
        self.procfs = procfs
        self.ledger = ledger
        self.registered = RegisteredProcesses(tree.manager_dir, ledger, procfs)
        self.holders = holders = PartitionHolders(ledger=ledger, files=tree, node=node, procfs=procfs, clock=clock)
        self.partitions = Partitions(ledger=ledger, files=tree, node=node, holders=holders, clock=clock)
        self.synchronization = Synchronization(ledger=ledger, partitions=self.partitions, holders=holders, files=tree, node=node)
        self.eager_bindings = EagerBindings(ledger=ledger, holders=holders, clock=clock)
        self.claims = PreparedClaims(ledger=ledger, files=tree, node=node, holders=holders, clock=clock, hardware=hardware)
        self.housekeeping = Housekeeping(
            trash=tree,
            ledger=ledger,
            claims=self.claims,
            may_have_processes=holders.may_have_processes,
            driver_limits=holders.driver_limits,
        )

    def pod_tracker(self, api: ApiClaims, calls: Calls, kubelet: PeerSocket) -> PodTracker:
        """Builds the tracker of the pods that join prepared claims. `kubelet` serves PodResources."""
        return PodTracker(
            source=api,
            claims=self.claims,
            users=self.holders.users,
            ledger=self.ledger,
            procfs=self.procfs,
            workers=calls.workers,
            list_containers=partial(list_containers, kubelet, deadline_s=_LIST_S),
            recorder=calls.recorder,
        )

    def collectors(self, api: ApiClaims, calls: Calls, tracker: PodTracker) -> dict[str, Coroutine[Any, Any, None]]:
        """The background tasks that release what the API server no longer has, by name."""

        def on_removed(claim: ClaimRef) -> None:
            report_removed(claim, calls.recorder, calls.metrics)
            self.housekeeping.empty_trash_soon()

        users = LocalUsers(list_containers=tracker.list_containers, running_container=self.holders.running_container)
        vanished = VanishedClaims(
            api, self.claims, self.ledger, calls.workers, on_removed=on_removed, recorder=calls.recorder, users=users
        )
        orphaned = OrphanedExtensions(api, self.claims.extensions, self.ledger, calls.workers)
        return {"vanished claims": vanished.serve(), "orphaned extensions": orphaned.serve(), "claim pods": tracker.serve()}

    def devices_in_use(self) -> frozenset[DeviceName]:
        """Returns the published names of the devices that claims occupy."""
        return occupancy.devices_in_use(list(self.ledger.records.values()))


def configured(config: Config, *, boot_id: str, inventory: Callable[[], Inventory], gpu_processes: GpuProcesses) -> NodeState:
    """Builds the node state for `config`. It reads the cgroup file system to detect the cgroup version."""
    mode = compatibility_mode(config.gates, has_only_cgroup_v2=has_only_cgroup_v2(config.cgroup_root))
    settings = replace(config.settings, compatibility=mode)
    ledger = Ledger()
    setup = None if config.gpu_setup_dir is None else SetupClient(config.gpu_setup_dir)
    return NodeState(
        NodeFacts(
            agent=config.agent,
            settings=settings,
            paths=config.paths,
            boot_id=boot_id,
            inventory=inventory,
            gpu_processes=gpu_processes,
            driver_support=DriverSupport(config.cgroup_root, is_enabled=config.offer.has_driver_limits),
            requires_nri=config.requires_nri,
        ),
        ClaimsTree(config.agent, config.cdi_dir),
        Procfs(proc_root=config.proc_root, cgroup_root=config.cgroup_root),
        ledger,
        clock=boottime.boottime_s,
        hardware=DeviceSetup(ledger, setup, config.mps_dir),
    )
