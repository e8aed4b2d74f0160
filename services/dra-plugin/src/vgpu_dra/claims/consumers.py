"""Looks up the pods that a claim is reserved for. Only eager claims need them.

`vgpu_kube.pods.claims` reads from a pod's specification which of its containers use the claim.
"""

import asyncio
from collections.abc import Mapping
from functools import partial
from typing import Any, Protocol

from vgpu_daemon.workers import Workers
from vgpu_kube import fields
from vgpu_kube.allocation import reserved_pods
from vgpu_kube.pods.claims import ConsumerPod, consumer_pod
from vgpu_state.claims import ClaimRef, PodRef
from vgpu_state.errors import VgpuError
from vgpu_state.ids import PodUid

_CONCURRENT_FETCHES = 8  # a claim may be reserved for 256 pods, and many nodes share the API server


class PodSource(Protocol):
    """Where pods come from: the API server, or a directory of manifests.

    `fetch_pod` returns None for a pod that does not exist. If the name now belongs to a pod with another uid, it returns that pod
    or None. NotReady means that a later try may succeed.
    """

    async def fetch_pod(self, pod: PodRef) -> Mapping[str, Any] | None: ...


class ClaimConsumers:
    """Reads the pods of a claim, several at a time."""

    def __init__(self, source: PodSource, workers: Workers) -> None:
        self._source = source
        self._workers = workers

    async def pods_of(self, doc: Mapping[str, Any], claim: ClaimRef) -> tuple[ConsumerPod, ...]:
        """Fetches the pods that the claim `doc` is reserved for, in the same order. Deleted and terminated pods are omitted.

        There is no time limit here: the caller sets one.

        Raises:
            MalformedInput: the claim's status.reservedFor or a pod is malformed.
            NotReady: a pod cannot be looked up at this moment.
            PreconditionFailed, StorageFailed: a pod cannot be looked up, and a later try will fail too.
        """
        reserved = reserved_pods(doc)
        consumers: dict[PodUid, ConsumerPod] = {}
        errors: list[VgpuError] = []
        pending = iter(reserved)

        async def look_up() -> None:
            for pod in pending:
                if errors:
                    return  # stop at the first failure: if the API server is unavailable, all of up to 256 requests would fail
                try:
                    document = await self._source.fetch_pod(pod)
                    if document is not None and not fields.has_terminated(document):
                        # This runs on a thread, because parsing a pod with very many containers takes half a second.
                        read = partial(consumer_pod, document, claim)
                        consumer = await self._workers.run(read, queues=(claim.uid, pod.uid))
                        consumers[consumer.pod.uid] = consumer
                except VgpuError as exc:
                    errors.append(exc)

        async with asyncio.TaskGroup() as group:
            for _ in range(min(_CONCURRENT_FETCHES, len(reserved))):
                group.create_task(look_up(), name=f"pods of claim {claim.uid}")
        if errors:
            raise errors[0]
        return tuple(consumers[pod.uid] for pod in reserved if pod.uid in consumers)
