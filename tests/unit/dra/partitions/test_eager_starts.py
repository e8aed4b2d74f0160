"""RecordStart binds a container that was created while nri-plugin was unavailable, or rejects it with the specific reason."""

from dataclasses import dataclass, field, replace

import pytest

from vgpu_daemon.workers import Workers
from vgpu_dra.calls import Calls
from vgpu_dra.events.documents import Reason, Severity
from vgpu_dra.events.recorder import NoRecorder
from vgpu_dra.metrics import Metrics
from vgpu_dra.partitions.confirmation import GrantConfirmer
from vgpu_dra.partitions.policy.create_check import ContainerFacts
from vgpu_dra.partitions.policy.kubelet_listing import KubeletConfirmation, KubeletListing, ListingUnavailable
from vgpu_dra.peers.nri_lease import NriLease
from vgpu_dra.peers.partitions_service import PartitionsService
from vgpu_dra.peers.visible_devices import VisibleDevicesCheck
from vgpu_proto import partitions
from vgpu_state.claims import PodRef
from vgpu_state.errors import PermissionRefused, PreconditionFailed
from vgpu_state.ids import ContainerName, PodUid
from vgpu_testkit.dra.assigned import EAGER, LAZY, assigned, consumer, shown
from vgpu_testkit.dra.calls import final_spec
from vgpu_testkit.dra.tree import ALLOCATION, DraTree
from vgpu_testkit.dra.values import CLAIM_UID, POD, RUNTIME_ID, SESSION, TRAIN_PARTITION

LATER_POD = replace(POD, uid=PodUid("11111111-2222-4333-8444-555555555555"), name="two-workers-1")


class SilentKubelet:
    async def get(self, pod: PodRef, container: ContainerName) -> KubeletListing | ListingUnavailable:
        return ListingUnavailable(word=KubeletConfirmation.NOT_ASKED, detail="")


@dataclass
class Notebook(NoRecorder):
    told: list[tuple[PodRef, Reason, str]] = field(default_factory=list)

    def pod(self, pod: PodRef, reason: Reason, note: str, severity: Severity = Severity.WARNING) -> None:
        self.told.append((pod, reason, note))


@pytest.fixture
def notebook() -> Notebook:
    return Notebook()


@pytest.fixture
def service(node: DraTree, notebook: Notebook) -> PartitionsService:
    node.synchronization.synchronize(SESSION, [])
    metrics = Metrics()
    return PartitionsService(
        node.synchronization,
        GrantConfirmer(SilentKubelet(), node.ledger, metrics),
        Calls(Workers(), metrics, notebook),
        NriLease(lambda: node.now_s),
        visible_devices=VisibleDevicesCheck(SilentKubelet(), None, notebook, None),
        after_removal=lambda: None,
        on_runtime=lambda _: None,
        on_start=lambda _: None,
    )


def given(node: DraTree, way: str, pod: PodRef = POD) -> ContainerFacts:
    """A running container `train` of the pod, with the claim's first request."""
    record = node.claims.prepare(ALLOCATION, requested_at_s=1000.0, assignment=assigned(way, consumer("train", "trainer")))
    facts = shown(record, name="train", runtime_id=RUNTIME_ID, requests=("trainer",), pod=pod)
    node.run_container(RUNTIME_ID, pod, [41], mounts=facts.mounts)
    return facts


def started(facts: ContainerFacts) -> partitions.RecordStartRequest:
    container = partitions.Container(
        runtime_id=facts.runtime_id,
        name=facts.name,
        pod=partitions.Pod(uid=facts.pod.uid, namespace=facts.pod.namespace, name=facts.pod.name),
        pid=41,
        grants=[partitions.Grant(key=g.key, value=f"{g.claim_uid}/{g.request}/{g.nonce}") for g in facts.grants],
        mounts=[
            partitions.Mount(destination=m.destination, source=m.source, type=m.type, options=m.options) for m in facts.mounts
        ],
        devices=[partitions.Device(path=d.path, type="c", major=d.major, minor=d.minor) for d in facts.devices],
    )
    return partitions.RecordStartRequest(
        runtime_id=facts.runtime_id, pid=41, session=SESSION, container=container, final_spec=final_spec(container)
    )


async def test_container_for_which_the_partition_was_made_is_bound_as_it_starts(
    node: DraTree, service: PartitionsService, notebook: Notebook
) -> None:
    facts = given(node, EAGER)

    await service.record_start(started(facts))

    binding = node.reader.binding(CLAIM_UID, TRAIN_PARTITION.name)
    assert binding is not None
    assert (binding.runtime_id, binding.is_started) == (RUNTIME_ID, True)
    assert notebook.told == []


async def test_container_of_another_pod_is_rejected_and_the_reason_is_reported_to_its_pod(
    node: DraTree, service: PartitionsService, notebook: Notebook
) -> None:
    facts = given(node, EAGER, pod=LATER_POD)

    with pytest.raises(PreconditionFailed) as rejection:
        await service.record_start(started(facts))

    assert str(rejection.value) == (
        f"container train of pod research/two-workers-1 has request trainer of claim research/two-workers ({CLAIM_UID}), whose "
        "partition was created without NRI for train of pod research/two-workers-0; use a separate claim for this container"
    )
    assert notebook.told == [(LATER_POD, Reason.START_REFUSED, str(rejection.value))]


async def test_container_whose_partition_is_made_at_creation_has_none(node: DraTree, service: PartitionsService) -> None:
    facts = given(node, LAZY)

    with pytest.raises(PermissionRefused, match="has no partition: it was created while nri-plugin was unavailable, or has been"):
        await service.record_start(started(facts))
