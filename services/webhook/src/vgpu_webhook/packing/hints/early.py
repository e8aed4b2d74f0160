"""Adds a pod's hint to the status update that names its claims. It does not know which replica the API server has called.

The scheduler does not queue a pod before that update, so this hint cannot come too late.

Source: PreEnqueue in kubernetes pkg/scheduler/framework/plugins/dynamicresources/dynamicresources.go
"""

import asyncio
from dataclasses import replace

from vgpu_kube import fields
from vgpu_kube.cluster.watched import Key, WatchCache
from vgpu_webhook.admission import AdmissionResponse, Document, Review
from vgpu_webhook.packing.hints.policy.planner import Planner
from vgpu_webhook.packing.hints.policy.pods import Pod, plan_hint_patch, read_pod

_ANSWER_S = 0.5  # The API server waits for 1 s, and another replica may have forwarded the review.
_STORED_S = 10.0  # An update that the watch has not delivered by then was rejected by a later step of admission.


class EarlyHints:
    """Answers reviews from the planner of the elected replica. `pods` and `claims` are the watches that feed the planner.

    `has_news` is set whenever the planner is told of a change.
    """

    def __init__(self, planner: Planner, pods: WatchCache[Pod], claims: WatchCache[Document], has_news: asyncio.Event) -> None:
        self._planner, self._pods, self._claims, self._has_news = planner, pods, claims, has_news

    async def review(self, review: Review) -> AdmissionResponse:
        """Returns the patch with the pod's hint. It is empty if the pod gets none, or none in time."""
        if review.is_dry_run or self._pods.fault or self._claims.fault:
            return AdmissionResponse()
        try:
            async with asyncio.timeout(_ANSWER_S):
                node = await self._plan((review.namespace, review.object["metadata"]["name"]), review.object)
        except TimeoutError:
            return AdmissionResponse()
        return AdmissionResponse(patch=plan_hint_patch(review.object, node) if node else ())

    async def _plan(self, key: Key, document: Document) -> str:
        """Plans all waiting pods as if the update were stored, and returns this pod's node, or ""."""
        pod = read_pod(document)
        if pod.waiting is None or pod.waiting.nominated or not pod.waiting.claims:
            return ""
        while not self._has_caught_up(key, document):
            self._has_news.clear()
            await self._has_news.wait()
        stored = self._pods.get(*key)
        if not (stored and stored.waiting and stored.waiting.version == pod.waiting.version):
            return ""  # The update will conflict, and the API server then sends another review.
        proposed = replace(pod, waiting=replace(pod.waiting, is_proposed=True))
        self._note(key, stored, proposed)
        asyncio.get_running_loop().call_later(_STORED_S, self._retract, key, proposed, stored)
        await plan_all(self._planner)
        return self._planner.hint_of(key)

    def _has_caught_up(self, key: Key, document: Document) -> bool:
        """Returns whether the watches have delivered the pod and its new claims. The planner then knows all older pods too."""
        stored = self._pods.get(*key)
        if stored is None or (stored.waiting and int(stored.waiting.version) < int(document["metadata"]["resourceVersion"])):
            return False
        names = (status.get("resourceClaimName") for status in fields.sequence(document, "status", "resourceClaimStatuses"))
        return all(self._claims.get(key[0], name) for name in names if name)

    def _retract(self, key: Key, proposed: Pod, stored: Pod) -> None:
        """Frees the room of a hint whose update was not stored."""
        if self._pods.get(*key) == stored:
            self._note(key, proposed, stored)

    def _note(self, key: Key, before: Pod, now: Pod) -> None:
        self._planner.note_pod(key, before, now)
        self._has_news.set()


async def plan_all(planner: Planner) -> None:
    """Returns when all waiting pods are planned. Other reviews are answered between the steps."""
    while planner.has_unplanned:
        planner.plan()
        if planner.has_unplanned:
            await asyncio.sleep(0)
