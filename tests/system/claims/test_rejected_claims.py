"""Every rejection of Prepare names the claim, the field, the value found and the values allowed, and leaves nothing behind."""

import asyncio
import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import betterproto
import pytest
from grpclib.const import Status
from grpclib.exceptions import GRPCError

from vgpu_proto import dra_v1
from vgpu_simulator.kubelet.values import Claim
from vgpu_simulator.node.manifests import Manifest, Share
from vgpu_testkit.dra.bench import DraBench, half_a_gpu, kubelet_claim
from vgpu_testkit.faults import trees

UID = "3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"
WHO = f"research/half ({UID})"
RESULT = f"claim {WHO} status.allocation.devices.results[0]"
Change = Callable[[dict[str, Any]], Any]


def result(**fields: Any) -> Change:
    """Changes fields of the claim's one allocation result; None removes a field."""

    def change(doc: dict[str, Any]) -> None:
        row = doc["status"]["allocation"]["devices"]["results"][0]
        row.update(fields)
        for name in [name for name, value in row.items() if value is None]:
            del row[name]

    return change


def results(number: int) -> Change:
    def change(doc: dict[str, Any]) -> None:
        devices = doc["status"]["allocation"]["devices"]
        devices["results"] = devices["results"] * number

    return change


def metadata(**fields: Any) -> Change:
    return lambda doc: doc["metadata"].update(fields)


def status(value: Any) -> Change:
    return lambda doc: doc.update(status=value)


def config(**fields: Any) -> Change:
    """Gives the claim a GpuConfig for its request, with these fields changed."""
    parameters = {"apiVersion": "resource.nvidia.com/v1beta1", "kind": "GpuConfig", **fields}
    opaque = {"driver": "manager.nvidia.com", "parameters": parameters}
    entry = {"source": "FromClaim", "requests": ["gpu"], "opaque": opaque}
    return lambda doc: doc["status"]["allocation"]["devices"].update(config=[entry])


def asked(**capacity: str) -> Change:
    """The claim's author requested this much, whatever the scheduler has allocated."""
    request = {"name": "gpu", "exactly": {"deviceClassName": "vgpu-manager", "capacity": {"requests": capacity}}}
    return lambda doc: doc["spec"]["devices"].update(requests=[request])


PARAMETERS = "status.allocation.devices.config[0].opaque.parameters"
OTHER_UID = "99999999-8f0a-4f57-9d0e-6a6d1b2c7e10"
REJECTED: tuple[tuple[str, Change, tuple[str, ...]], ...] = (
    ("replaced", metadata(uid=OTHER_UID), ("research/half", f"now has uid {OTHER_UID}", f"kubelet requested {UID}", "replaced")),
    (
        "upper-case uid",
        metadata(uid=UID.upper()),
        (f"ResourceClaim {UID}", f"uid is '{UID.upper()}'", "lower-case UUID"),
    ),
    ("no uid", lambda doc: doc["metadata"].pop("uid"), (f"ResourceClaim {UID}", "metadata.uid is missing")),
    ("no status", status(None), (f"claim {WHO} is not allocated", "remove nodeName")),
    ("status is text", status("allocated"), (f"claim {WHO} status is of type str", "object")),
    ("no devices", status({"allocation": {}}), (WHO, "no allocation result of driver manager.nvidia.com")),
    ("devices is a list", status({"allocation": {"devices": []}}), (WHO, "status.allocation.devices", "list", "object")),
    ("results of another type", status({"allocation": {"devices": {"results": [1]}}}), (UID, "results", "not an object")),
    ("another driver", result(driver="gpu.nvidia.com"), (WHO, "no allocation result of driver manager.nvidia.com")),
    ("too many results", results(33), (WHO, "33 allocation results", "at most 32")),
    ("one share twice", results(2), (WHO, "shareID twice")),
    ("adminAccess", result(adminAccess=True), (WHO, "vgpu-5 is requested with adminAccess", "only whole GPUs")),
    ("being deleted", metadata(deletionTimestamp="2026-11-30T02:00:00Z"), (WHO, "is being deleted")),
    ("unknown configuration", config(sharring={}), (WHO, f"{PARAMETERS}.'sharring' is unknown", "expected apiVersion")),
    (
        "time slicing",
        config(sharing={"strategy": "TimeSlicing"}),
        (WHO, "config[0] configures TimeSlicing", "a share has other tenants"),
    ),
    ("configuration of a MIG device", config(kind="MigDeviceConfig"), (WHO, "request gpu", "a MigDeviceConfig", "type vgpu")),
    ("no request", result(request=None), (f"{RESULT}.request is missing",)),
    ("request climbs", result(request="../x"), (RESULT, "request name is '../x'", "DNS label")),
    ("request ends in a newline", result(request="gpu\n"), (RESULT, r"'gpu\n'", "DNS label")),
    ("pool with NUL", result(pool="a\0b"), (RESULT, "pool name", r"'a\x00b'")),
    ("device over-long", result(device="v" * 64), (RESULT, "device name", "at most 63")),
    ("device is a number", result(device=5), (f"{RESULT}.device is of type int", "string")),
    ("shareID no UUID", result(shareID="1"), (RESULT, "shareID is '1'", "lower-case UUID")),
    ("unknown device", result(device="vgpu-8"), (WHO, "request gpu", "vgpu-8 is not on this node", "vgpu-0, vgpu-1")),
    ("whole GPU that is not there", result(device="gpu-8"), (WHO, "gpu-8 is not on this node", "gpu-0, gpu-1")),
    ("cores 101", result(consumedCapacity={"cores": "101"}), (WHO, "request gpu", "cores is 101", "at most 100 percent")),
    (
        "cores nothing",
        result(consumedCapacity={"cores": "0"}),
        (WHO, "request gpu", "cores is 0,", "1 percent"),
    ),
    (
        "cores nothing in thousandths",
        result(consumedCapacity={"cores": "0m"}),
        (WHO, "cores is 0,", "1 percent"),
    ),
    (
        "no compute limit",
        metadata(annotations={"example.com/vgpu-compute-policy": "none"}),
        (WHO, "has the compute policy none", "this node allows only fixed, balance"),
    ),
    (
        "memory without a unit, rounded up",
        asked(memory="8192"),
        (WHO, "request gpu: memory is 8192 bytes", "did you mean 8192Mi?"),
    ),
    ("cores negative", result(consumedCapacity={"cores": "-1"}), (RESULT, "consumedCapacity.cores is '-1'", "0 to 2^63-1")),
    (
        "memory nothing",
        result(consumedCapacity={"memory": "0"}),
        (WHO, "memory is 0 bytes", "256Mi"),
    ),
    ("memory beyond", result(consumedCapacity={"memory": "80Gi"}), (WHO, "memory is 81920Mi", "at most 81559Mi")),
    ("memory in words", result(consumedCapacity={"memory": "much"}), (RESULT, "consumedCapacity.memory is 'much'", "8Gi")),
    ("capacity no object", result(consumedCapacity=[1]), (RESULT, "consumedCapacity", "list", "object")),
)


