"""Reads the sources that show other GPU stacks: the Node, other drivers' ResourceSlices and kubelet. `NodeDevices` decides."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping

import structlog

from vgpu_daemon import backoff, waiting
from vgpu_dra.slices.api import ApiSlices
from vgpu_dra.slices.node_offer import NodeDevices
from vgpu_dra.slices.publisher import SlicePublisher
from vgpu_kube.allocation import Allocation
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_state import driver
from vgpu_state.errors import NotReady

_log = structlog.get_logger()

_POLL_S = 60.0
_STOPPED_POLL_S = 5.0  # the operator waits for kubelet to drop a stopped device plugin, and then uncordons the node
_READ_TIMEOUT_S = 10.0  # leaves time for a second attempt within one Prepare
# kubelet's PodResources API is optional, so a node that lacks it must not reject claims for ever.
_KUBELET_TIMEOUT_S = 60.0


class StackCheck:
    """Checks new claims against other GPU stacks, and polls for those.

    `plugin_devices` returns the devices that pods have from device plugins, by resource, or None if kubelet does not respond.
    """

    def __init__(
        self,
        api: ApiSlices,
        offer: NodeDevices,
        publisher: SlicePublisher,
        plugin_devices: Callable[[], Awaitable[Mapping[str, Collection[str]] | None]],
    ) -> None:
        self._api = api
        self._offer = offer
        self._publisher = publisher
        self._plugin_devices = plugin_devices
        self._reading = asyncio.Lock()
        self._read_at_s = float("-inf")
        self._failure = ""
        self._poll_s = _POLL_S
        self._kubelet_silent_since_s: float | None = None

    async def check(self, allocation: Allocation) -> None:
        """Checks that no other GPU stack conflicts with the GPUs of a new claim.

        Raises:
            PreconditionFailed: another GPU stack has a GPU of the claim, or advertises it too.
            NotReady: that is unknown, because a source did not respond.
        """
        if all(result.has_admin_access or result.device == driver.HOTPLUG_DEVICE for result in allocation.results):
            return
        failure = await self._read_slices()
        if not failure:
            await self.refresh()
        self._offer.check(allocation)
        if failure := failure or self._failure or self._kubelet_failure():
            raise NotReady(f"cannot check for other GPU stacks on this node: {failure}; kubelet retries")
        if self._kubelet_silent_since_s is not None:
            reason = "kubelet's PodResources API is unavailable; a pod may still use the GPU through a removed device plugin"
            _log.warning("claim not checked against the GPUs of device plugins", claim_uid=allocation.claim.uid, reason=reason)

    async def serve(self) -> None:
        """Polls while a source fails or another stack exists. The publisher notices a new stack within ten minutes."""
        delays_s = backoff.delays_s(longest_s=_POLL_S)
        while True:
            await asyncio.sleep(next(delays_s) if self._is_incomplete else self._poll_s)
            if self._is_incomplete or self._offer.fault is not None:
                await self.refresh()

    async def refresh(self) -> None:
        """Checks for device plugins, which appear and disappear without an event that dra-plugin is permitted to watch.

        The result always comes from reads that began after this call. Calls that arrive during a read share the next one.
        """
        loop = asyncio.get_running_loop()
        requested_at_s = loop.time()
        async with self._reading:
            if self._read_at_s > requested_at_s:
                return
            begun_s, before = loop.time(), self._offer.fault
            self._failure = await _failure_of(self._read_node())
            self._read_at_s = begun_s  # only now, because cancelled reads have no result to share
            if self._offer.fault != before:
                self._publisher.offer_changed()

    @property
    def _is_incomplete(self) -> bool:
        return bool(self._failure) or self._kubelet_silent_since_s is not None

    def _kubelet_failure(self) -> str:
        since_s = self._kubelet_silent_since_s
        if since_s is None or asyncio.get_running_loop().time() - since_s >= _KUBELET_TIMEOUT_S:
            return ""
        return "kubelet's PodResources API did not report which GPUs pods have from device plugins"

    async def _read_slices(self) -> str:
        """Lists other drivers' slices, unless the publisher is watching them. Returns why that failed, or ""."""

        async def read() -> None:
            listed = await self._api.list()
            if not self._publisher.is_watching:  # otherwise its list may be the newer one
                self._offer.note_slices(listed.of_others)

        return "" if self._publisher.is_watching else await _failure_of(read())

    async def _read_node(self) -> None:
        node = await self._api.node()
        self._poll_s = _STOPPED_POLL_S if node.stopped_resources else _POLL_S
        devices = await self._plugin_devices() if node.had_device_plugin else {}
        if devices is not None:  # otherwise the pods that had a GPU before may still have it
            self._offer.note_plugin_devices(devices)
            self._kubelet_silent_since_s = None
        elif self._kubelet_silent_since_s is None:
            self._kubelet_silent_since_s = asyncio.get_running_loop().time()
        self._offer.detect_stacks(node)


async def _failure_of(reading: Awaitable[None]) -> str:
    try:
        async with waiting.deadline(_READ_TIMEOUT_S):
            await reading
    except TimeoutError:
        return f"the API server did not respond within {_READ_TIMEOUT_S:g} s"
    except (ApiUnavailable, ApiRejected, NotReady) as exc:
        return str(exc)
    return ""
