"""What a release left in the cluster and in `reported/` opens without loss, and keeps its effect. Never edit a fixture."""

import json
from datetime import UTC, datetime
from pathlib import Path

import pytest
from prometheus_client import CollectorRegistry

from vgpu_controller.placeholders.policy.attempts import Attempt, decode_attempts
from vgpu_controller.placeholders.policy.node_types import decode_types, encode_types
from vgpu_controller.preemption.service import Preemption
from vgpu_daemon import run
from vgpu_kube.budgets import Amount
from vgpu_state.objects.claim_usage import decode_data, encode_data
from vgpu_testkit.autoscaling import world as autoscaling
from vgpu_testkit.compatibility.snapshots import STORED
from vgpu_testkit.dra.tree import ALLOCATION, DraTree
from vgpu_testkit.dra.values import CLAIM_UID
from vgpu_testkit.kubectl.scheduling import share
from vgpu_testkit.messages import Mentions
from vgpu_testkit.preemption.api_server import PreemptionServer
from vgpu_testkit.preemption.world import WHOLE, World
from vgpu_testkit.webhook import quotas
from vgpu_testkit.webhook.bare import claim_validator
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import claim, creation, devices
from vgpu_webhook.budgets.policy.room import ChargedClaim, Reservation
from vgpu_webhook.budgets.reservations import Reservations

_NEW_YEAR = datetime(2026, 1, 1, tzinfo=UTC)
_OVERRUN_PODS = {
    "e31d6bbf": "8beaab83-37d4-4367-9657-301b7c583480",
    "529c84cc": "4aca6eea-f899-4de6-9a78-e0459fd28c1c",
    "8a044630d": "3beb8b7f-05bc-4264-9272-3ea8364df6aa",
}


@pytest.fixture(params=sorted(STORED.glob("objects/*.json")), ids=lambda file: file.stem)
def stored(request):
    return json.loads(request.param.read_text())


@pytest.fixture
async def bench(virtual_time):
    bench = Bench(virtual_time)
    bench.server.set_clock(_NEW_YEAR)
    yield bench
    await bench.close()


@pytest.mark.parametrize(("stage", "rules"), [("draining", ["a/gpu-0", "a/vgpu-0"]), ("binding", [])])
async def test_controller_completes_the_hold_without_another_victim(stored, virtual_time, stage, rules):
    world = World("a")
    if stage == "draining":
        world.run("old", "a", 30)
    world.wait("new", WHOLE)
    server = PreemptionServer(world)
    for resource, documents in stored["holds"][stage].items():
        for document in documents:
            server.put(resource, document)

    async with run.background_tasks({"preemption": Preemption(server.client(), CollectorRegistry()).serve()}):
        await virtual_time.advance(5)
        assert server.rules() == rules
        if stage == "draining":
            assert "delete devicetaintrules" not in server.requests
            server.finish("old")
            await virtual_time.advance(1)
        pod, (taint,) = server.get("pods", "new", "default"), server.get("nodes", "a")["spec"]["taints"]
        assert (server.rules(), [toleration["value"] for toleration in pod["spec"]["tolerations"]]) == ([], [taint["value"]])

        server.put("pods", {**pod, "spec": {**pod["spec"], "nodeName": "a"}})
        await virtual_time.advance(1)
        assert (server.rules(), server.taints("a"), server.events("VgpuPreempted")) == ([], [], [])


def test_placeholders_keep_their_attempt_and_their_instance_type(stored):
    data, world = stored["placeholders"], autoscaling.World()
    world.add_pool("g6.4xlarge", "p5.4xlarge")
    world.add(share(39, 10), count=2)

    world.restart(data)

    assert set(world.choices()) == {("gpus", "p5.4xlarge")}
    assert json.loads(encode_types(decode_types(data["types"]))) == json.loads(data["types"])
    assert decode_attempts(data["attempts"]) == {
        "pod-0000/a": Attempt(node="node-0", since=_NEW_YEAR.replace(second=5), is_misfit=False)
    }


async def test_lease_of_a_budget_has_its_reservations(stored, bench):
    bench.server.put("leases", stored["budget lease"])

    lease = await Reservations(bench.api, "vgpu-manager", lambda: 1000.0).read({"metadata": {"name": "lab", "uid": "uid-of-lab"}})

    web = Amount(memory_bytes=8 << 30, cores_percent=10, shares=1)
    batch = Amount(memory_bytes=32 << 30, cores_percent=0, shares=2)
    assert lease.reservations == (
        Reservation(claim=ChargedClaim(uid="uid-1", name="web-gpu", amount=web, slot="uid-of-web/gpu"), end_s=1090.0),
        Reservation(claim=ChargedClaim(uid="uid-2", name="batch", amount=batch, is_allocated=True), end_s=1090.0),
    )


async def test_lease_of_a_quota_still_holds_its_room(stored, bench):
    """The pod `first` has reserved 3000 of 4000 MiB."""
    replica, metadata = await quotas.start_replica(bench), stored["quota lease"]["metadata"]
    name = metadata["name"].replace(
        metadata["ownerReferences"][0]["uid"], bench.server.get("namespaces", "lab")["metadata"]["uid"]
    )
    bench.server.put("leases", {"metadata": metadata | {"name": name}})

    assert await replica.admit("second") == (Mentions("exceeded quota: gpus", "3000 is reserved"),)


def test_usage_of_a_borrower_loses_no_field(stored):
    time_s, (reading,) = decode_data(stored["claim usage"])

    assert (reading.pod, reading.part.memory_peak_bytes, reading.part.memory_max_bytes) == ("notebook", 3000, 9000)
    assert json.loads(encode_data([reading], time_s=time_s)) == stored["claim usage"]


@pytest.mark.parametrize("commit", ["529c84cc", "8a044630d"])
async def test_slice_with_held_back_memory_lets_a_claim_for_that_memory_wait(bench, commit):
    """The card has 8 GiB, of which 6 are held back."""
    (document,) = json.loads((STORED / f"objects/{commit}.json").read_text())["slices with held-back memory"]
    bench.server.put("resourceslices", document | {"metadata": {"name": "desktop"}})
    await bench.start_view()

    validate = claim_validator(bench.view, larger_gpus_may_come=False)
    answer = await validate(creation("resourceclaims", claim(gpu=devices(memory="7Gi", cores="10"))))

    assert (answer.errors, answer.warnings) == ((), (Mentions("waits until a desktop"),))


def test_reported_states_resume(stored, tmp_path, request):
    node = DraTree(root=tmp_path)
    node.claims.prepare(ALLOCATION, requested_at_s=node.now_s)
    folder = Path(node.agent.root, "reported")
    folder.mkdir()
    for name, content in stored["reported"].items():
        (folder / name).write_text(content)
    node.restart()

    node.claims.reservations.recover()

    assert node.claims.is_lingering(CLAIM_UID)
    assert {file.name: file.read_text() for file in folder.iterdir()} == stored["reported"]
    pod_uid = _OVERRUN_PODS[request.node.callspec.id]
    assert list(node.tree.reported.read("VgpuMemoryOverrun")) == [f"{pod_uid}_GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000005"]
