"""Makes kube-scheduler retry the pods that it may have rejected while it counted a share twice. Not needed since 1.38.

The scheduler counts a new share as stored and as in flight, until it has written all claims of that pod. It retries a pod that it
rejects meanwhile only after five minutes, or when a claim is released or a ResourceSlice changes. kubelet prepares the share
after that moment, so this module then annotates one of the node's slices. tests/cluster/counted-twice.yaml reproduces the defect.

Source: kubernetes pkg/scheduler/framework/plugins/dynamicresources/dra_manager.go, GatherAllocatedState.
"""

import asyncio
from collections import deque

import structlog

from vgpu_daemon import backoff
from vgpu_daemon.faults import Fault
from vgpu_dra.metrics import Metrics
from vgpu_dra.slices.api import ApiSlices
from vgpu_dra.slices.policy.slice_documents import ReplaceSlice, StoredSlice
from vgpu_kube import fields
from vgpu_kube.allocation import Allocation
from vgpu_kube.budgets import RETRY_ANNOTATION
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_state.claims import PodRef
from vgpu_state.ids import ShareId

_log = structlog.get_logger()

_FIXED_SINCE = (1, 38, 0)
# Each write retries all waiting pods with claims. A longer interval would let a placeholder request a node for a pod that fits.
_INTERVAL_S = 2.0
_REMEMBERED_PODS = 1024


class SchedulerWakeup:
    """Writes a ResourceSlice for each new pod with shares: at once, and then at most once per interval."""

    def __init__(self, api: ApiSlices, metrics: Metrics) -> None:
        self._api = api
        self._metrics = metrics
        # One write serves all claims of a pod, also if kubelet repeats a failed Prepare for as long as the pod exists.
        self._seen = deque[tuple[PodRef, ...] | ShareId](maxlen=_REMEMBERED_PODS)
        self._is_due = asyncio.Event()
        self._failure = Fault()

    def note_claim(self, allocation: Allocation, pods: tuple[PodRef, ...]) -> None:
        """Records a claim that kubelet prepares. `pods` is empty if a PodGroup has reserved it. Call it on the event loop."""
        share_id = next((result.share_id for result in allocation.results if result.share_id), None)
        if share_id and (user := pods or share_id) not in self._seen:
            self._seen.append(user)
            self._is_due.set()

    async def serve(self) -> None:
        """Runs until cancelled."""
        while True:
            await self._is_due.wait()
            self._is_due.clear()
            for pause_s in backoff.delays_s(first_s=_INTERVAL_S):
                if await self._try_write():
                    break
                await asyncio.sleep(pause_s)
            await asyncio.sleep(_INTERVAL_S)

    async def _try_write(self) -> bool:
        """Returns False if a request failed. A node without slices needs no write, because their creation has the same effect."""
        try:
            if await self._api.version() < _FIXED_SINCE and (slices := (await self._api.list()).slices):
                self._metrics.slice_writes.labels(ReplaceSlice.verb).inc()
                await self._api.apply(_annotated(slices[0]))
        except (ApiUnavailable, ApiRejected) as exc:
            if self._failure.begins(str(exc)):
                _log.warning("ResourceSlice not annotated", reason=str(exc))
            return False
        self._failure.end()
        return True


def _annotated(stored: StoredSlice) -> ReplaceSlice:
    """Returns a write that changes only the annotation. The slice's own resourceVersion is a value that it has never had."""
    annotations = {**fields.annotations(stored.document), RETRY_ANNOTATION: stored.resource_version}
    metadata = {**stored.document["metadata"], "annotations": annotations}
    return ReplaceSlice(stored=stored, document={**stored.document, "metadata": metadata})
