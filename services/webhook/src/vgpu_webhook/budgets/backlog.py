"""Leaves a burst beyond a budget in its controller, as a ResourceQuota does, by denying its further pods.

Kubernetes tries the claims of each waiting pod about 15 times in its first minute. The cluster has one ResourceClaim controller,
with 20 requests a second by default, so a long queue would delay the pods of every namespace. A scheduling gate would not
prevent that: the claim of each gated pod is created too, which takes a minute for every 600 pods.

A controller tries again when one of its pods changes, and otherwise backs off for up to 1000 s. So Kubernetes' own controllers
are retried from here once their next pod would be admitted. Argo Workflows retries every few seconds.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import NamedTuple

import structlog

from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_webhook.admission import AdmissionHandler, AdmissionResponse, Review, is_from_control_plane
from vgpu_webhook.budgets.policy.backlog import select_admitted
from vgpu_webhook.budgets.policy.queue import WaitingPod, read_pod
from vgpu_webhook.budgets.policy.sentences import explain_backlog
from vgpu_webhook.budgets.queues import Queues
from vgpu_webhook.budgets.workloads import Workloads
from vgpu_webhook.recovery.policy.rejections import Subject

_log = structlog.get_logger()

_POLL_S = 2.0  # The Job controller takes a second to react to a retry.
_LONGEST_BACKOFF_S = 1000.0
_UNSEEN_S = 3.0  # An admitted pod that the watch has not shown by then was probably rejected by something else.


class _Reviewed(NamedTuple):
    pod: WaitingPod
    at_s: float


class Backlog:
    """The workloads whose pods this replica has denied. `retry_workload` ends a workload's backoff if it lacks pods."""

    def __init__(self, queues: Queues, workloads: Workloads, retry_workload: Callable[[Subject], Awaitable[object]]) -> None:
        self._queues = queues
        self._workloads = workloads
        self._retry_workload = retry_workload
        self._denials: dict[str, dict[Subject, _Reviewed]] = {}  # by namespace
        # A controller creates a whole batch before the watch shows its first pod.
        self._unseen: dict[str, dict[str, _Reviewed]] = {}  # by namespace and UID
        self._has_work = asyncio.Event()
        queues.listeners.append(self._forget_seen)

    async def validate_new_pod(self, validate: AdmissionHandler, review: Review) -> AdmissionResponse:
        """Returns the response of `validate`, or a denial if the pod is valid but must stay in its controller."""
        response, namespace = await validate(review), review.namespace
        if response.errors or not self._queues.has_budget(namespace) or review.object["spec"].get("nodeName"):
            return response
        pod = read_pod(review.object)
        if not (isinstance(pod, WaitingPod) and (workload := pod.workload)):
            return response
        if not workload.retries_denial(is_from_control_plane=is_from_control_plane(review)):
            return response
        with suppress(ApiUnavailable, ApiRejected):  # The Job then counts as a workload of unknown size.
            await self._workloads.look_up(namespace, [workload], pod_uids=())
        reviewed = _Reviewed(pod.as_member_of(self._workloads.job_of(namespace, workload)), time.monotonic())
        room, subject = self._queues.read_room(namespace), Subject(namespace, workload.kind, workload.name)
        self._has_work.set()
        if room and not select_admitted([reviewed.pod], self._queues.get(namespace), room, self._list_unseen(namespace)):
            if subject.is_workload:
                self._denials.setdefault(namespace, {})[subject] = reviewed
            return AdmissionResponse(errors=(explain_backlog(namespace),))
        if not review.is_dry_run:
            self._unseen.setdefault(namespace, {})[pod.uid] = reviewed
        return response

    async def serve(self) -> None:
        """Runs until cancelled."""
        while True:
            await self._has_work.wait()
            await asyncio.sleep(_POLL_S)
            await asyncio.gather(*map(self._retry_or_log, list(self._denials)))
            self._denials = _drop_older(self._denials, _LONGEST_BACKOFF_S + _POLL_S)  # an older denial was a workload's last
            self._unseen = _drop_older(self._unseen, _UNSEEN_S)
            if not (self._denials or self._unseen):
                self._has_work.clear()

    async def _retry_or_log(self, namespace: str) -> None:
        try:
            for workload in self._take_due(namespace):
                await self._retry_workload(workload)
        except Exception:  # noqa: BLE001 - one namespace's objects must not stop the reviews, and Kubernetes retries later anyway
            _log.exception("the workloads that wait for a budget cannot be retried", namespace=namespace)

    def _take_due(self, namespace: str) -> list[Subject]:
        """Removes and returns the workloads whose next pods would be admitted, in their order."""
        if (room := self._queues.read_room(namespace)) is None:
            return []
        denials = self._denials[namespace]
        workloads = {denial.pod: workload for workload, denial in denials.items()}
        due = [
            workloads[pod] for pod in select_admitted(workloads, self._queues.get(namespace), room, self._list_unseen(namespace))
        ]
        for workload in due:
            del denials[workload]
        return due

    def _list_unseen(self, namespace: str) -> list[WaitingPod]:
        return [reviewed.pod for reviewed in self._unseen.get(namespace, {}).values()]

    def _forget_seen(self, namespace: str) -> None:
        unseen = self._unseen.get(namespace, {})
        for uid in list(filter(self._queues.get(namespace).get, unseen)):
            del unseen[uid]


def _drop_older[K](by_namespace: dict[str, dict[K, _Reviewed]], age_s: float) -> dict[str, dict[K, _Reviewed]]:
    oldest_s = time.monotonic() - age_s
    return {
        namespace: recent
        for namespace, entries in by_namespace.items()
        if (recent := {key: reviewed for key, reviewed in entries.items() if reviewed.at_s > oldest_s})
    }
