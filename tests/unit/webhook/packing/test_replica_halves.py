"""`PodSteering` divides the replicas of a service. tests/cluster/test_packing.py shows where the scheduler then puts them."""

import pytest

from vgpu_testkit.webhook.legacy import patched
from vgpu_testkit.webhook.objects import claim, container, creation, devices, metadata, pod, update
from vgpu_webhook.packing.pods import PodSteering
from vgpu_webhook.packing.policy.choice import NodePolicy

OWNER, HALF = "manager.nvidia.com/packing-owner", "manager.nvidia.com/packing-half"
UID, OTHER_UID = "11111111-2222-3333-4444-555555555555", "99999999-2222-3333-4444-555555555555"
ZONES = {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"}


async def start(bench, *, packs_itself=False):
    bench.server.put("resourceclaims", claim(gpu=devices()))
    steering = PodSteering(
        bench.api, bench.view, NodePolicy.BINPACK, legacy_domain="nvidia.com", packs_itself=lambda: packs_itself
    )
    await bench.start({**bench.view.background(), "packing": steering.serve()})
    return steering


def replica(kind="ReplicaSet", uid=UID, spec=None, **fields):
    document = pod(container(), **spec or {})
    document["metadata"] |= {"ownerReferences": [{"kind": kind, "uid": uid, "controller": True}], **fields}
    return document


def sibling(name, half, *, owner=UID, phase="Running", **fields):
    return {"metadata": metadata(name) | {"labels": {OWNER: owner, HALF: half}, **fields}, "spec": {}, "status": {"phase": phase}}


async def created(steering, document):
    return patched(document, (await steering.mutate(creation("pods", document))).patch)


@pytest.mark.parametrize(
    ("siblings", "expected"),
    [
        ([], "first"),
        ([sibling("a", "first")], "second"),
        ([sibling("a", "first"), sibling("b", "second")], "first"),
        ([sibling("a", "first", owner=OTHER_UID)], "first"),
        ([sibling("a", "first"), sibling("b", "second", phase="Failed")], "second"),
        ([sibling("a", "first"), sibling("b", "second", deletionTimestamp="2026-01-01T00:00:00Z")], "second"),
    ],
)
async def test_replica_joins_the_half_with_fewer_pods_that_stay(bench, siblings, expected):
    for document in siblings:
        bench.server.put("pods", document)

    labels = (await created(await start(bench), replica()))["metadata"]["labels"]

    assert labels == {"manager.nvidia.com/packing": "binpack", OWNER: UID, HALF: expected}


@pytest.mark.parametrize(
    "document",
    [
        replica("Job"),
        replica(uid="not, a label"),
        replica("StatefulSet", labels={"leaderworkerset.sigs.k8s.io/name": "llm"}),
        replica(annotations={"manager.nvidia.com/node-policy": "binpack"}),
        replica(annotations={"hami.io/node-scheduler-policy": "binpack"}),
        replica(spec={"topologySpreadConstraints": [ZONES]}),
    ],
)
async def test_other_pods_are_packed_without_a_half(bench, document):
    labels = (await created(await start(bench), document))["metadata"]["labels"]

    assert (labels["manager.nvidia.com/packing"], HALF in labels) == ("binpack", False)


async def test_replicas_are_not_divided_beside_node_hints_or_karpenter(bench):
    found = await created(await start(bench, packs_itself=True), replica())

    assert found["metadata"]["labels"] == {"manager.nvidia.com/packing": "binpack"}


async def test_second_half_survives_another_review_and_an_update_but_not_a_copy(bench):
    bench.server.put("pods", sibling("a", "first"))
    steering, written = await start(bench), replica()
    stored = await created(steering, written)
    copy = stored | {"metadata": stored["metadata"] | {"ownerReferences": []}}

    assert sorted(stored["spec"]["affinity"]) == ["podAffinity", "podAntiAffinity"]
    assert await created(steering, stored) == stored
    assert patched(written, (await steering.mutate(update("pods", stored, written))).patch) == stored
    assert await created(steering, copy) == await created(steering, replica(ownerReferences=[]))
