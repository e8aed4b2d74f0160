"""Calls about a claim that is busy: however many there are, those about other claims are answered.

And calls that cannot be retried: they are answered however busy the others are.
"""

import asyncio
import threading
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any

import pytest

from vgpu_daemon.workers import THREADS, Lane, Workers
from vgpu_dra.calls import Calls
from vgpu_dra.claims.pod_tracker import PodTracker
from vgpu_dra.events.recorder import NoRecorder
from vgpu_dra.kubelet.dra_service import ClaimCallHandler
from vgpu_dra.metrics import Metrics
from vgpu_dra.partitions.confirmation import GrantConfirmer
from vgpu_dra.partitions.policy.assigner import PrepareMode
from vgpu_dra.partitions.policy.kubelet_listing import KubeletConfirmation, KubeletListing, ListingUnavailable
from vgpu_dra.peers.nri_lease import NriLease
from vgpu_dra.peers.partitions_service import PartitionsService
from vgpu_dra.peers.registrations_service import RegistrationsService
from vgpu_dra.peers.visible_devices import VisibleDevicesCheck
from vgpu_kube.allocation import Allocation
from vgpu_proto import dra_v1, partitions, registrations
from vgpu_simulator.node.manifests import Manifest, PodManifest, Share
from vgpu_state.claims import ClaimRef, PodRef
from vgpu_state.errors import PreconditionFailed, Superseded
from vgpu_state.ids import ClaimUid, ContainerName
from vgpu_testkit.dra.assigned import EAGER, LAZY, assigned, consumer, shown
from vgpu_testkit.dra.calls import final_spec
from vgpu_testkit.dra.tree import ALLOCATION, DraTree
from vgpu_testkit.dra.values import CLAIM_UID, OTHER_ID, OTHER_POD, PARTITION, POD, RUNTIME_ID, SESSION
from vgpu_testkit.virtual_time import VirtualTime

pytestmark = pytest.mark.usefixtures("virtual_time")

OTHERS = registrations.RecordPidsRequest(
    claim_uid="22222222-8f0a-4f57-9d0e-6a6d1b2c7e10", partition=PARTITION, runtime_id=OTHER_ID
)


class SilentKubelet:
    async def get(self, pod: PodRef, container: ContainerName) -> KubeletListing | ListingUnavailable:
        return ListingUnavailable(word=KubeletConfirmation.NOT_ASKED, detail="")


class NoSource:
    async def fetch(self, claim: ClaimRef) -> Mapping[str, Any]:
        raise AssertionError("only Prepare asks for the claim")

    async def check_gpus(self, allocation: Allocation) -> None:
        """No other GPU stack is here."""

    async def assignment(self, doc: Mapping[str, Any], allocation: Allocation) -> PrepareMode:
        raise AssertionError("only Prepare asks for the pods")


@dataclass
class Services:
    """All that share the workers of one process."""

    workers: Workers
    kubelet: ClaimCallHandler
    nri: PartitionsService
    registry: RegistrationsService


@pytest.fixture
def services(node: DraTree) -> Services:
    calls = Calls(Workers(), Metrics(), NoRecorder())
    confirmation = GrantConfirmer(SilentKubelet(), node.ledger, calls.metrics)
    return Services(
        workers=calls.workers,
        kubelet=ClaimCallHandler(
            node.claims,
            NoSource(),
            calls,
            after_removal=lambda: None,
            on_new_claim=lambda *_: None,
            admit=lambda _: asyncio.sleep(0),
        ),
        nri=PartitionsService(
            node.synchronization,
            confirmation,
            calls,
            NriLease(lambda: node.now_s),
            visible_devices=VisibleDevicesCheck(None, None, calls.recorder, None),
            after_removal=lambda: None,
            on_runtime=lambda _: None,
            on_start=lambda _: None,
        ),
        registry=RegistrationsService(
            node.partitions,
            node.eager_bindings,
            frozenset,
            calls,
            on_registration=lambda _: asyncio.sleep(0, result=False),
            registered=None,
        ),
    )


