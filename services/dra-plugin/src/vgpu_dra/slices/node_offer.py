"""Computes the devices that this node publishes. A GPU is tainted if it is unhealthy, or another GPU stack advertises it too.

Shares are tainted while the node cannot enforce their limits.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import structlog

from vgpu_daemon.faults import Fault
from vgpu_dra.metrics import Metrics
from vgpu_dra.preconditions.runtime import Runtime
from vgpu_dra.settings import MigSettings, PublishSettings, describe_shares_fault
from vgpu_dra.slices.policy import devices, dynamic_mig, host_memory, other_stacks
from vgpu_dra.slices.policy.devices import PublishedDevices
from vgpu_dra.slices.policy.features import Features
from vgpu_dra.slices.policy.other_stacks import NodeObject, OtherStack, StackEvidence
from vgpu_dra.slices.policy.slice_documents import Document
from vgpu_dra.slices.retirement import PlacementRetirement
from vgpu_gpus.health.taints import Taints
from vgpu_gpus.inventory import Gpu, Inventory
from vgpu_gpus.owners import Owner
from vgpu_kube.allocation import Allocation
from vgpu_state.ids import DeviceName

_log = structlog.get_logger()


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeView:
    """Functions that return the node's current state.

    `inventory` returns its GPUs, `taints` those of the unhealthy ones, and `used` the devices that claims occupy. `limits_fault`
    returns why the node cannot enforce limits. `conflicting_socket` returns the socket of another DRA driver with our name, or
    None. `pool_settings` returns the node pool's settings for an API server with the given features, which replace those of the
    flags. `held_back` returns the memory for processes outside pods, which `measure` first reads from a new GPU.
    """

    inventory: Callable[[], Inventory]
    taints: Callable[[], Taints]
    used: Callable[[], Collection[DeviceName]]
    limits_fault: Callable[[], str | None]
    conflicting_socket: Callable[[], Path | None]
    pool_settings: Callable[[Features], PublishSettings]
    held_back: Callable[[], Mapping[Gpu, host_memory.HeldBack]]
    measure: Callable[[], Awaitable[None]]


class NodeDevices:
    """Computes the devices to publish from the node's state (`view`) and the operator's `settings`."""

    def __init__(self, view: NodeView, settings: PublishSettings, metrics: Metrics) -> None:
        self._view = view
        self.measure = view.measure
        self._settings = settings
        self._metrics = metrics
        self._other_slices: Sequence[Document] = ()
        self._plugin_devices: Mapping[str, Collection[str]] = {}
        self._stacks: tuple[OtherStack, ...] = ()
        self._stack_fault = Fault()
        self._runtime = Runtime()
        self._offer_beside: Callable[[Collection[DeviceName]], PublishedDevices] | None = None
        self._offered: PublishedDevices | None = None
        self._used: Collection[DeviceName] = ()  # that `_offered` is known to be current for
        self.retirement = PlacementRetirement()
        self.mig_fault = Fault()
        self._mig_layout = ""
        self.wants_placements = asyncio.Event()  # stays set

    @property
    def fault(self) -> str | None:
        """Which other stacks advertise our GPUs, as a message for the operator. None while there are none."""
        return other_stacks.fault(self._stacks)

    @property
    def limits_fault(self) -> str | None:
        """Why the node cannot serve shares, as a message for the operator. None while it can."""
        # The Node names the runtime before nri-plugin does, so the first slices already have the taint.
        return self._view.limits_fault() or describe_shares_fault(self._runtime.fault)

    def devices(self, features: Features, node: NodeObject, of_others: Sequence[Document]) -> PublishedDevices:
        """The devices for an API server with these features.

        Raises:
            NotReady: the GPUs are not known yet.
        """
        self._other_slices = of_others
        self._runtime = Runtime.of_node(node.runtime)
        self.detect_stacks(node)
        taints = other_stacks.with_taints(self._view.taints(), self._stacks)
        inventory = self._view.inventory()
        configured = self._view.pool_settings(features)
        mig = self._mig_settings(configured, inventory, features, node)
        settings = replace(configured, keeps_limits=self.limits_fault is None, mig=mig)

        def offer_beside(used: Collection[DeviceName]) -> PublishedDevices:
            planned = devices.plan_devices(inventory, settings=settings, features=features, taints=taints, used=used)
            planned = host_memory.with_less_memory(planned, settings.ratios, self._view.held_back())
            return other_stacks.with_blocked_resources(planned, self._stacks) if features.has_taints else planned

        self._offer_beside = offer_beside
        self._used = frozenset(self._view.used())
        self._offered = offer_beside(self._used)
        self.retirement.note(self._offered)
        self._report_unpublished(inventory, self._offered)
        return self._offered

    def is_outdated(self) -> bool:
        """Returns whether the devices to publish have changed since `devices`, because claims were prepared or unprepared."""
        if self._offer_beside is None or (used := frozenset(self._view.used())) == self._used:
            return False
        if self._offer_beside(used) == self._offered:
            self._used = used
        return self._used != used

    def note_plugin_devices(self, devices: Mapping[str, Collection[str]]) -> None:
        """Records the devices that pods currently have from device plugins, by resource."""
        self._plugin_devices = devices

    def detect_stacks(self, node: NodeObject) -> None:
        """Detects other GPU stacks from this Node object, and from the other drivers' slices as last listed.

        Raises:
            NotReady: the GPUs are not known yet.
        """
        self._mig_layout = node.mig_layout
        evidence = StackEvidence(
            node=node,
            of_others=self._other_slices,
            plugin_devices=self._plugin_devices,
            conflicting_socket=self._view.conflicting_socket(),
        )
        self._stacks = other_stacks.find_stacks(evidence, inventory=self._view.inventory(), owners=self._settings.owners)
        self._metrics.other_stacks.clear()
        for stack in self._stacks:
            self._metrics.other_stacks.labels(stack.name).set(1)
        if self.fault is None:
            self._stack_fault.end()
        elif self._stack_fault.begins(self.fault):
            _log.error("another GPU stack advertises this node's GPUs", reason=self.fault)

    def check(self, allocation: Allocation) -> None:
        """Checks that a new claim may have its GPUs.

        Raises:
            PreconditionFailed: the operator has assigned a GPU to another stack, another stack advertises it too, or MIG Manager
                owns the instances that the claim needs.
            NotReady: the GPUs are not known yet.
        """
        other_stacks.check_claim(allocation, self._stacks, inventory=self._view.inventory(), owners=self._settings.owners)
        dynamic_mig.check_claim(allocation, self._view.inventory(), layout=self._mig_layout)

    def _report_unpublished(self, inventory: Inventory, offer: PublishedDevices) -> None:
        """Sets the metric for the GPUs of dra-plugin that have no device. `kubectl vgpu` reads it."""
        names = [device["name"] for group in offer.gpus for device in group]
        self._metrics.unpublished_gpus.clear()
        for gpu in inventory.gpus:
            if self._settings.owners.owner_of(gpu) is Owner.DRA_PLUGIN and not any(map(gpu.is_name_of_device, names)):
                reason = "mig-mode" if gpu.is_mig and not gpu.mig_devices else "withheld"
                self._metrics.unpublished_gpus.labels(gpu.minor, reason).set(1)

    def _mig_settings(self, settings: PublishSettings, inventory: Inventory, features: Features, node: NodeObject) -> MigSettings:
        """The MIG settings that this node can follow. Reports why they differ from its pool's."""
        obstacle = dynamic_mig.find_obstacle(inventory, settings=settings, features=features, layout=node.mig_layout)
        problem = obstacle or dynamic_mig.find_gap(inventory, settings=settings)
        self._metrics.dynamic_mig_unavailable.clear()
        if problem is None:
            self.mig_fault.end()
        else:
            self._metrics.dynamic_mig_unavailable.labels(problem.reason).set(1)
            if self.mig_fault.begins(problem.message):
                _log.warning("MIG placements are not published", reason=problem.message)
        if settings.mig.is_dynamic and any(gpu.is_mig for gpu in inventory.gpus):
            self.wants_placements.set()
        return replace(settings.mig, is_dynamic=settings.mig.is_dynamic and obstacle is None, published=self.retirement.published)

    def note_slices(self, of_others: Sequence[Document]) -> None:
        self._other_slices = of_others
