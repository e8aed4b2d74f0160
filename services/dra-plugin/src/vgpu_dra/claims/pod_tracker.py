"""Follows the pods that join a prepared claim, for which kubelet does not call Prepare: records them, and checks the allocation.

After a forced deletion, the scheduler can allocate a claim again while kubelet still has it prepared. A new pod would then get
the old devices. NRI's hooks reject its containers, and a poll finds those that started without the hooks.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial

import structlog

from vgpu_daemon.faults import Fault
from vgpu_daemon.kernel.procfs import Procfs
from vgpu_daemon.workers import Lane, Workers
from vgpu_dra.claims.lookup import ClaimSource
from vgpu_dra.claims.policy.staleness import explain_stale
from vgpu_dra.claims.prepared import PreparedClaims
from vgpu_dra.events.documents import Reason
from vgpu_dra.events.recorder import Recorder
from vgpu_dra.partitions.claim_users import ClaimUsers, needs_pod_list
from vgpu_dra.tree.ledger import Ledger
from vgpu_kube import fields
from vgpu_kube.allocation import parse_allocation, reserved_pods
from vgpu_kube.kubelet.device_lists import ContainerDevices
from vgpu_state.claims import ClaimRecord, ClaimRef, ClaimState, PodRef
from vgpu_state.errors import NotReady, PreconditionFailed, VgpuError
from vgpu_state.ids import ClaimUid, PodUid

_log = structlog.get_logger()

POLL_S = 5.0
REPEAT_S = 60.0  # for the Events of a stale claim
FETCH_S = 1.0  # nri-plugin waits 1.5 s by default, and so do all new containers of the node
_MAX_EVENT_PODS = 8


@dataclass(slots=True, kw_only=True)
class PodTracker:
    """Fetches a prepared claim when a pod may have joined it.

    `list_containers` calls kubelet, and raises VgpuError.
    """

    source: ClaimSource
    claims: PreparedClaims
    users: ClaimUsers
    ledger: Ledger
    procfs: Procfs
    workers: Workers
    list_containers: Callable[[], Awaitable[Sequence[ContainerDevices]]]
    recorder: Recorder
    _checked: frozenset[PodUid] = field(default=frozenset(), init=False)
    _generated: set[ClaimUid] = field(default_factory=set, init=False)  # for one pod, so a recreated pod gets another claim
    _postponed: set[ClaimUid] = field(default_factory=set, init=False)
    _repeat_at_s: float = field(default=0.0, init=False)
    _fault: Fault = field(default_factory=Fault, init=False)

    async def check_shares(self, pod: PodRef, uids: Iterable[ClaimUid]) -> None:
        """Checks that the pod may create a container with these claims. A pod that they already know causes no request.

        Raises:
            PreconditionFailed: a claim is prepared with other devices than it is allocated for this pod.
            NotReady: the pod has joined a claim, which cannot be read now.
        """
        for record in filter(None, map(self.ledger.records.get, uids)):
            known, is_stale = self.users.known_pods(record.claim.uid), self._is_stale(record)
            if pod.uid in known and not is_stale:
                continue
            try:
                async with asyncio.timeout(FETCH_S):
                    pods, problem = await self._update(record, starting=pod)
            except (NotReady, TimeoutError) as exc:
                self._postponed.add(record.claim.uid)
                if known or is_stale:  # otherwise this process has restarted since the Prepare, which was probably for this pod
                    raise NotReady(f"cannot check the allocation of claim {record.claim}: {str(exc) or 'timeout'}") from exc
            else:
                if problem is not None and pod.uid in {reserved.uid for reserved in pods}:
                    raise PreconditionFailed(problem)

    async def check_gpus(self, pod: PodRef, minors: Iterable[int]) -> None:
        """Checks the same for a container that has these GPUs without a grant. Raises as `check_shares`."""
        whole = [record for record in list(self.ledger.records.values()) if needs_pod_list(record)]
        for minor in minors:
            on_gpu = [record for record in whole if _has_gpu(record, minor)]
            own = [record for record in on_gpu if pod.uid in self.users.known_pods(record.claim.uid)]
            await self.check_shares(pod, (record.claim.uid for record in own or on_gpu))

    async def serve(self) -> None:
        """Polls until cancelled."""
        while True:
            try:
                await self.poll()
                self._fault.end()
            except VgpuError as exc:
                if self._fault.begins(str(exc)):
                    _log.warning("cannot find the pods of shared claims", reason=str(exc))
            await asyncio.sleep(POLL_S)

    async def poll(self) -> None:
        """Checks the claims that may have a new pod, and repeats the Events of stale ones.

        Raises:
            VgpuError: kubelet, the API server or the disk failed. The next call retries.
        """
        if (now_s := asyncio.get_running_loop().time()) >= self._repeat_at_s:
            self._repeat_at_s = now_s + REPEAT_S
            self._postponed.update(self.claims.reservations.claims(Reason.STALE_ALLOCATION))
            self._generated &= self.ledger.records.keys()
        for uid in list(self._postponed):
            if (record := self.ledger.records.get(uid)) is not None:
                await self._update(record)
            self._postponed.discard(uid)
        # No container of a lazy share starts without NRI's hooks.
        records = (record for record in list(self.ledger.records.values()) if record.eager or needs_pod_list(record))
        if tracked := [record for record in records if record.state is ClaimState.PREPARED]:
            started = await self.workers.run(partial(self.procfs.started_pods, known=self._checked))
            if started != self._checked:
                await self._update_joined(tracked, started)
                self._checked = started

    async def _update_joined(self, records: Iterable[ClaimRecord], started: frozenset[PodUid]) -> None:
        """kubelet lists pods by name, which hides a recreated pod. So any new pod may have joined a claim that it can name."""
        containers = await self.list_containers()
        for record in records:
            uid = record.claim.uid
            known = await self.workers.run(partial(self.users.known_pods, uid))
            has_new_name = _listed_pod_names(record.claim, containers) - {known[pod].name for pod in started & known.keys()}
            if has_new_name or (uid not in self._generated and started - self._checked - known.keys()):
                await self._update(record)

    async def _update(self, record: ClaimRecord, *, starting: PodRef | None = None) -> tuple[Collection[PodRef], str | None]:
        """Fetches the claim, and records and reports what it shows. Returns its pods, and why it is stale if it is."""
        claim, pods, problem = record.claim, tuple[PodRef, ...](), None
        lane = Lane.RETRIED if starting is None else Lane.HOOK
        try:
            document = await self.source.fetch(claim)
            allocation = await self.workers.run(partial(parse_allocation, document, expected_uid=claim.uid), lane=lane)
        except PreconditionFailed as exc:  # it is deleted, replaced or deallocated
            _log.info("cannot read the pods of a claim", claim_uid=claim.uid, reason=str(exc))
        else:
            pods = reserved_pods(document)
            if explain_stale(record, allocation, pods) is not None:
                pods = await self.workers.run(partial(self._joined, claim.uid, pods, starting), lane=lane)
                problem = explain_stale(record, allocation, pods[:_MAX_EVENT_PODS])
            if (fields.controller(document) or {}).get("kind") == "Pod":
                self._generated.add(claim.uid)
        note = partial(self.claims.note_allocation, record, pods, is_stale=problem is not None)
        if await self.workers.run(note, queues=(claim.uid,), lane=lane) and problem is not None:
            self.recorder.node(Reason.STALE_ALLOCATION, problem)
            for pod in pods[:_MAX_EVENT_PODS]:
                self.recorder.pod(pod, Reason.STALE_ALLOCATION, problem)
            return pods, problem
        return pods, None

    def _joined(self, uid: ClaimUid, pods: Iterable[PodRef], starting: PodRef | None) -> tuple[PodRef, ...]:
        """Returns the pods that kubelet has given the prepared devices. For the others it may still unprepare the claim first."""
        known = {*self.users.known_pods(uid), starting and starting.uid}
        return tuple(pod for pod in pods if pod.uid in known or self.procfs.pod_containers(pod.uid))

    def _is_stale(self, record: ClaimRecord) -> bool:
        return record.claim.uid in self.claims.reservations.claims(Reason.STALE_ALLOCATION)


def _has_gpu(record: ClaimRecord, minor: int) -> bool:
    return any(f"{result.device}-".startswith(f"gpu-{minor}-") for result in record.results)  # whole, or a MIG device of it


def _listed_pod_names(claim: ClaimRef, containers: Sequence[ContainerDevices]) -> set[str]:
    return {
        container.pod
        for container in containers
        for device in container.claimed
        if (device.claim_namespace, device.claim_name) == (claim.namespace, claim.name)
    }
