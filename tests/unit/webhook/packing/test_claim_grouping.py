"""`ClaimGrouping` turns a request for several GPUs into alternatives, and the validators treat the claim as it was written."""

from typing import Any

import pytest

from vgpu_kube.requests.topology import with_preferences
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bare import claim_validator
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import claim, creation, devices, metadata, template_of, update
from vgpu_testkit.webhook.slices import DRIVER, Object, gpu, slice_of
from vgpu_webhook.admission import AdmissionResponse
from vgpu_webhook.packing.claims import ClaimGrouping
from vgpu_webhook.packing.policy.choice import TopologyPolicy

POLICY = "manager.nvidia.com/topology-policy"
FOUR = devices("gpu-manager", count=4)
DISTINCT = {"requests": ["gpu"], "distinctAttribute": "manager.nvidia.com/uuid"}
OURS = [
    {"requests": ["gpu/nvlink-numa", "gpu/nvlink"], "matchAttribute": "manager.nvidia.com/nvlinkGroup"},
    {"requests": ["gpu/nvlink-numa", "gpu/numa"], "matchAttribute": "resource.kubernetes.io/numaNode"},
]


@pytest.fixture
async def grouping(bench: Bench) -> ClaimGrouping:
    selectors = [{"cel": {"expression": "device.driver == 'nic.example'"}}]
    bench.server.put("deviceclasses", {"metadata": {"name": "nic"}, "spec": {"selectors": selectors}})
    await bench.start_view()
    return ClaimGrouping(bench.view, TopologyPolicy.PREFER)


def having(document: Object, **fields: Any) -> Object:
    return {**document, "spec": {"devices": document["spec"]["devices"] | fields}}


def annotated(document: Object, annotations: Object) -> Object:
    return {**document, "metadata": document["metadata"] | {"annotations": annotations}}


async def created(grouping: ClaimGrouping, document: Object) -> Object:
    (operation,) = (await grouping(creation("resourceclaims", document))).patch
    assert (operation["op"], operation["path"]) == ("replace", "/spec")
    return {**document, "spec": operation["value"]}


async def test_request_becomes_alternatives_of_which_the_last_is_unconstrained(grouping: ClaimGrouping) -> None:
    wanted = devices(count=2, selector="true", memory="4Gi") | {"tolerations": [{"key": "xid"}]}
    config = [{"requests": ["gpu"], "opaque": {"driver": DRIVER, "parameters": {}}}]
    written = having(claim(gpu=wanted | {"adminAccess": False}, nic=devices("nic")), constraints=[DISTINCT], config=config)

    found = await created(grouping, written)

    assert found["spec"]["devices"] == {
        "requests": [
            {"name": "gpu", "firstAvailable": [{"name": name, **wanted} for name in ("nvlink-numa", "nvlink", "numa", "any")]},
            {"name": "nic", "exactly": devices("nic")},
        ],
        "constraints": [*OURS, DISTINCT],
        "config": config,
    }
    assert await grouping(creation("resourceclaims", found)) == AdmissionResponse()


@pytest.mark.parametrize(
    "document",
    [
        claim(gpu=devices("gpu-manager")),
        claim(gpu=devices("nic", count=4)),
        claim(gpu=devices("missing", count=4)),
        claim(gpu=devices("mig-manager", count=4)),
        claim(gpu=FOUR | {"adminAccess": True}),
        claim(gpu={"deviceClassName": "gpu-manager", "allocationMode": "All"}),
        claim(gpu=FOUR | {"derivedAttributes": []}),
        claim(gpu=devices("gpu-manager", count=4, selector="true" + " " * 17_000)),
        claim(gpu=[FOUR]),
        claim(gpu=FOUR, other=[devices(), devices("gpu-manager")]),
        claim(gpu=FOUR, other=FOUR),
        having(claim(gpu=FOUR), constraints=[{"matchAttribute": "resource.kubernetes.io/pcieRoot"}]),
        having(claim(gpu=FOUR), constraints=[{"distinctAttribute": "resource.kubernetes.io/numaNode"}]),
        having(claim(gpu=FOUR), constraints=[DISTINCT] * 31),
        having(claim(gpu=devices(count=2)), config=[{"opaque": {"driver": DRIVER, "parameters": {"kind": "Extension"}}}]),
        annotated(claim(gpu=FOUR), {"resource.kubernetes.io/extended-resource-claim": "true"}),
        annotated(claim(gpu=FOUR), {POLICY: "none"}),
    ],
)
async def test_other_claims_are_unchanged(grouping: ClaimGrouping, document: Object) -> None:
    assert await grouping(creation("resourceclaims", document)) == AdmissionResponse()