@pytest.mark.parametrize(("change", "words"), [row[1:] for row in REJECTED], ids=[row[0] for row in REJECTED])
async def test_unsatisfiable_allocation_is_rejected_with_an_explanation(
    shared_bench: DraBench, change: Change, words: tuple[str, ...]
) -> None:
    document = half_a_gpu().document()
    change(document)
    (shared_bench.claims / "research.half.json").write_text(json.dumps(document))
    before = trees.stamps(*shared_bench.roots)

    answer = (await shared_bench.answers(Claim(namespace="research", name="half", uid=UID)))[UID]

    assert answer.devices == ()
    for word in words:
        assert word in answer.error
    assert trees.stamps(*shared_bench.roots) == before


@dataclass(eq=False, repr=False)
class WrongClaims(betterproto.Message):
    """NodePrepareResourcesRequest whose claims are a number."""

    claims: int = betterproto.uint32_field(1)


@pytest.mark.parametrize("method", ["NodePrepareResources", "NodeUnprepareResources"])
async def test_call_whose_claims_are_none_is_malformed(shared_bench: DraBench, method: str) -> None:
    with pytest.raises(GRPCError) as rejection:
        await shared_bench.call_dra(method, WrongClaims(claims=5), dra_v1.NodePrepareResourcesResponse)

    assert rejection.value.status is Status.INVALID_ARGUMENT
    assert "with a uid" in (rejection.value.message or "")


@pytest.mark.parametrize(
    ("uid", "word"),
    [
        ("", "''"),
        ("half", "'half'"),
        ("../../../etc", "'../../../etc'"),
        (f"{UID}\n", r"7e10\n'"),
        (f"{UID[:-1]}\0", r"\x00"),
        (UID.upper(), UID.upper()),
        ("a" * 5000, "…"),
    ],
    ids=["empty", "a name", "a path", "with a newline", "with NUL", "upper case", "over-long"],
)
async def test_invalid_claim_uid_is_rejected_without_failing_the_other_claims_of_the_call(
    shared_bench: DraBench, uid: str, word: str
) -> None:
    good = half_a_gpu("good", uid="77777777-8f0a-4f57-9d0e-6a6d1b2c7e10")
    good.write(shared_bench.claims)

    answers = await shared_bench.answers(Claim(namespace="research", name="half", uid=uid), kubelet_claim(good))

    assert answers[good.uid].error == ""
    assert len(answers[good.uid].devices) == 1
    assert "claim uid is " in answers[uid].error
    assert word in answers[uid].error
    assert "expected a lower-case UUID" in answers[uid].error
    assert len(answers[uid].error) < 300
    unprepared = await shared_bench.unprepare_answers(Claim(namespace="research", name="half", uid=uid), kubelet_claim(good))
    assert unprepared[good.uid] == ""
    assert "expected a lower-case UUID" in unprepared[uid]


