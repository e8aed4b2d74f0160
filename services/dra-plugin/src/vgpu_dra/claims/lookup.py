"""Looks up what Prepare needs: the ResourceClaim, and whether the claim will be lazy or eager."""

from collections.abc import Callable, Mapping
from typing import Any, Protocol

from vgpu_dra.claims.api import ApiClaims
from vgpu_dra.claims.consumers import ClaimConsumers
from vgpu_dra.claims.policy import faults
from vgpu_dra.partitions.policy.assigner import THROUGH_NRI, PrepareMode
from vgpu_gpus import inventory
from vgpu_gpus.health.values import DeviceHealth
from vgpu_gpus.watch import InventoryCache
from vgpu_kube.allocation import Allocation
from vgpu_state import driver
from vgpu_state.claims import ClaimRef, EagerReason, PodRef
from vgpu_state.ids import GpuUuid, MigUuid


class ClaimSource(Protocol):
    """Where ResourceClaims come from: the API server, or a directory of manifests. NotReady: a later try may succeed."""

    async def fetch(self, claim: ClaimRef) -> Mapping[str, Any]: ...


class ModeSource(Protocol):
    """Chooses how a claim is prepared: None for a lazy claim, or the reason why it is eager."""

    async def choose(self) -> EagerReason | None: ...


class GpuCheck(Protocol):
    """Rejects GPUs that another GPU stack also advertises."""

    async def check_gpus(self, allocation: Allocation) -> None: ...


class ClaimLookup:
    """Fetches a claim, checks nri-plugin's session, and fetches the pods of an eager claim.

    `gpu_check` is None without an API server, because other GPU stacks are visible only there. `health` returns the current
    health of the devices.
    """

    def __init__(  # noqa: PLR0913 - the last three are keyword-only
        self,
        source: ClaimSource,
        mode: ModeSource,
        consumers: ClaimConsumers,
        *,
        gpu_check: GpuCheck | None,
        gpus: InventoryCache,
        health: Callable[[], Mapping[GpuUuid | MigUuid, DeviceHealth]],
    ) -> None:
        self._source = source
        self._mode = mode
        self._consumers = consumers
        self._gpu_check = gpu_check
        self._gpus = gpus
        self._health = health

    async def fetch(self, claim: ClaimRef) -> Mapping[str, Any]:
        """Fetches the ResourceClaim.

        Raises:
            VgpuError: the claim does not exist, or cannot be read now.
        """
        return await self._source.fetch(claim)

    async def has_terminated(self, pod: PodRef) -> bool:
        """Returns whether a pod with claims has terminated or does not exist. Always False without an API server."""
        return isinstance(self._source, ApiClaims) and await self._source.has_terminated(pod)

    async def refresh_idle_gpus(self, allocation: Allocation) -> None:
        """Queries the idle GPUs of a claim, because their state can be a minute old.

        Raises:
            NotReady: a GPU has changed, and its new state is not known yet.
        """
        if self._gpus.cached_inventory is None:
            return
        if any(result.device == driver.ADMIN_DEVICE for result in allocation.results):
            await self._gpus.refresh_skipped()
        else:
            devices = faults.allocated_devices(allocation, self._gpus.inventory())
            await self._gpus.refresh_gpus(dict.fromkeys(device.gpu for device in devices.values()))

    def check_health(self, doc: Mapping[str, Any], allocation: Allocation) -> None:
        """Checks that the devices of a new claim have no fault that it does not tolerate.

        Raises:
            PreconditionFailed: one has.
        """
        if self._gpus.cached_inventory is not None:
            faults.check_healthy(doc, allocation, self._gpus.inventory(), self._health())

    async def check_gpus(self, allocation: Allocation) -> None:
        """Checks that no other GPU stack conflicts with the GPUs of a new claim.

        Raises:
            PreconditionFailed: another GPU stack also advertises a GPU of the claim, or owns it.
            NotReady: that is unknown for now.
        """
        if self._gpu_check is not None:
            await self._gpu_check.check_gpus(allocation)

    async def assignment(self, doc: Mapping[str, Any], allocation: Allocation) -> PrepareMode:
        """Chooses lazy preparation if NRI is available, else eager, with the reason and the claim's pods.

        It may wait several seconds for NRI.

        Raises:
            VgpuError: the claim must be eager, and its pods cannot be read.
        """
        has_grants = any(
            inventory.is_share_device(result.device) or result.device == driver.HOTPLUG_DEVICE for result in allocation.results
        )
        if not has_grants or allocation.target is not None:
            return THROUGH_NRI  # whole GPUs, MIG devices and extensions need no partition
        reason = await self._mode.choose()
        if reason is None:
            return THROUGH_NRI
        return PrepareMode(reason=reason, pods=await self._consumers.pods_of(doc, allocation.claim))