@pytest.mark.usefixtures("grouping")
@pytest.mark.parametrize(
    ("default", "of_namespace", "own", "expected"),
    [("none", "", "", False), ("none", "prefer", "", True), ("prefer", "none", "", False), ("none", "none", "prefer", True)],
)
async def test_claim_overrides_namespace_which_overrides_cluster(
    bench: Bench, default: str, of_namespace: str, own: str, expected: bool
) -> None:
    await bench.put("namespaces", {"metadata": {"name": "lab", "labels": {POLICY: of_namespace}}})
    review = creation("resourceclaims", annotated(claim(gpu=FOUR), {POLICY: own}))

    assert bool((await ClaimGrouping(bench.view, TopologyPolicy(default))(review)).patch) == expected


async def test_invalid_policy_is_ignored_with_a_warning(grouping: ClaimGrouping) -> None:
    answer = await grouping(creation("resourceclaims", annotated(claim(gpu=FOUR), {POLICY: "off"})))

    assert (len(answer.patch), answer.warnings) == (1, (Mentions(POLICY, "'off'", "prefer, none"),))


@pytest.mark.parametrize(("own", "applied"), [([], []), ([], OURS), ([DISTINCT], [DISTINCT])])
async def test_same_manifest_gets_the_stored_spec_whatever_the_policy_is_now(
    bench: Bench, grouping: ClaimGrouping, own: list[Object], applied: list[Object]
) -> None:
    stored = await created(grouping, having(claim(gpu=FOUR), constraints=own))
    review = update("resourceclaims", stored, having(claim(gpu=FOUR), constraints=applied))

    answer = await ClaimGrouping(bench.view, TopologyPolicy.NONE)(review)

    assert answer.patch == ({"op": "replace", "path": "/spec", "value": stored["spec"]},)


async def test_only_the_request_for_several_gpus_must_be_plain_also_in_an_update(grouping: ClaimGrouping) -> None:
    written = claim(nic=devices("nic") | {"derivedAttributes": []}, gpu=FOUR)
    stored = await created(grouping, written)

    answer = await grouping(update("resourceclaims", stored, written))

    assert answer.patch == ({"op": "replace", "path": "/spec", "value": stored["spec"]},)


async def test_thirty_constraints_leave_room_for_ours(grouping: ClaimGrouping) -> None:
    found = await created(grouping, having(claim(gpu=FOUR), constraints=[DISTINCT] * 30))

    assert len(found["spec"]["devices"]["constraints"]) == 32


@pytest.mark.parametrize(
    "changed",
    [
        claim(gpu=FOUR | {"count": 3}),
        claim(gpu=FOUR | {"adminAccess": True}),
        claim(renamed=FOUR),
        having(claim(gpu=FOUR), constraints=[DISTINCT]),
    ],
)
async def test_changed_manifest_is_left_to_the_api_server(grouping: ClaimGrouping, changed: Object) -> None:
    stored = await created(grouping, claim(gpu=FOUR))

    assert await grouping(update("resourceclaims", stored, changed)) == AdmissionResponse()
    assert await grouping(update("resourceclaims", claim(gpu=FOUR), changed)) == AdmissionResponse()


@pytest.mark.parametrize("wanted", [FOUR, devices(count=2, memory="200Gi", cores="30"), devices(count=2, memory="4Gi")])
async def test_validator_reports_each_problem_once_by_the_original_name(
    bench: Bench, grouping: ClaimGrouping, wanted: Object
) -> None:
    await bench.put("resourceslices", slice_of("node-a", gpu(0), gpu(1)))
    validate = claim_validator(bench.view, larger_gpus_may_come=False)

    answer = await validate(creation("resourceclaims", await created(grouping, claim(gpu=wanted))))

    assert [message.split()[:2] for message in (*answer.errors, *answer.warnings)] == [["request", "gpu"]]


