"""Wires all of dra-plugin's API server access: it reads claims and pods, and writes ResourceSlices, Events and usage.

Only with `--claims-from=api`. With a directory of claims no API server is needed.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import aclosing
from functools import partial
from pathlib import Path

from vgpu_daemon.api_outage import ApiOutage
from vgpu_daemon.faults import Faults
from vgpu_dra.claims.api import ApiClaims, ApiNodeObjects, ApiPods
from vgpu_dra.events.api import ApiEvents
from vgpu_dra.events.documents import COMPONENT, Reason, Severity
from vgpu_dra.events.recorder import EventRecorder
from vgpu_dra.metrics import Metrics
from vgpu_dra.pools.allocations import ApiAllocations
from vgpu_dra.pools.node_pool import NodePool
from vgpu_dra.slices.api import ApiSlices
from vgpu_dra.slices.node_offer import NodeDevices
from vgpu_dra.slices.policy.dynamic_mig import MIG_MANAGER_LABEL
from vgpu_dra.slices.policy.slice_documents import Document
from vgpu_dra.slices.publisher import SlicePublisher
from vgpu_dra.slices.stack_check import StackCheck
from vgpu_dra.slices.wakeup import SchedulerWakeup
from vgpu_dra.startup_taint.policy import ServicesStatus
from vgpu_dra.startup_taint.remover import StartupTaintRemover
from vgpu_dra.usage.publisher import UsagePublisher
from vgpu_kube.allocation import Allocation
from vgpu_kube.connection import KubeApi, connect
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_kube.pools.label_watch import watch_label
from vgpu_state.claims import ClaimRecord
from vgpu_state.ids import ClaimUid, NodeName

_POLL_S = 5.0
_AWAITING_LIBRARY = (
    "GPU shares are unavailable until the enforcement library is installed, which can take a few minutes on a new node; "
    "see docs/operate/enforcement-library.md#if-the-library-is-missing-or-rejected"
)


class ControlPlane:
    """The API server connection and everything that uses it. `node` is the name of this node's Node object.

    `plugin_devices` queries kubelet for the devices that pods have from device plugins, by resource. It returns None if that
    fails. While `awaits_library` returns True, the missing library is no reason for a warning.
    """

    def __init__(  # noqa: PLR0913 - the last four are keyword-only
        self,
        node: NodeName,
        offer: NodeDevices,
        metrics: Metrics,
        *,
        plugin_devices: Callable[[], Awaitable[Mapping[str, Collection[str]] | None]],
        pool: NodePool,
        api: KubeApi | None = None,
        awaits_library: Callable[[], bool],
    ) -> None:
        self._awaits_library = awaits_library
        self._node = node
        self._pool = pool
        self._api = api or KubeApi(partial(connect, user_agent=COMPONENT), outage=ApiOutage(metrics.registry))
        self._labels = partial(watch_label, self._api, node)
        self._slices = ApiSlices(self._api, node)
        self._allocations = ApiAllocations(self._api, node)
        self._offer = offer
        self._publisher = SlicePublisher(
            self._slices, offer.devices, metrics, node=node, on_listed=offer.retirement.recover, measure=offer.measure
        )
        self._stacks = StackCheck(self._slices, offer, self._publisher, plugin_devices)
        self._has_access = False
        self.wakeup = SchedulerWakeup(self._slices, metrics)
        self.pool_preview = pool.preview
        self.claims = ApiClaims(self._api)
        self.pods = ApiPods(self._api)
        self.node_objects = ApiNodeObjects(self._api, node)
        self.recorder = EventRecorder(ApiEvents(self._api), metrics, node=node)
        metrics.configuration_rejected.set_function(lambda: bool(pool.fault))

    @property
    def fault(self) -> str | None:
        """Why the API server does not have our slices. None while it has them.

        Another GPU stack does not count as a fault, because a pod that is not Ready would block the rollout to other nodes.
        """
        return self._publisher.fault or self._pool.why_unready

    @property
    def api_fault(self) -> str | None:
        """Why the last attempt to publish failed, even if the stored ResourceSlices are still right."""
        return self._publisher.failure

    @property
    def why_unpublished(self) -> str | None:
        """Why this process has not published yet. An update without a standby waits for that."""
        if self._publisher.published is not None:
            return None
        return f"ResourceSlices are not published yet: {self.api_fault or 'starting'}"

    def published_devices(self) -> dict[str, list[Document]] | None:
        """Returns the taints of each device in our ResourceSlices. None until this process has published them."""
        if (offer := self._publisher.published) is None:
            return None
        return {device["name"]: device.get("taints", []) for devices in offer.gpus for device in devices}

    def show_devices(self) -> dict[str, object]:
        """For /debug/state: the capacities of each device in our ResourceSlices, and the attributes of the MIG devices."""
        devices = {device["name"]: device for device in self._devices()}
        return {
            "published_capacities": {name: device.get("capacity", {}) for name, device in devices.items()},
            "published_mig_attributes": {name: device["attributes"] for name, device in devices.items() if "-mig-" in name},
        }

    def offer_changed(self) -> None:
        """Triggers an immediate sync of the ResourceSlices with the GPUs and their taints. Call it on the event loop."""
        self._publisher.offer_changed()

    async def check_gpus(self, allocation: Allocation) -> None:
        """Checks that no other GPU stack conflicts with the GPUs of a new claim.

        Raises:
            PreconditionFailed: another GPU stack also advertises a GPU of the claim, or owns it.
            NotReady: that is unknown, because a source did not respond.
        """
        await self._stacks.check(allocation)

    @property
    def limits_fault(self) -> str | None:
        """Why the node cannot enforce limits. None also while it has no shares to limit."""
        return self._offer.limits_fault if self._pool.needs_limits() else None

    async def prepare(self) -> None:
        """Initializes the API client, without sending a request."""
        await self._api.prepare()

    async def find_access_fault(self) -> str | None:
        """Returns why this process could not publish devices or read claims. Stores nothing, and remembers a success."""
        if not self._has_access:
            try:
                await self._slices.check_access()
                await self.claims.check_access()
            except (ApiUnavailable, ApiRejected) as exc:
                return f"{exc}; check the pod's service account, its permissions and its network"
            self._has_access = True
        return None

    async def preview_pool(self) -> None:
        """Runs `pool_preview`, if there is one, until cancelled."""
        if self.pool_preview is not None:
            await self.pool_preview.serve(self._labels)

    async def serve(self) -> None:
        """Publishes ResourceSlices and writes Events until cancelled, then closes the connection."""
        try:
            async with asyncio.TaskGroup() as running:
                running.create_task(self.recorder.serve(), name="events")
                running.create_task(self._report_faults(), name="faults")
                running.create_task(self._follow_claims(), name="claims in use")
                running.create_task(self._follow_mig_manager(), name="MIG Manager")
                retirement = self._offer.retirement.serve(
                    self._allocations, stored=lambda: self._publisher.published, on_change=self.offer_changed
                )
                running.create_task(retirement, name="retired placements")
                running.create_task(self._pool.serve(self._labels, on_change=self.offer_changed), name="node pool")
                switch = self._pool.switch.serve(
                    self._allocations, published=lambda: self._publisher.published, on_change=self.offer_changed
                )
                running.create_task(switch, name="device kind")
                # Before the publisher starts, so that a GPU which a pod holds through a device plugin is tainted at once.
                await self._stacks.refresh()
                running.create_task(self._publisher.serve(), name="slices")
                running.create_task(self._stacks.serve(), name="other stacks")
                running.create_task(self.wakeup.serve(), name="scheduler wake-up")
        finally:
            await self._api.close()

    async def remove_startup_taint(
        self, services: Callable[[], ServicesStatus], check_limits: Callable[[], Awaitable[None]]
    ) -> None:
        """Removes the startup taint whenever the node has it and can serve, until cancelled. Run it alongside `serve`."""
        await StartupTaintRemover(
            self._api,
            self._node,
            self.recorder,
            published=lambda: self._publisher.published if self._publisher.is_watching else None,
            services=services,
            check_limits=check_limits,
        ).serve()

    async def publish_usage(self, records: Mapping[ClaimUid, ClaimRecord], monitor_socket: Path, *, per_minute: int) -> None:
        """Writes the usage of these claims to their status, until cancelled. Run it beside `serve`."""
        await UsagePublisher(
            self._api, self.recorder, records=records, socket=monitor_socket, writes_per_minute=per_minute, devices=self._devices
        ).serve()

    def _devices(self) -> list[Document]:
        published = self._publisher.published
        return [device for group in published.gpus for device in group] if published else []

    async def _report_faults(self) -> None:
        reported: Faults[Reason] = Faults()
        while True:
            is_awaited = bool(self.limits_fault) and self._awaits_library()
            faults = {
                Reason.SLICES_REFUSED: self._publisher.fault,
                Reason.OTHER_STACK: self._offer.fault,
                Reason.LIMITS_NOT_KEPT: _AWAITING_LIBRARY if is_awaited else self.limits_fault,
                Reason.DYNAMIC_MIG_UNAVAILABLE: self._offer.mig_fault.reason,
                Reason.CONFIGURATION_REJECTED: self._pool.fault,
            }
            for reason, fault in reported.replace({reason: fault for reason, fault in faults.items() if fault}).items():
                is_expected = is_awaited and reason is Reason.LIMITS_NOT_KEPT
                self.recorder.node(reason, fault, Severity.NORMAL if is_expected else Severity.WARNING)
            await asyncio.sleep(_POLL_S)

    async def _follow_mig_manager(self) -> None:
        """Publishes again when MIG Manager's label changes. The publisher alone would notice it only within ten minutes."""
        await self._offer.wants_placements.wait()
        layout = None
        async with aclosing(self._labels(MIG_MANAGER_LABEL)) as updates:
            async for update in updates:
                if isinstance(update, str) and update != layout:
                    layout = update
                    self.offer_changed()

    async def _follow_claims(self) -> None:
        """Publishes a withheld GPU again once the claims that blocked it are unprepared."""
        while True:
            await asyncio.sleep(_POLL_S)
            if self._offer.is_outdated():
                self.offer_changed()