async def test_claim_missing_from_all_manifests_is_rejected(shared_bench: DraBench) -> None:
    answer = (await shared_bench.answers(Claim(namespace="research", name="absent", uid=UID)))[UID]

    assert answer.error == f"no ResourceClaim research/absent in {shared_bench.claims} (--claims-from)"


async def test_claim_that_is_prepared_with_other_devices_is_rejected_and_kept(shared_bench: DraBench) -> None:
    before = Manifest(name="moved", uid="55555555-8f0a-4f57-9d0e-6a6d1b2c7e10", shares=(Share(request="r", device="vgpu-1"),))
    after = Manifest(name="moved", uid=before.uid, shares=(Share(request="r", device="vgpu-2"),))
    before.write(shared_bench.claims)
    assert (await shared_bench.answers(kubelet_claim(before)))[before.uid].error == ""
    stamps = trees.stamps(*shared_bench.roots)
    after.write(shared_bench.claims)

    answer = (await shared_bench.answers(kubelet_claim(after)))[after.uid]

    assert "research/moved" in answer.error
    assert "is prepared with r=node-a/vgpu-1 (GPU " in answer.error
    assert "resolves to r=node-a/vgpu-2 (GPU " in answer.error
    assert "unprepared first" in answer.error
    assert trees.stamps(*shared_bench.roots) == stamps


@pytest.mark.parametrize(
    ("file", "words"),
    [
        ("libvgpu-control.so", "is missing"),
        ("ld.so.preload", "is missing"),
        ("registry/device-client", "is missing"),
    ],
)
@pytest.mark.usefixtures("external")
async def test_node_without_a_part_of_the_external_library_prepares_nothing(bench: DraBench, file: str, words: str) -> None:
    claim = half_a_gpu()
    claim.write(bench.claims)
    await bench.start()
    path = bench.node.manager_dir / file
    path.rename(path.with_suffix(".away"))

    rejected = (await bench.answers(kubelet_claim(claim)))[claim.uid]
    path.with_suffix(".away").rename(path)
    accepted = (await bench.answers(kubelet_claim(claim)))[claim.uid]

    assert rejected.error.startswith(f"{path} {words}")
    assert accepted.error == ""


async def test_gpu_without_a_device_node_is_rejected_and_leaves_nothing(shared_bench: DraBench) -> None:
    claim = half_a_gpu("node", device="vgpu-6", uid="66666666-8f0a-4f57-9d0e-6a6d1b2c7e10")
    claim.write(shared_bench.claims)
    (shared_bench.node.dev_root / "nvidia6").unlink()
    before = trees.stamps(*shared_bench.roots)

    answer = (await shared_bench.answers(kubelet_claim(claim)))[claim.uid]

    assert "research/node" in answer.error
    assert f"has no device node under {shared_bench.node.dev_root}" in answer.error
    assert trees.stamps(*shared_bench.roots) == before


async def test_prepare_waits_for_the_device_node_that_cuda_needs_and_readyz_names_it(shared_bench: DraBench) -> None:
    claim = half_a_gpu("early", uid="66666666-8f0a-4f57-9d0e-6a6d1b2c7e10")
    claim.write(shared_bench.claims)
    node = shared_bench.node.dev_root / "nvidia-uvm"
    node.rename(node.with_name("away"))

    preparing = asyncio.create_task(shared_bench.answers(kubelet_claim(claim)))
    status, words = await shared_bench.dra.answer("/readyz")
    node.with_name("away").rename(node)

    assert (status, f"{node} must exist" in words) == (503, True)
    assert (await preparing)[claim.uid].error == ""
    assert (await shared_bench.dra.answer("/readyz"))[0] == 200
    await shared_bench.unprepare_answers(kubelet_claim(claim))
    await shared_bench.until_trash_is_empty()


async def test_invalid_yaml_manifest_is_named(shared_bench: DraBench) -> None:
    (shared_bench.claims / "broken.yaml").write_text("{")

    answer = (await shared_bench.answers(Claim(namespace="research", name="absent", uid=UID)))[UID]
    (shared_bench.claims / "broken.yaml").unlink()

    assert f"{shared_bench.claims}/broken.yaml is not valid YAML" in answer.error
