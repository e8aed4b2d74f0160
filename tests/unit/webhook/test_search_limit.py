"""Requests for MIG placements that could stall the scheduler are rejected. benchmarks/mig_search.py measures the others."""

import pytest

from vgpu_kube.cel.matching import class_selector
from vgpu_testkit.dynamic_mig import dynamic_node
from vgpu_testkit.kubectl.scheduling import published, with_mig
from vgpu_testkit.messages import Mentions
from vgpu_testkit.nvidia.mig_layouts import LAYOUTS, PROFILE_IDS
from vgpu_testkit.webhook import legacy
from vgpu_testkit.webhook.bare import claim_validator, legacy_converter
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.mig import OURS, SAME_GPU, mig, mig_claim, publish, validate
from vgpu_testkit.webhook.objects import creation, devices, metadata, pod, template_of
from vgpu_testkit.webhook.slices import Object
from vgpu_webhook.admission import AdmissionResponse
from vgpu_webhook.config import parse_config
from vgpu_webhook.pods.claim_finder import ClaimFinder
from vgpu_webhook.pods.validator import PodValidator

G1, G2, G3, G4 = map(mig, ("1g.10gb", "2g.20gb", "3g.40gb", "4g.40gb"))
DISTINCT = {"distinctAttribute": "manager.nvidia.com/parentUUID"}
STALL = Mentions("could stall the scheduler")
FIVE = mig_claim(G1, G1, G1, G1, G4)


@pytest.fixture(autouse=True)
async def _view(bench: Bench) -> None:
    await bench.start_view()


@pytest.fixture
async def h100(bench: Bench) -> list[Object]:
    return await publish(bench, dynamic_node("node-a"))


@pytest.fixture
def pods(bench: Bench) -> PodValidator:
    return PodValidator(ClaimFinder(bench.api, bench.view), bench.view, parse_config([], {}).containers)


async def errors(bench: Bench, document: Object) -> tuple[str, ...]:
    return (await validate(bench, document)).errors


def avoiding_a_gpu(profile: str, count: int = 1) -> Object:
    """The webhook cannot tell which placements this excludes."""
    return devices("mig-manager", selector=f"{OURS}.profile == '{profile}' && {OURS}.parentUUID != 'gpu-1'", count=count)


def pod_with(*templates: str) -> Object:
    entries = [{"name": f"c{number}", "resourceClaimTemplateName": template} for number, template in enumerate(templates)]
    return pod({"name": "main", "resources": {"claims": [{"name": entry["name"]} for entry in entries]}}, resourceClaims=entries)


async def add_templates(bench: Bench) -> None:
    for name, wanted in (("small", G1), ("large", G4)):
        await bench.put("resourceclaimtemplates", template_of(mig_claim(wanted, name=name)))


@pytest.mark.usefixtures("h100")
async def test_five_devices_with_the_largest_last_are_rejected_with_the_order_that_works(bench: Bench) -> None:
    error = (
        "these requests could stall the scheduler, which tries every combination of MIG placements when they do not fit; list "
        "the requests in the order r4, r0, r1, r2, r3: docs/operate/mig.md#search-limit"
    )

    assert await errors(bench, FIVE) == (error,)
    assert (await validate(bench, template_of(FIVE), "resourceclaimtemplates")).errors == (error,)
    assert await errors(bench, mig_claim(G4, G1, G1, G1, G1)) == ()


@pytest.mark.usefixtures("h100")
@pytest.mark.parametrize(
    ("rejected", "advice", "followed"),
    [
        (
            mig_claim(*[G1] * 7, constraint=SAME_GPU),
            "replace the requests r0, r1, r2, r3, r4, r5, r6 with one that has count: 7",
            mig_claim(mig("1g.10gb", 7), constraint=SAME_GPU),
        ),
        (
            mig_claim(mig(count=7)),
            f"select one profile in each request, such as {OURS}.profile == '1g.10gb', or request at most 4 such devices",
            mig_claim(mig("1g.10gb", 7)),
        ),
        (mig_claim(mig("2g.20gb", 25)), "request at most 11 such devices per pod", mig_claim(mig("2g.20gb", 11))),
        (
            mig_claim(mig("1g.10gb", 8), constraint=DISTINCT),
            "request at most 2 such devices per pod",
            mig_claim(mig("1g.10gb", 2), constraint=DISTINCT),
        ),
        (
            mig_claim(*[avoiding_a_gpu("1g.10gb")] * 3),
            "replace the requests r0, r1, r2 with one that has count: 3",
            mig_claim(avoiding_a_gpu("1g.10gb", 3)),
        ),
        (
            mig_claim(*map(avoiding_a_gpu, ("2g.20gb", "1g.10gb", "1g.20gb", "1g.10gb"))),
            "add the constraint matchAttribute: manager.nvidia.com/parentUUID",
            mig_claim(*map(avoiding_a_gpu, ("2g.20gb", "1g.10gb", "1g.20gb", "1g.10gb")), constraint=SAME_GPU),
        ),
    ],
)
async def test_following_the_advice_gets_the_claim_admitted(
    bench: Bench, rejected: Object, advice: str, followed: Object
) -> None:
    assert await errors(bench, rejected) == (Mentions("could stall the scheduler", advice),)
    assert await errors(bench, followed) == ()