def container(node: DraTree) -> partitions.Container:
    (grant,) = [v.grant for v in node.ledger.records[CLAIM_UID].vgpus if v.request == "trainer"]
    return partitions.Container(
        runtime_id=RUNTIME_ID,
        name="train",
        pod=partitions.Pod(uid=POD.uid, namespace=POD.namespace, name=POD.name),
        grants=[partitions.Grant(key=grant.key, value=f"{CLAIM_UID}/trainer/{grant.nonce}")],
        devices=[partitions.Device(path="/dev/nvidia5", type="c", major=195, minor=5)],
    )


def ensure(services: Services, node: DraTree) -> Awaitable[object]:
    return services.nri.ensure(partitions.EnsurePartitionRequest(session=SESSION, container=container(node)))


def start(services: Services, node: DraTree) -> Awaitable[object]:
    request = partitions.RecordStartRequest(runtime_id=RUNTIME_ID, pid=41, final_spec=final_spec(container(node)))
    return services.nri.record_start(request)


def stop(services: Services, node: DraTree) -> Awaitable[object]:
    stage = partitions.ReleasePartitionRequest.STOPPED
    return services.nri.release(partitions.ReleasePartitionRequest(runtime_id=RUNTIME_ID, stage=stage))


def record_pids(services: Services, node: DraTree) -> Awaitable[object]:
    request = registrations.RecordPidsRequest(claim_uid=CLAIM_UID, partition=PARTITION, runtime_id=RUNTIME_ID)
    return services.registry.record_pids(request)


def bind(services: Services, node: DraTree) -> Awaitable[object]:
    uuid = node.ledger.records[CLAIM_UID].eager_partitions[0].register_uuid
    request = registrations.BindPartitionRequest(register_uuid=uuid, runtime_id=RUNTIME_ID, pod_uid=POD.uid, pid=41)
    return services.registry.bind_partition(request)


def synchronize(services: Services, node: DraTree) -> Awaitable[object]:
    return services.nri.synchronize(partitions.SynchronizeRequest(session=SESSION))


def unprepare(services: Services, node: DraTree) -> Awaitable[object]:
    return services.kubelet.unprepare_all([dra_v1.Claim(namespace="research", name="two-workers", uid=CLAIM_UID)])


async def test_claims_of_one_pod_leave_threads_for_others(node: DraTree, services: Services, virtual_time: VirtualTime) -> None:
    """kubelet prepares all claims of a pod in one call. A pod may have any number of them."""
    uids = [f"{number:08d}-8f0a-4f57-9d0e-6a6d1b2c7e10" for number in range(8)]
    with ExitStack() as writes:
        for uid in uids:  # as by writes to a slow disk
            writes.enter_context(node.ledger.claim(ClaimUid(uid)))
        waiting = asyncio.ensure_future(
            services.kubelet.unprepare_all([dra_v1.Claim(namespace="research", name=f"c-{uid[7]}", uid=uid) for uid in uids])
        )
        with virtual_time.threads_blocked():
            await virtual_time.advance(0.05)
        with pytest.raises(Superseded, match="is no longer held by"):
            await services.registry.record_pids(OTHERS)
        assert [await services.workers.run(lambda: "ran", lane=lane) for lane in Lane] == ["ran"] * 3
        assert not waiting.done()

    assert await waiting == dict.fromkeys(uids, "")


