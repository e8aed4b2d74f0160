"""Remembers the MIG placements that claims may hold, until it is known that none does.

A placement that the node pool no longer includes is first tainted. Then all claims are listed once, and those that hold it are
polled until they are released. The ResourceSlices are the only stored state: after a restart, the process resumes from the
placements in them.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

import structlog

from vgpu_daemon import backoff
from vgpu_daemon.faults import Fault
from vgpu_dra.slices.policy import dynamic_mig
from vgpu_dra.slices.policy.devices import PublishedDevices
from vgpu_dra.slices.policy.slice_documents import StoredSlice
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_state.ids import DeviceName

_log = structlog.get_logger()

# The scheduler may allocate from slices that it read earlier, and stores an allocation only after it has bound the pod's volumes.
IN_FLIGHT_S = 60.0
_POLL_S = 10.0
_LONGEST_RETRY_S = 300.0


class AllocationReader(Protocol):
    """What `pools.allocations.ApiAllocations` reads. A claim is named `namespace/name`."""

    async def list_delay_s(self) -> float: ...
    async def by_claim(self) -> Mapping[str, frozenset[DeviceName]]: ...
    async def of_claim(self, claim: str) -> frozenset[DeviceName]: ...


class PlacementRetirement:
    """Retires MIG placements. `published` are the placements that must stay in the ResourceSlices."""

    def __init__(self) -> None:
        self.published: frozenset[DeviceName] = frozenset()
        self._is_recovered = False
        self._retired: frozenset[DeviceName] = frozenset()
        self._closed: frozenset[DeviceName] = frozenset()  # tainted in the stored slices ever since the current wait began
        self._is_due = asyncio.Event()

    def recover(self, stored: Sequence[StoredSlice]) -> None:
        """Adopts the placements of the previous process. Only the first call has an effect."""
        if not self._is_recovered:
            self.published |= dynamic_mig.placement_names([stored_slice.spec for stored_slice in stored])
            self._is_recovered = True

    def note(self, offer: PublishedDevices) -> None:
        """Records the active and retired placements of `offer`. Call it before that is written."""
        self.published |= offer.placements
        self._retired = offer.retired_placements & self.published
        self._closed &= self._retired
        if self._retired:
            self._is_due.set()

    async def serve(
        self, api: AllocationReader, *, stored: Callable[[], PublishedDevices | None], on_change: Callable[[], None]
    ) -> None:
        """Releases retired placements until cancelled. `stored` returns the `PublishedDevices` that the API server has."""
        failure, retries = Fault(), backoff.delays_s(longest_s=_LONGEST_RETRY_S)
        while True:
            await self._is_due.wait()
            await asyncio.sleep(_POLL_S)
            if not self._retired:
                self._is_due.clear()
            elif (offer := stored()) is not None and self._retired <= offer.retired_placements:
                try:
                    await self._release(api, on_change)
                except (ApiUnavailable, ApiRejected) as exc:
                    if failure.begins(str(exc)):
                        _log.warning("retired MIG placements stay published", reason=str(exc))
                    await asyncio.sleep(next(retries))
                else:
                    failure.end()
                    retries = backoff.delays_s(longest_s=_LONGEST_RETRY_S)

    async def _release(self, api: AllocationReader, on_change: Callable[[], None]) -> None:
        """Unpublishes retired placements as their claims are released.

        Returns early if more are retired, which needs a new list.
        """
        self._closed = self._retired
        await asyncio.sleep(IN_FLIGHT_S + await api.list_delay_s())
        claims = await api.by_claim() if self._closed else {}
        while True:
            claims = {claim: held for claim, devices in claims.items() if (held := devices & self._closed)}
            if free := self._closed.difference(*claims.values()):
                self.published, self._retired, self._closed = self.published - free, self._retired - free, self._closed - free
                _log.info("retired MIG placements released", count=len(free), claims=sorted(claims))
                on_change()
            if not self._closed or self._closed != self._retired:
                return
            await asyncio.sleep(_POLL_S)
            claims = {claim: await api.of_claim(claim) for claim in claims}