@pytest.mark.usefixtures("h100")
@pytest.mark.parametrize(
    "document",
    [
        mig_claim(mig(), mig()),
        mig_claim(*[G1] * 6),
        mig_claim(mig("1g.10gb", 10)),
        mig_claim(mig(count=4)),
        mig_claim(mig("1g.20gb"), mig("1g.10gb", 6), constraint=SAME_GPU),
        mig_claim(G1, G4),
        mig_claim(G3, G2, G1, G1),
        mig_claim(mig(memory="19Gi", count=4)),
        mig_claim([G3, G2, G1], [G3, G2, G1]),
        mig_claim(G1, devices("nic")),
        mig_claim(*[devices(memory="1Gi", cores="1")] * 8),
    ],
)
async def test_common_forms_are_admitted(bench: Bench, document: Object) -> None:
    assert await errors(bench, document) == ()


@pytest.mark.usefixtures("h100")
@pytest.mark.parametrize(
    "document",
    [
        mig_claim(mig(count=8), constraint=SAME_GPU),
        mig_claim(G1, G1, G1, mig("1g.5gb")),
        mig_claim(G1, G1, G1, devices("nic")),
        mig_claim(G1, G1, G1, devices("gpu-manager")),
        mig_claim(*[G1] * 4, constraint={"matchAttribute": "resource.kubernetes.io/numaNode"}),
        mig_claim([mig()] * 8, [mig(memory="90Gi")] * 8),
        mig_claim(*[G1 | {"tolerations": [{"operator": "Exists"}]}] * 3, G1),
        mig_claim(mig("1g.20gb"), mig(), mig(memory="90Gi")),
        mig_claim(mig(), mig(), devices("mig-manager", selector=" " * 5000 + "false")),
    ],
    ids=["eight", "no-match", "other-driver", "other-kind", "numa", "alternatives", "tolerations", "capacity", "long-selector"],
)
async def test_requests_that_can_fail_beside_free_placements_are_rejected(bench: Bench, document: Object) -> None:
    assert await errors(bench, document) == (STALL,)


@pytest.mark.parametrize("gpus", [1, 4, 8, 16])
@pytest.mark.parametrize("board", LAYOUTS)
async def test_each_default_layout_of_mig_parted_is_admitted(bench: Bench, board: str, gpus: int) -> None:
    profiles = sorted({profile for layout in LAYOUTS[board].values() for profile in layout})
    await publish(bench, dynamic_node("node-a", board, gpus=gpus, pool=f"mig: instances\nmigProfiles: {profiles}"))

    for name, layout in LAYOUTS[board].items():
        found = await validate(bench, mig_claim(*(mig(*entry) for entry in layout.items()), constraint=SAME_GPU))
        assert (name, found.errors, found.warnings) == (name, (), ())


@pytest.mark.parametrize("gpus", [1, 8, 16])
async def test_nvidias_gpu_test4_is_admitted(bench: Bench, gpus: int) -> None:
    pool = f"mig: instances\nmigProfiles: {list(PROFILE_IDS['a100x4'])}"
    await publish(bench, dynamic_node("node-a", "a100x4", gpus=gpus, pool=pool))
    selectors = [{"cel": {"expression": class_selector("mig")}}]
    await bench.put("deviceclasses", {"metadata": {"name": "mig.nvidia.com"}, "spec": {"selectors": selectors}})
    requests = [
        devices("mig.nvidia.com", selector=f"device.attributes['gpu.nvidia.com'].profile == '{profile}'")
        for profile in ("1g.5gb", "1g.5gb", "2g.10gb", "3g.20gb")
    ]
    constrained = mig_claim(*requests, constraint={"requests": [], "matchAttribute": "gpu.nvidia.com/parentUUID"})

    assert (await validate(bench, template_of(constrained), "resourceclaimtemplates")).errors == ()


async def test_static_mig_is_not_limited(bench: Bench) -> None:
    await publish(bench, published("static", *map(with_mig, range(8))))
    many = mig_claim(*[mig()] * 8)
    assert await errors(bench, many) == ()

    await publish(bench, dynamic_node("node-a"))

    assert await errors(bench, many) == (Mentions("could stall", f"add the selector {OURS}.uuid != ''"),)
    assert await errors(bench, mig_claim(*[devices("mig-manager", selector=f"{OURS}.uuid != ''")] * 8)) == ()


