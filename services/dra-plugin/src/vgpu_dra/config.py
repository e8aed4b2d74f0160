"""The options of dra-plugin, from the command line and the environment, checked once."""

import socket
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from vgpu_daemon import options, sockets
from vgpu_daemon.keeper import DescriptorStore
from vgpu_daemon.run import BadUsage
from vgpu_dra.feature_gates import FeatureGates, Gate, parse_feature_gates
from vgpu_dra.kubelet.paths import KubeletPaths
from vgpu_dra.settings import (
    MigSettings,
    NodeSettings,
    PublishSettings,
    Ratios,
    parse_compute_policies,
    parse_ratio,
)
from vgpu_gpus import xids
from vgpu_gpus.driver.catalog import parse_share_capabilities
from vgpu_gpus.driver.toolkit import parse_toolkit_dir
from vgpu_gpus.driver_files import NodePaths
from vgpu_gpus.owners import parse_owners
from vgpu_kube.kubelet.pod_resources import SOCKET
from vgpu_kube.pods import container_rules
from vgpu_state import ids
from vgpu_state.claims import DeviceKind
from vgpu_state.container_abi import Library
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import NodeName, PodUid
from vgpu_state.layout import Layout

PROG = "vgpu-dra-plugin"
OPTIONS = (
    options.MANAGER_DIR,
    options.HOST_MANAGER_DIR,
    options.RUN_DIR,
    options.KUBELET_DIR,
    options.CDI_DIR,
    options.DRIVER_ROOT,
    options.HOST_DRIVER_ROOT,
    options.DEV_ROOT,
    options.HOST_DEV_ROOT,
    options.TOOLKIT_DIR,
    options.SHARE_DRIVER_CAPABILITIES,
    options.LIBRARY,
    options.PROC_ROOT,
    options.CGROUP_ROOT,
    options.CLAIMS_FROM,
    options.RUNTIME_HANDLERS,
    options.ALLOW_PRIVILEGED,
    options.COMPUTE_POLICIES,
    options.THROTTLE_WITHOUT_CORES,
    options.NODE_NAME,
    options.POD_UID,
    options.GPUS,
    options.DEVICE_PLUGIN_GPUS,
    options.GPU_POLL,
    options.ADDITIONAL_XIDS_TO_IGNORE,
    options.DEVICE_CORES_RATIO,
    options.DEVICE_MEMORY_RATIO,
    options.CONFIG_DIR,
    options.DEVICE_KIND_WITHOUT_COUNTERS,
    options.FEATURE_GATES,
    options.REQUIRE_NRI,
    options.EVICT_FOR_DRIVER_UPGRADE,
    options.REMOVE_STARTUP_TAINT,
    options.PUBLISH_USAGE,
    options.USAGE_WRITES_PER_MINUTE,
    options.STOP_OVERRUNS,
    options.BORROWING,
    options.ADMIN_DEVICE,
    options.GPU_SETUP_DIR,
    options.MPS_DIR,
    options.HOST_MPS_DIR,
    options.HTTP_LISTEN,
    options.PUBLIC_METRICS,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """Paths, settings and addresses of one dra-plugin."""

    agent: Layout
    settings: NodeSettings
    offer: PublishSettings
    paths: NodePaths
    run_dir: Path
    kubelet: KubeletPaths
    kubelet_dir: Path
    cdi_dir: Path
    proc_root: Path
    cgroup_root: Path
    claims_from: Path | NodeName  # a directory of manifests, or this node's name if claims come from the API server
    http_listen: str
    node_name: str  # also the name of this node's device pool, as reported to kubelet
    gpu_poll_s: float
    xid_rules: xids.XidRules
    gates: FeatureGates
    requires_nri: bool  # whether a claim with shares is rejected rather than prepared without NRI
    descriptor_store: DescriptorStore | None
    config_dir: Path | None  # set only with an API server, because a node label selects the configuration
    evicts_for_driver_upgrade: bool
    removes_startup_taint: bool
    monitor_socket: Path | None  # None if usage is not published
    usage_writes_per_minute: int
    gpu_setup_dir: Path | None  # None on a node without gpu-setup
    mps_dir: Path | None  # None on a node without components/mps
    stops_overruns: bool
    skips_idle_gpus: bool
    http_key: str  # "" if requests need none

    @property
    def pod_resources_socket(self) -> Path:
        """The socket of kubelet's PodResources API."""
        return self.kubelet_dir / SOCKET

    @property
    def partitions_socket(self) -> Path:
        return self.run_dir / "partitions" / "claims.sock"

    @property
    def registrations_socket(self) -> Path:
        return self.run_dir / "registrations" / "claims.sock"

    @property
    def handover_socket(self) -> Path:
        """The socket on which registry gets the registration sockets."""
        return self.registrations_socket.with_name("listen.sock")

    @property
    def directories(self) -> tuple[Path, ...]:
        """What dra-plugin writes to or reads from on the host, except the file systems of the kernel."""
        private = (self.partitions_socket.parent, self.registrations_socket.parent, self.debug_socket.parent, self.registry_dir)
        kubelet_dirs = (self.kubelet.service.parent, self.kubelet.registration.parent, self.kubelet_dir / "pod-resources")
        return (Path(self.agent.root), self.cdi_dir, self.paths.driver_root / "usr", *private, *kubelet_dirs)

    @property
    def successor_socket(self) -> Path:
        """The socket on which the next dra-plugin gets the sockets of this one. Only dra-plugin and kubelet use the directory."""
        return self.kubelet.service.with_name("next.sock")

    @property
    def registry_dir(self) -> Path:
        """Where registry has its lock and its debug socket."""
        return self.run_dir / "registry"

    @property
    def debug_socket(self) -> Path:
        return self.run_dir / "debug" / "dra.sock"


def parse_config(argv: Sequence[str], environ: Mapping[str, str]) -> Config:
    """Parses the command line and the environment.

    Raises:
        BadUsage: a value is malformed. The message names the option.
    """
    given = options.parse(PROG, OPTIONS, argv, environ)
    host = Layout(PurePosixPath(options.absolute_path(given, options.HOST_MANAGER_DIR)))
    cdi_dir = options.absolute_path(given, options.CDI_DIR)
    kubelet_dir = options.absolute_path(given, options.KUBELET_DIR)
    run_dir = options.absolute_path(given, options.RUN_DIR)
    try:
        policies = parse_compute_policies(given["compute-policies"])
        capabilities = parse_share_capabilities(given["share-driver-capabilities"])
        toolkit = parse_toolkit_dir(given["toolkit-dir"], disabled_hooks=environ.get("CDI_DISABLE_HOOKS", ""))
        xid_rules = xids.parse_rules(environ, ignored=given["additional-xids-to-ignore"])
    except MalformedInput as exc:
        raise BadUsage(str(exc)) from exc
    node_name = given["node-name"] or socket.gethostname().lower()  # kubelet also lowercases the host name
    driver_root = options.absolute_path(given, options.DRIVER_ROOT)
    gates = _gates(given["feature-gates"])
    offer = _offer(given, gates)
    has_pools = given["config-dir"] != "" and given["claims-from"] == "api"
    config = Config(
        agent=Layout(PurePosixPath(options.absolute_path(given, options.MANAGER_DIR))),
        settings=NodeSettings(
            host=host,
            library=Library(options.choice(given, options.LIBRARY, tuple(Library))),
            private_paths=container_rules.private_paths(
                manager_dir=host.root, cdi_dir=cdi_dir, run_dir=run_dir, kubelet_dir=kubelet_dir
            ),
            runtime_handlers=options.patterns(given, options.RUNTIME_HANDLERS),
            allows_privileged=options.flag(given, options.ALLOW_PRIVILEGED),
            ratios=offer.ratios,
            has_shares=offer.has_shares,
            shares_loads=gates.is_on(Gate.SHARED_SM_WATCHER),
            compute_policies=policies,
            throttles_without_cores=options.flag(given, options.THROTTLE_WITHOUT_CORES),
            lends_memory=options.flag(given, options.BORROWING),
            share_capabilities=capabilities,
            hotplug=offer.owners if offer.has_hotplug else None,
            host_mps_root=options.absolute_path(given, options.HOST_MPS_DIR) if given["host-mps-dir"] else None,
            owners=offer.owners,
            has_dynamic_mig=gates.is_on(Gate.DYNAMIC_MIG),
        ),
        offer=offer,
        paths=NodePaths(
            driver_root=driver_root,
            host_driver_root=options.absolute_path(given, options.HOST_DRIVER_ROOT) if given["host-driver-root"] else driver_root,
            dev_root=options.absolute_path(given, options.DEV_ROOT),
            host_dev_root=options.absolute_path(given, options.HOST_DEV_ROOT) if given["host-dev-root"] else None,
            toolkit=toolkit,
            proc_root=options.absolute_path(given, options.PROC_ROOT),
        ),
        run_dir=run_dir,
        kubelet_dir=kubelet_dir,
        kubelet=KubeletPaths.below(kubelet_dir, pod_uid=_pod_uid(given["pod-uid"])),
        cdi_dir=cdi_dir,
        proc_root=options.absolute_path(given, options.PROC_ROOT),
        cgroup_root=options.absolute_path(given, options.CGROUP_ROOT),
        claims_from=_node(node_name) if given["claims-from"] == "api" else options.absolute_path(given, options.CLAIMS_FROM),
        http_listen=given["http-listen"],
        http_key=options.http_key(given),
        node_name=node_name,
        gpu_poll_s=options.seconds(given, options.GPU_POLL),
        skips_idle_gpus=not options.is_set(options.GPU_POLL, argv, environ),
        xid_rules=xid_rules,
        gates=gates,
        requires_nri=offer.needs_nri,
        descriptor_store=DescriptorStore.of_supervisor(environ),
        config_dir=options.absolute_path(given, options.CONFIG_DIR) if has_pools else None,
        evicts_for_driver_upgrade=options.flag(given, options.EVICT_FOR_DRIVER_UPGRADE),
        removes_startup_taint=options.flag(given, options.REMOVE_STARTUP_TAINT),
        monitor_socket=run_dir / "monitor" / "monitor.sock" if options.flag(given, options.PUBLISH_USAGE) else None,
        usage_writes_per_minute=options.integer(given, options.USAGE_WRITES_PER_MINUTE, least=1, most=600),
        gpu_setup_dir=options.absolute_path(given, options.GPU_SETUP_DIR) if given["gpu-setup-dir"] else None,
        mps_dir=options.absolute_path(given, options.MPS_DIR) if given["host-mps-dir"] else None,
        stops_overruns=options.flag(given, options.STOP_OVERRUNS),
    )
    if config.removes_startup_taint and isinstance(config.claims_from, Path):
        raise BadUsage("--remove-startup-taint needs an API server: set --claims-from=api, or set the option to false")
    if config.requires_nri and not gates.is_on(Gate.NRI_SUPPORT):
        raise BadUsage(
            "--require-nri is true, but the feature gate NRISupport is disabled: enable the gate, or set the option to false"
        )
    for path in (config.partitions_socket, config.registrations_socket):
        sockets.check_path(path, option=options.RUN_DIR.name)
    sockets.check_path(config.successor_socket, option=options.KUBELET_DIR.name)
    return config


def _pod_uid(given: str) -> PodUid | None:
    try:
        return ids.parse_pod_uid(given) if given else None
    except MalformedInput as exc:
        raise BadUsage(f"{exc} (--pod-uid)") from exc


def _gates(given: str) -> FeatureGates:
    try:
        return parse_feature_gates(given)
    except MalformedInput as exc:
        raise BadUsage(f"--feature-gates is {given!r}: {exc}") from exc


def _offer(given: Mapping[str, str], gates: FeatureGates) -> PublishSettings:
    kind = options.choice(given, options.DEVICE_KIND_WITHOUT_COUNTERS, (DeviceKind.VGPU, DeviceKind.GPU))
    ratios = Ratios(
        cores_percent=_ratio(given, options.DEVICE_CORES_RATIO), memory_percent=_ratio(given, options.DEVICE_MEMORY_RATIO)
    )
    try:
        owners = parse_owners(gpus=given["gpus"], device_plugin_gpus=given["device-plugin-gpus"])
    except MalformedInput as exc:
        raise BadUsage(str(exc)) from exc
    return PublishSettings(
        owners=owners,
        ratios=ratios,
        kind_without_counters=DeviceKind(kind),
        has_shares=gates.is_on(Gate.VGPU_SUPPORT),
        needs_nri=options.flag(given, options.REQUIRE_NRI),
        is_resizable=gates.is_on(Gate.NRI_SUPPORT),
        has_hotplug=gates.is_on(Gate.HOTPLUG),
        has_driver_limits=gates.is_on(Gate.DRIVER_LIMITS),
        mig=MigSettings(is_dynamic=gates.is_on(Gate.DYNAMIC_MIG)),
        has_admin_device=options.flag(given, options.ADMIN_DEVICE),
    )


def _ratio(given: Mapping[str, str], option: options.Option) -> int:
    try:
        return parse_ratio(given[option.name])
    except MalformedInput as exc:
        raise BadUsage(f"--{option.name} is {exc}") from exc


def _node(given: str) -> NodeName:
    try:
        return ids.parse_node_name(given)
    except MalformedInput as exc:
        raise BadUsage(f"{exc} (--node-name)") from exc
