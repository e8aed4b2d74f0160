"""One Prepare of kubelet's: what it waits for, and that each claim of a call is answered for itself."""

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest
from grpclib.testing import ChannelFor

from vgpu_daemon.workers import Workers
from vgpu_dra.calls import Calls
from vgpu_dra.events.documents import Reason, Severity
from vgpu_dra.events.recorder import NoRecorder, Recorder
from vgpu_dra.kubelet import dra_service
from vgpu_dra.kubelet.dra_service import ClaimCallHandler
from vgpu_dra.metrics import Metrics
from vgpu_dra.partitions.policy.assigner import THROUGH_NRI, PrepareMode
from vgpu_kube.allocation import Allocation
from vgpu_proto import dra_v1, dra_v1beta1
from vgpu_simulator.node.manifests import Manifest, Share
from vgpu_state.claims import ClaimRecord, ClaimRef, PodRef
from vgpu_state.errors import NotReady, PreconditionFailed
from vgpu_testkit.dra.tree import DraTree
from vgpu_testkit.messages import Mentions

pytestmark = pytest.mark.usefixtures("virtual_time")

CLAIM = Manifest(name="one", uid="11111111-8f0a-4f57-9d0e-6a6d1b2c7e10", shares=(Share(request="r", device="vgpu-1"),))
OTHER = Manifest(name="two", uid="22222222-8f0a-4f57-9d0e-6a6d1b2c7e10", shares=(Share(request="r", device="vgpu-2"),))
SHARE_ID = "8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c01"


class Source:
    """An API server that serves `documents`, after it has returned each name's errors."""

    def __init__(self, *manifests: Manifest, **rejections: list[Exception]) -> None:
        self._documents = {manifest.name: manifest.document() for manifest in manifests}
        self._rejections = rejections
        self.asked: list[str] = []

    async def fetch(self, claim: ClaimRef) -> Mapping[str, Any]:
        self.asked.append(claim.name)
        if rejections := self._rejections.get(claim.name):
            raise rejections.pop(0)
        return self._documents[claim.name]

    async def refresh_idle_gpus(self, allocation):
        """No GPU is skipped here."""

    def check_health(self, doc, allocation):
        """No GPU is unhealthy here."""

    async def check_gpus(self, allocation: Allocation) -> None:
        """No other GPU stack is here."""

    async def assignment(self, doc: Mapping[str, Any], allocation: Allocation) -> PrepareMode:
        del doc, allocation
        return THROUGH_NRI


def dra_node(tree: DraTree, source: Source, recorder: Recorder | None = None) -> ClaimCallHandler:
    calls = Calls(Workers(), Metrics(), recorder or NoRecorder())
    return ClaimCallHandler(
        tree.claims, source, calls, after_removal=lambda: None, on_new_claim=lambda *_: None, admit=lambda _: asyncio.sleep(0)
    )


def asked(*manifests: Manifest) -> list[dra_v1.Claim]:
    return [dra_v1.Claim(namespace=m.namespace, name=m.name, uid=m.uid) for m in manifests]


async def test_prepare_waits_for_an_unavailable_api_server(node: DraTree) -> None:
    source = Source(CLAIM, one=[NotReady("API server unreachable: refused"), NotReady("API server unreachable: refused")])

    answers = await dra_node(node, source).prepare_all(asked(CLAIM))

    assert isinstance(answers[CLAIM.uid], ClaimRecord)
    assert source.asked == ["one", "one", "one"]


async def test_missing_claim_is_rejected_immediately_while_another_claim_waits(node: DraTree) -> None:
    source = Source(
        CLAIM,
        one=[NotReady("API server unreachable: refused")],
        two=[PreconditionFailed("ResourceClaim research/two does not exist")],
    )

    answers = await dra_node(node, source).prepare_all(asked(CLAIM, OTHER))

    assert isinstance(answers[CLAIM.uid], ClaimRecord)
    assert answers[OTHER.uid] == "ResourceClaim research/two does not exist"
    assert source.asked == ["one", "two", "one"]