async def test_limit_ends_when_the_node_stops_publishing_placements(bench: Bench, h100: list[Object]) -> None:
    for resource_slice in h100:
        if resource_slice["spec"].get("devices"):
            bench.server.delete("resourceslices", resource_slice["metadata"]["name"])
    await bench.settle()

    assert await errors(bench, FIVE) == ()


async def test_limit_stays_when_the_last_dynamic_node_is_scaled_down(bench: Bench, h100: list[Object]) -> None:
    for resource_slice in h100:
        bench.server.delete("resourceslices", resource_slice["metadata"]["name"])
    await bench.settle()

    assert await errors(bench, FIVE) == (STALL,)


@pytest.mark.usefixtures("h100")
async def test_claims_of_a_pod_count_together(bench: Bench, pods: PodValidator) -> None:
    await add_templates(bench)
    rejected, followed = pod_with("small", "small", "small", "large"), pod_with("large", "small", "small", "small")
    job = {"metadata": metadata("job"), "spec": {"template": {"spec": rejected["spec"]}}}

    assert (await pods.validate_new_pod(creation("pods", rejected), planners=())).errors == (
        Mentions("list the pod's claims and their requests in the order c3 (r0), c0 (r0), c1 (r0), c2 (r0):"),
    )
    assert (await pods.review_workload(creation("jobs", job))).warnings == (Mentions("will be rejected", "could stall"),)
    assert (await pods.validate_new_pod(creation("pods", followed), planners=())).errors == ()


@pytest.mark.usefixtures("h100")
@pytest.mark.parametrize(("last", "expected"), [("large", (STALL,)), ("small", ())])
async def test_pod_that_precedes_its_templates_is_validated_with_its_generated_claims(
    bench: Bench, pods: PodValidator, last: str, expected: tuple[str, ...]
) -> None:
    early = pod_with("small", "small", "small", last)
    assert (await pods.validate_new_pod(creation("pods", early), planners=())).errors == ()
    bench.server.put("pods", early)
    await add_templates(bench)
    generated = mig_claim(G1)
    owner = {"apiVersion": "v1", "kind": "Pod", "name": "train", "uid": early["metadata"]["uid"], "controller": True}
    generated["metadata"] |= {"ownerReferences": [owner], "annotations": {"resource.kubernetes.io/pod-claim-name": "c0"}}
    claims = claim_validator(bench.view, larger_gpus_may_come=False, validate_owner=pods.validate_owner)

    assert (await claims(creation("resourceclaims", generated))).errors == expected


@pytest.mark.usefixtures("h100")
@pytest.mark.parametrize(("resource", "most"), [("deviceclass.resource.kubernetes.io/mig-manager", 4), ("nvidia.com/mig-1g", 10)])
async def test_extended_resources_are_limited(bench: Bench, pods: PodValidator, resource: str, most: int) -> None:
    selectors = [{"cel": {"expression": selector}} for selector in (class_selector("mig"), f"{OURS}.profile == '1g.10gb'")]
    spec = {"selectors": selectors, "extendedResourceName": "nvidia.com/mig-1g"}
    await bench.put("deviceclasses", {"metadata": {"name": "small"}, "spec": spec})

    async def create(*counts: int) -> tuple[str, ...]:
        containers = [{"name": f"c{n}", "resources": {"limits": {resource: str(count)}}} for n, count in enumerate(counts)]
        return (
            await pods.validate_new_pod(
                creation("pods", {"metadata": metadata("p"), "spec": {"containers": containers}}), planners=()
            )
        ).errors

    assert await create(20) == (Mentions(f"request at most {most} such devices per pod"),)
    assert await create(most) == ()
    assert await create(most, most) == (STALL,)


@pytest.mark.usefixtures("h100")
@pytest.mark.parametrize(("count", "expected"), [(4, ()), (8, (Mentions("request at most 4 such devices per pod"),))])
async def test_hami_pod_in_mig_mode_is_limited_by_its_template(bench: Bench, count: int, expected: tuple[str, ...]) -> None:
    hami = legacy.pod(legacy.box(gpu=count, gpumem=8000), annotations={"nvidia.com/vgpu-mode": "mig"})
    await legacy_converter(bench.api, bench.view, unit_mib=1).mutate(creation("pods", hami))
    (name,) = bench.server.names("resourceclaimtemplates")
    template = bench.server.get("resourceclaimtemplates", name, "lab")

    assert await validate(bench, template, "resourceclaimtemplates") == AdmissionResponse(errors=expected)
    assert not template["spec"]["spec"]["devices"]["constraints"]  # distinct UUIDs would exclude a second placement
