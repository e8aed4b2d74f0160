"""The services' timers that process tests set, and how a forked service applies them.

A deadline must expire only when a test wants it to, so `DEFAULTS` puts the short ones out of reach of a busy machine. Retry
intervals only delay a test, so it shortens them. Unit tests cover the shipped values on a virtual clock.

A timer is named `module:CONSTANT`, or `module:function.parameter` for the default of a keyword-only parameter.
`.field` may follow for a default that is a dataclass.
"""

import importlib
from collections.abc import Mapping
from functools import reduce
from inspect import isfunction, signature
from typing import Any

NEVER_S = 3600.0

FIRST_INVENTORY = "vgpu_dra.app:FIRST_INVENTORY_S"
NVML_DEADLINE = "vgpu_gpus.watch:REFRESH_S"
NVML_EVENTS_DEADLINE = "vgpu_gpus.health.monitor:HEARTBEAT_TIMEOUT_S"
NVML_SESSION_END = "vgpu_gpus.nvml.library:_RETURN_S"
TOPOLOGY_DEADLINE = "vgpu_device.offer_maker:_SCORES_S"
DRAIN = "vgpu_dra.app:DRAIN_S"
PREPARE_HOLD = "vgpu_dra.kubelet.dra_service:TAKE_S"
PREPARE_RETRIES = ("vgpu_dra.kubelet.retries:_FIRST_S", "vgpu_dra.kubelet.retries:_LONGEST_S")
POD_RESOURCES_DEADLINE = "vgpu_dra.partitions.pod_resources_client:PodResourcesClient.__init__.answer_s"
NRI_LEASE = "vgpu_dra.peers.nri_lease:LEASE_S"
RELAYED_EVENTS_DEADLINE = "vgpu_gpus.setup.file:_LISTENER_TIMEOUT_S"
MONITOR_SOURCE_DEADLINE = "vgpu_monitor.sources.source:READ_TIMEOUT_S"
PID_REFRESH = "vgpu_registry.pid_refresher:PERIOD_S"
HANDOVER_DRAIN = "vgpu_dra.kubelet.sockets:_HANDOVER_DRAIN_S"
KUBELET_DISCONNECT = "vgpu_dra.kubelet.sockets:_DISCONNECT_S"
RETIRE_SOCKETS = "vgpu_dra.kubelet.sockets:RETIRE_S"
STANDBY_YIELD = "vgpu_dra.wiring.standby:_YIELD_S"
OVERRUN_POLL = "vgpu_dra.overruns.watch:POLL_S"
FOREIGN_STATE_POLL = "vgpu_dra.overruns.foreign_watch:POLL_S"
IDLE_GPU_POLL = "vgpu_gpus.idle:IDLE_POLL_S"
DEFAULT_GPU_POLL = "vgpu_daemon.options:GPU_POLL.default"
DEFAULT_USAGE_POLL = "vgpu_daemon.options:USAGE_POLL.default"

_DEADLINES = (
    FIRST_INVENTORY,
    NVML_DEADLINE,
    NVML_EVENTS_DEADLINE,
    RELAYED_EVENTS_DEADLINE,
    TOPOLOGY_DEADLINE,
    POD_RESOURCES_DEADLINE,
    NRI_LEASE,
    PID_REFRESH,
    OVERRUN_POLL,
    FOREIGN_STATE_POLL,
    MONITOR_SOURCE_DEADLINE,
    "vgpu_daemon.http.active_instance:_TIMEOUT_S",
    "vgpu_device.kubelet.resource_socket:_STREAM_S",
    "vgpu_device.app:_FIRST_INVENTORY_S",
    "vgpu_dra.borrowing.lender:REGISTRATION_S",
    "vgpu_dra.claims.hardware.sharing:_TIMEOUT_S",
    "vgpu_dra.claims.pod_tracker:FETCH_S",
    "vgpu_dra.claims.upkeep:Housekeeping.serve.every_s",
    "vgpu_dra.partitions.limits_watch:_INSTALL_S",
    "vgpu_dra.partitions.pod_resources_client:_LIST_TIMEOUT_S",
    "vgpu_dra.partitions.pod_resources_client:PAUSE_S",
    "vgpu_dra.slices.stack_check:_READ_TIMEOUT_S",
    "vgpu_gpus.health.monitor:_SAVE_S",
    "vgpu_kube.pools.label_watch:_FIRST_EVENT_S",
    "vgpu_nri.lease:_RELEASE_S",
    "vgpu_nri.partitions_client:_RENEW_S",
    "vgpu_registry.registrations_client:_DEADLINE_S",
)
_INTERVALS = (
    *PREPARE_RETRIES,
    STANDBY_YIELD,
    "vgpu_dra.wiring.standby:_LONGEST_POLL_S",
    "vgpu_daemon.backoff:delays_s.first_s",
    "vgpu_device.kubelet.resource_socket:_RETRY_S",
    "vgpu_device.kubelet.resource_sockets:_POLL_S",
    "vgpu_device.offer_watch:_POLL_S",
    "vgpu_device.settings.reload:SettingsFile.serve.every_s",
    "vgpu_dra.wiring.control_plane:_POLL_S",
    "vgpu_dra.kubelet.sockets:_POLL_S",
    "vgpu_dra.pools.node_pool:_RETRY_S",
    "vgpu_dra.slices.publisher:SlicePublisher.__init__.pace.retry_s",
    "vgpu_dra.slices.publisher:SlicePublisher.__init__.pace.settle_s",
    "vgpu_gpus.health.monitor:_RELAY_S",
    "vgpu_gpus.nvml.events:_PAUSE_S",
    "vgpu_kube.pools.configuration:PoolConfiguration.serve.poll_s",
)
DEFAULTS: Mapping[str, float] = {
    **dict.fromkeys(_DEADLINES, NEVER_S),
    **dict.fromkeys(_INTERVALS, 0.05),
    "vgpu_daemon.locks:_RETRY_S": 0.01,
    "vgpu_daemon.grpc.client:PeerSocket.__init__.redial_pause_s": 0.0,
    PREPARE_HOLD: 0.0,  # one attempt
}


def apply(timers: Mapping[str, float]) -> None:
    """Sets these timers of this process, in seconds.

    Raises:
        AttributeError, KeyError: the services have no timer of that name any more.
    """
    for name, seconds in timers.items():
        module, _, path = name.partition(":")
        *parents, key = path.split(".")
        owner = reduce(_member, parents, importlib.import_module(module))
        float(_member(owner, key))  # raises unless it is a number, or an option's numeric default
        if isfunction(owner):
            owner.__kwdefaults__ = {**owner.__kwdefaults__, key: seconds}
        else:
            object.__setattr__(owner, key, seconds)  # also of a frozen dataclass


def _member(owner: Any, name: str) -> Any:
    return signature(owner).parameters[name].default if isfunction(owner) else getattr(owner, name)