async def test_prepare_repeats_a_check_for_other_stacks_that_had_no_result(node: DraTree) -> None:
    outcomes = [NotReady("cannot check for other GPU stacks"), PreconditionFailed("a device plugin advertises it")]

    class Undecided(Source):
        async def check_gpus(self, allocation: Allocation) -> None:
            raise outcomes.pop(0)

    assert await dra_node(node, Undecided(CLAIM)).prepare_all(asked(CLAIM)) == {CLAIM.uid: "a device plugin advertises it"}


class SlowPods(Source):
    async def assignment(self, doc: Mapping[str, Any], allocation: Allocation) -> PrepareMode:
        await asyncio.Event().wait()
        raise AssertionError("unreachable")


async def test_what_was_waited_for_in_vain_is_said(node: DraTree, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dra_service, "FETCH_S", 0.1)

    answers = await dra_node(node, SlowPods(CLAIM)).prepare_all(asked(CLAIM))

    assert answers[CLAIM.uid] == (
        "claim research/one (11111111-8f0a-4f57-9d0e-6a6d1b2c7e10): nri-plugin has no session, and the claim's pods could not be "
        "read within 0.1 s"
    )
    assert node.ledger.records == {}


class RejectedPods(Source):
    """Rejects the first call at once, and then keeps the caller waiting, as while nri-plugin is unavailable."""

    async def assignment(self, doc: Mapping[str, Any], allocation: Allocation) -> PrepareMode:
        if self.asked.count("pods"):
            await asyncio.Event().wait()
        self.asked.append("pods")
        raise NotReady("API server rejected pod research/a: 403 forbidden")


async def test_last_error_names_what_prepare_waited_for(node: DraTree, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dra_service, "FETCH_S", 0.5)

    answers = await dra_node(node, RejectedPods(CLAIM)).prepare_all(asked(CLAIM))

    assert answers[CLAIM.uid] == Mentions(
        "claim research/one (11111111-8f0a-4f57-9d0e-6a6d1b2c7e10)",
        "no session",
        "within 0.5 s: API server rejected pod research/a: 403 forbidden",
    )


class Told(NoRecorder):
    """Keeps what was told of claims, and the names of the pods that were told."""

    def __init__(self) -> None:
        self.notes: list[tuple[str, Reason, str]] = []
        self.pods: list[str] = []

    def pod(self, pod: PodRef, reason: Reason, note: str, severity: Severity = Severity.WARNING) -> None:
        self.pods.append(pod.name)

    def claim(self, claim: ClaimRef, reason: Reason, note: str) -> None:
        self.notes.append((claim.name, reason, note))


async def test_invalid_compute_policy_is_reported_and_does_not_delay_prepare(node: DraTree) -> None:
    told = Told()
    dra = dra_node(node, Source(replace(CLAIM, annotations={"a.com/vgpu-compute-policy": "elastic"})), told)

    answers = await dra.prepare_all(asked(CLAIM))

    assert isinstance(answers[CLAIM.uid], ClaimRecord)
    assert told.notes == [
        (
            "one",
            Reason.POLICY_UNKNOWN,
            "annotation a.com/vgpu-compute-policy is 'elastic'; expected one of fixed, balance, none: defaulting to fixed",
        )
    ]


class SharedClaim(Source):
    """The claim of a device that is not there, reserved for these consumers."""

    def __init__(self, *consumers: Any) -> None:
        super().__init__(replace(CLAIM, shares=(Share(request="r", device="vgpu-77"),)))
        self._consumers = list(consumers)

    async def fetch(self, claim: ClaimRef) -> Mapping[str, Any]:
        document = dict(await super().fetch(claim))
        return {**document, "status": {**document["status"], "reservedFor": self._consumers}}


class ReservedClaim(Source):
    """The claim of one pod."""

    async def fetch(self, claim: ClaimRef) -> Mapping[str, Any]:
        document = dict(await super().fetch(claim))
        pod = {"resource": "pods", "name": "train", "uid": "00000001-54f1-4c86-9b57-2f1d2b8f4c11"}
        return {**document, "status": {**document["status"], "reservedFor": [pod]}}