async def is_grouped(bench: Bench) -> bool:
    return bool((await ClaimGrouping(bench.view, TopologyPolicy.PREFER)(creation("resourceclaims", claim(gpu=FOUR)))).patch)


@pytest.mark.parametrize(
    ("version", "expected"),
    [
        *((version, False) for version in ("v1.36.2", "v1.36.2-gke.1200", "v1.36.2+k3s1", "v1.36.2-eks-1-36-3", "custom", None)),
        *((version, True) for version in ("v1.35.2", "v1.36.1", "v1.36.3+rke2r1", "v1.36.20")),
    ],
)
async def test_no_preferences_on_1_36_2_or_an_unknown_version(bench: Bench, version: str | None, expected: bool) -> None:
    bench.server.version = version
    await bench.start_view()

    assert await is_grouped(bench) == expected


async def test_preferences_stop_within_a_minute_and_return_when_the_scheduler_has_had_time_to_upgrade(bench: Bench) -> None:
    bench.server.version = "v1.36.1"
    await bench.start_view()
    found = []

    for version, seconds in (("v1.36.2", 60), ("v1.36.3", 540), (None, 120), ("v1.36.3", 60)):
        bench.server.version = version
        await bench.time.advance(seconds)
        found.append(await is_grouped(bench))

    assert found == [False, False, False, True]


async def test_restored_claim_loses_its_preferences_on_1_36_2_and_can_be_applied_again(bench: Bench) -> None:
    bench.server.version = "v1.36.2"
    await bench.start_view()
    grouping, written = ClaimGrouping(bench.view, TopologyPolicy.PREFER), claim(gpu=FOUR)
    backup = written | {"spec": with_preferences(written["spec"], "gpu")}

    assert await created(grouping, backup) == written
    assert [operation["value"] for operation in (await grouping(update("resourceclaims", written, backup))).patch] == [
        written["spec"]
    ]


def of_pod(bench: Bench, *others: Object | None) -> Object:
    """Stores a pod, and returns its claim for four GPUs. `others` are the requests of its other templates, None if missing."""
    requests = {f"entry-{number}": wanted for number, wanted in enumerate((FOUR, *others))}
    for name, wanted in requests.items():
        if wanted:
            bench.server.put("resourceclaimtemplates", template_of(claim(name, gpu=wanted)))
    entries = [{"name": name, "resourceClaimTemplateName": name} for name in requests]
    pod = bench.server.put("pods", {"metadata": metadata("web"), "spec": {"resourceClaims": entries}})
    owner = {"apiVersion": "v1", "kind": "Pod", "name": "web", "uid": pod["metadata"]["uid"], "controller": True}
    return claim(gpu=FOUR) | {"metadata": metadata("web-0") | {"ownerReferences": [owner]}}


@pytest.mark.parametrize(
    ("others", "expected"),
    [
        ((), True),
        ((FOUR,), True),
        ((None,), True),
        ((FOUR, devices("nic"), devices("nic")), True),
        ((FOUR, FOUR), False),
        ((devices(memory="1Gi"), devices("mig-manager")), False),
        ((FOUR, None), False),
    ],
)
async def test_pod_with_more_than_two_gpu_claims_gets_no_alternatives(
    bench: Bench, grouping: ClaimGrouping, others: tuple[Object | None, ...], expected: bool
) -> None:
    answer = await grouping(creation("resourceclaims", of_pod(bench, *others)))

    assert (bool(answer.patch), answer.errors) == (expected, ())


async def test_claim_of_a_pod_that_cannot_be_read_gets_no_alternatives(bench: Bench, grouping: ClaimGrouping) -> None:
    generated = of_pod(bench)
    generated["metadata"]["ownerReferences"][0]["name"] = "deleted"

    assert await grouping(creation("resourceclaims", generated)) == AdmissionResponse()