@pytest.mark.parametrize(
    ("way", "call"),
    [(LAZY, ensure), (LAZY, start), (LAZY, stop), (LAZY, record_pids), (EAGER, bind), (LAZY, unprepare)],
)
async def test_calls_about_a_busy_claim_leave_threads_for_others(
    node: DraTree, services: Services, way: str, call: Callable[[Services, DraTree], Awaitable[object]], virtual_time: VirtualTime
) -> None:
    record = node.claims.prepare(ALLOCATION, requested_at_s=1000.0, assignment=assigned(way, consumer("train", "trainer")))
    if way == LAZY:
        node.partitions.ensure(shown(record, name="train", runtime_id=RUNTIME_ID, requests=("trainer",)), session=SESSION)

    with node.ledger.claim(CLAIM_UID):  # as by a write to a slow disk
        waiting = [asyncio.ensure_future(call(services, node)) for _ in range(8)]
        with virtual_time.threads_blocked():
            await virtual_time.advance(0.05)
        with pytest.raises(Superseded, match="is no longer held by"):
            await services.registry.record_pids(OTHERS)
        assert [await services.workers.run(lambda: "ran", lane=lane) for lane in Lane] == ["ran"] * 3
        assert not any(task.done() for task in waiting)

    await asyncio.gather(*waiting, return_exceptions=True)


@contextmanager
def occupied(services: Services, lanes: Iterable[Lane], virtual_time: VirtualTime) -> Iterator[list[asyncio.Future[object]]]:
    """Blocks all threads of these lanes. Behind them, a job that is retried waits with the queues of the claim and its pod."""
    may_end = threading.Event()
    jobs = [services.workers.run(may_end.wait, lane=lane) for lane in lanes for _ in range(THREADS)]
    jobs.append(services.workers.run(may_end.wait, queues=(CLAIM_UID, POD.uid)))
    try:
        with virtual_time.paused():
            yield [asyncio.ensure_future(job) for job in jobs]
    finally:
        may_end.set()


@pytest.mark.parametrize(
    ("way", "call", "busy_lanes"),
    [
        *((LAZY, hook, (Lane.RETRIED, Lane.REGISTRATION)) for hook in (ensure, start, stop)),
        (LAZY, record_pids, (Lane.RETRIED, Lane.HOOK)),
        (LAZY, synchronize, (Lane.RETRIED, Lane.HOOK)),
        (EAGER, bind, (Lane.RETRIED, Lane.HOOK)),
    ],
)
async def test_call_that_cannot_be_retried_is_answered_while_the_other_lanes_are_full(
    node, services, virtual_time, way, call, busy_lanes
):
    record = node.claims.prepare(ALLOCATION, requested_at_s=1000.0, assignment=assigned(way, consumer("train", "trainer")))
    facts = shown(record, name="train", runtime_id=RUNTIME_ID, requests=("trainer",))
    adjustment = node.partitions.ensure(facts, session=SESSION).mounts if way == LAZY else facts.mounts
    node.run_container(RUNTIME_ID, POD, [41], mounts=node.container_mounts(adjustment))

    with occupied(services, busy_lanes, virtual_time) as others:
        await asyncio.sleep(0)
        await call(services, node)
        assert not any(job.done() for job in others)

    await asyncio.gather(*others)


async def test_allocation_of_a_joining_pod_is_checked_while_the_other_lanes_are_full(node, services, virtual_time):
    node.claims.prepare(ALLOCATION, requested_at_s=1000.0, pods=(POD,))
    joining = PodManifest(name=OTHER_POD.name, uid=OTHER_POD.uid)
    moved = Manifest(name="two-workers", uid=CLAIM_UID, shares=(Share(request="gpu", device="vgpu-2"),), reserved_for=(joining,))
    tracker = PodTracker(
        source=SimpleNamespace(fetch=lambda _: asyncio.sleep(0, moved.document())),
        claims=node.claims,
        users=node.holders.users,
        ledger=node.ledger,
        procfs=node.procfs,
        workers=services.workers,
        list_containers=lambda: asyncio.sleep(0, ()),
        recorder=NoRecorder(),
    )

    with occupied(services, (Lane.RETRIED, Lane.REGISTRATION), virtual_time) as others:
        await asyncio.sleep(0)
        with pytest.raises(PreconditionFailed, match="is allocated vgpu-2"):
            await tracker.check_shares(OTHER_POD, [CLAIM_UID])

    await asyncio.gather(*others)