@pytest.mark.parametrize(
    ("share", "warned"),
    [
        (Share(request="r", device="vgpu-1", share_id=""), ["train"]),
        (Share(request="r", device="vgpu-1", share_id=SHARE_ID), []),
        (Share(request="r", device="gpu-1", share_id=""), []),
    ],
)
async def test_pod_is_warned_if_its_share_is_a_whole_gpu(node: DraTree, share: Share, warned: list[str]) -> None:
    told = Told()

    answers = await dra_node(node, ReservedClaim(replace(CLAIM, shares=(share,))), told).prepare_all(asked(CLAIM))

    assert isinstance(answers[CLAIM.uid], ClaimRecord)
    assert told.pods == warned


async def test_rejection_is_reported_to_the_first_few_pods_of_a_widely_shared_claim(node: DraTree) -> None:
    uids = (f"{i:08x}-54f1-4c86-9b57-2f1d2b8f4c11" for i in range(256))
    claim = SharedClaim(*({"resource": "pods", "name": f"pod-{i}", "uid": uid} for i, uid in enumerate(uids)))
    told = Told()
    dra = dra_node(node, claim, told)

    await dra.prepare_all(asked(CLAIM))

    assert told.pods == [f"pod-{i}" for i in range(8)]


async def test_rejection_is_returned_even_if_its_pods_cannot_be_read(node: DraTree) -> None:
    told = Told()
    dra = dra_node(node, SharedClaim({"resource": "pods", "name": "pod-0"}), told)

    answers = await dra.prepare_all(asked(CLAIM))

    assert "device vgpu-77 is not on this node" in str(answers[CLAIM.uid])
    assert ([reason for _, reason, _ in told.notes], told.pods) == ([Reason.PREPARE_REFUSED], [])


async def test_prepare_that_kubelet_gave_up_asks_no_more(node: DraTree) -> None:
    source = Source(CLAIM, one=[NotReady("API server unreachable: refused")] * 100)

    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.1):
            await dra_node(node, source).prepare_all(asked(CLAIM))

    assert source.asked == ["one"]
    assert node.ledger.records == {}


async def test_unprepare_that_comes_while_a_claim_is_looked_up_wins(node: DraTree) -> None:
    """The pod was deleted while the API server was unavailable, so a claim prepared now would never be unprepared."""
    source = Source(CLAIM, one=[NotReady("API server unreachable: refused")])
    dra = dra_node(node, source)

    preparing = asyncio.create_task(dra.prepare_all(asked(CLAIM)))
    while not source.asked:
        await asyncio.sleep(0)
    node.now_s += 1
    await dra.unprepare_all(asked(CLAIM))

    assert (await preparing)[CLAIM.uid] == Mentions(
        "claim research/one (11111111-8f0a-4f57-9d0e-6a6d1b2c7e10)", "unprepared while"
    )
    assert node.files() == []


@pytest.mark.parametrize(("api", "told_share"), [(dra_v1, {"shareId": SHARE_ID}), (dra_v1beta1, {})])
async def test_each_version_of_the_service_answers_in_its_own_messages(
    node: DraTree, api: Any, told_share: dict[str, str]
) -> None:
    claim = replace(CLAIM, shares=(Share(request="r", device="vgpu-1", share_id=SHARE_ID),))
    message = api.Claim(namespace=claim.namespace, name=claim.name, uid=claim.uid)

    async with ChannelFor(dra_service.services(dra_node(node, Source(claim)))) as channel:
        kubelet = api.DraPluginStub(channel)
        prepared = await kubelet.node_prepare_resources(api.NodePrepareResourcesRequest(claims=[message]))
        unprepared = await kubelet.node_unprepare_resources(api.NodeUnprepareResourcesRequest(claims=[message]))

    (device,) = prepared.to_dict()["claims"][claim.uid]["devices"]
    assert device == {
        "requestNames": ["r"],
        "poolName": "node-a",
        "deviceName": "vgpu-1",
        "cdiDeviceIds": [f"k8s.manager.nvidia.com/claim={claim.uid}-r-vgpu-1-{SHARE_ID}"],
        **told_share,
    }
    assert [(uid, answer.error) for uid, answer in unprepared.claims.items()] == [(claim.uid, "")]
