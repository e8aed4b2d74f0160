"""Ends the backoff that an outage of the webhook has caused, once after each start of a replica.

Kubernetes retries a rejected pod or claim after up to 1000 s, or a Job's pod after up to 60 s. It cannot see that the webhook
is back.

This does not watch for later rejections. While the API server cannot reach the webhook, each retry would block one of a
controller's few workers until it times out, and so delay workloads without GPUs.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import aclosing

import structlog

from vgpu_daemon import backoff
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiConflict, ApiExpired, ApiNotFound, ApiRejected, ApiUnavailable
from vgpu_webhook.cluster.retry import request_retry
from vgpu_webhook.recovery.policy.rejections import CLAIM_REJECTED, POD_REJECTED, Subject, lacks_pods, read_subject

_log = structlog.get_logger()

_POLL_S = 0.5
# A ready replica gets reviews only after kubelet's next probe and an update of the Service's endpoints.
_PAUSES_S = (2.0, 3.0, 3.0, 4.0, 8.0, 15.0, 25.0)


class Recovery:
    """Retries workloads itself. `retry_claims` retries the pods of these namespaces that wait for a claim."""

    def __init__(
        self, api: KubeApi, *, is_ready: Callable[[], bool], retry_claims: Callable[[Collection[str]], Awaitable[None]]
    ) -> None:
        self._api = api
        self._is_ready = is_ready
        self._retry_claims = retry_claims

    async def recover(self) -> None:
        """Waits until the replica is ready, and returns when it has made all retries."""
        while True:
            await asyncio.sleep(_POLL_S)
            if self._is_ready():
                break
        try:
            await self._retry_claims({pod.namespace for pod in await self._find_subjects(CLAIM_REJECTED)})
            await self._retry_workloads()
        except ApiRejected as exc:
            _log.warning("what was rejected during an outage cannot be retried", reason=str(exc))
        except Exception:  # noqa: BLE001 - this must not stop the reviews, and Kubernetes retries later anyway
            _log.exception("what was rejected during an outage cannot be retried")

    async def retry_workload(self, workload: Subject) -> bool:
        """Retries the workload if it lacks pods, and returns whether it may need another retry."""
        try:
            document = await self._api.request("GET", f"{workload.path}/status")
            if not lacks_pods(workload.kind, document):
                return False
            await request_retry(self._api, workload.path, document["metadata"]["resourceVersion"])
            _log.info("workload with rejected pods retried", path=workload.path)
        except ApiConflict, ApiUnavailable:
            pass
        except ApiNotFound:
            return False
        except ApiRejected as exc:
            _log.warning("a workload whose pods were rejected cannot be retried", path=workload.path, reason=str(exc))
            return False
        return True

    async def _retry_workloads(self) -> None:
        workloads = sorted(subject for subject in await self._find_subjects(POD_REJECTED) if subject.is_workload)
        for pause_s in _PAUSES_S:
            await asyncio.sleep(pause_s)
            workloads = [workload for workload in workloads if await self.retry_workload(workload)]

    async def _find_subjects(self, reason: str) -> set[Subject]:
        """Returns the objects of our Events with this reason. It waits for an unavailable API server."""
        pauses_s = backoff.delays_s()
        while True:
            subjects: set[Subject] = set()
            try:
                async with aclosing(self._api.pages("/api/v1/events", query={"fieldSelector": f"reason={reason}"})) as pages:
                    async for page in pages:
                        subjects.update(filter(None, map(read_subject, page.get("items") or ())))
            except ApiUnavailable, ApiExpired:
                await asyncio.sleep(next(pauses_s))
            else:
                return subjects
