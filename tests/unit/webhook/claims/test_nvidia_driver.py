"""Claims that were written for NVIDIA's DRA driver, with the alias classes of components/nvidia-device-classes."""

from pathlib import Path

import pytest
import yaml

from vgpu_kube.allocation import parse_allocation
from vgpu_kube.budgets import Amount, claim_amount
from vgpu_kube.requests.topology import with_preferences
from vgpu_state.errors import PreconditionFailed
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bare import claim_validator
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.budgets import listing_validator
from vgpu_testkit.webhook.objects import allocated, claim, creation, devices, template_of, update
from vgpu_testkit.webhook.slices import L4, Object, gpu, slice_of
from vgpu_webhook.admission import AdmissionResponse, Review
from vgpu_webhook.budgets.gpus import KnownGpus
from vgpu_webhook.budgets.reservations import Reservations
from vgpu_webhook.claims.translation import ClaimTranslation

ALIASES = Path(__file__).parents[4] / "deploy/kustomize/components/nvidia-device-classes/deviceclasses.yaml"
GPU, MIG = "gpu.nvidia.com", "mig.nvidia.com"
OURS = "device.attributes['manager.nvidia.com']"
THEIRS = "device.attributes['gpu.nvidia.com']"
MPS = {"strategy": "MPS"}


@pytest.fixture(autouse=True)
async def aliases(bench: Bench) -> None:
    for device_class in yaml.safe_load_all(ALIASES.read_text()):
        bench.server.put("deviceclasses", device_class)
    bench.server.put("resourceslices", slice_of("node-a", gpu(0)))
    await bench.start_view()


async def create(bench: Bench, document: Object) -> AdmissionResponse:
    return await claim_validator(bench.view, larger_gpus_may_come=False)(creation("resourceclaims", document))


async def create_template(bench: Bench, document: Object) -> AdmissionResponse:
    return await claim_validator(bench.view, larger_gpus_may_come=False)(
        creation("resourceclaimtemplates", template_of(document))
    )


async def mutated(bench: Bench, review: Review) -> Object:
    """The claim as the validators receive it."""
    patch = (await ClaimTranslation(bench.view)(review)).patch
    assert [(operation["op"], operation["path"]) for operation in patch] in ([], [("replace", "/spec")])
    return {**review.object, "spec": patch[0]["value"]} if patch else dict(review.object)


def claim_with(device_class: str, **fields: object) -> Object:
    document = claim(a=devices(device_class))
    document["spec"]["devices"] |= fields
    return document


def config(kind: str = "GpuConfig", **parameters: object) -> Object:
    return {"opaque": {"driver": GPU, "parameters": {"apiVersion": "resource.nvidia.com/v1beta1", "kind": kind, **parameters}}}


def prepared_devices(device_class: str, entry: Object) -> list[str]:
    """What dra-plugin reads from the allocated claim."""
    document = allocated(claim_with(device_class, config=[entry]), {"a": "gpu-0"})
    document["status"]["allocation"]["devices"]["config"] = [{"source": "FromClaim", **entry}]
    return [result.device for result in parse_allocation(document, expected_uid=document["metadata"]["uid"]).results]


@pytest.mark.parametrize(("alias", "original"), [(GPU, "gpu-manager"), (MIG, "mig-manager")])
async def test_alias_selects_the_same_devices(bench: Bench, alias: str, original: str) -> None:
    assert bench.server.get("deviceclasses", alias)["spec"] == bench.server.get("deviceclasses", original)["spec"]


async def test_memory_on_the_alias_takes_a_whole_gpu_of_the_budget(bench: Bench) -> None:
    document = claim(a=devices(GPU, memory="4Gi"))

    assert claim_amount(document, KnownGpus(bench.view)) == Amount(memory_bytes=81559 << 20, cores_percent=100)
    assert (await create(bench, document)).warnings == (Mentions("whole GPU", GPU),)


@pytest.mark.parametrize(
    ("document", "fact"),
    [
        (claim(a=devices(GPU, selector=f"cel.bind(d, '{GPU}', device.attributes[d].brand == 'Nvidia')")), "use that name"),
        (claim(a=[devices(GPU), devices(GPU, selector=f"{THEIRS}.addressingMode == 'HMM'")]), "a/option-1"),
        (claim(a=devices(GPU, selector=f"{THEIRS}.index == 2")), "index, which this driver does not publish; use minor"),
        (claim(a=devices(MIG, shares="1")), "no capacity shares"),
        (claim_with(GPU, constraints=[{"matchAttribute": "gpu.nvidia.com/partition2"}]), "does not publish"),
    ],
)
async def test_what_cannot_be_translated_is_rejected_in_claims_and_templates(bench: Bench, document: Object, fact: str) -> None:
    expected = (Mentions(fact, "docs/migrate/from-nvidia-dra-driver.md"),)

    assert (await create(bench, await mutated(bench, creation("resourceclaims", document)))).errors == expected
    assert (await create_template(bench, document)).errors == expected


@pytest.mark.parametrize(
    "document",
    [
        claim(a=devices(MIG, selector=f"{THEIRS}.profile == '1g.5gb'")),
        claim(a=devices(GPU, selector=f"{THEIRS}.uuid == 'GPU-00000000-1111-2222-3333-444444444444'")),
        claim(a=devices(GPU, selector=f"device.driver == '{GPU}' && {THEIRS}.productName != '{GPU}'")),
        claim_with(MIG, constraints=[{"matchAttribute": "gpu.nvidia.com/parentUUID"}]),
    ],
)
async def test_nvidias_names_are_admitted_in_claims_and_templates(bench: Bench, document: Object) -> None:
    assert await create(bench, await mutated(bench, creation("resourceclaims", document))) == AdmissionResponse()
    assert await create_template(bench, document) == AdmissionResponse()


async def test_template_is_compared_with_the_gpus_as_its_claims_will_be(bench: Bench) -> None:
    answer = await create_template(bench, claim(a=devices(GPU, selector=f"{THEIRS}.productName == 'NVIDIA L4'")))

    assert answer.errors == (Mentions("`productName` to be `NVIDIA L4`", "NVIDIA H100"),)


async def test_template_is_charged_as_its_claims_will_be(bench: Bench) -> None:
    await bench.put("resourceslices", slice_of("node-b", gpu(0, L4)))
    await bench.put("namespaces", {"metadata": {"name": "lab", "labels": {"manager.nvidia.com/gpu-memory-budget": "30Gi"}}})
    validator = listing_validator(bench, Reservations(bench.api, "vgpu-manager"))

    async def rejections(model: str) -> tuple[str, ...]:
        template = template_of(claim(a=devices(GPU, selector=f"{THEIRS}.productName.contains('{model}')")))
        return (await validator(creation("resourceclaimtemplates", template))).errors

    assert (await rejections("L4"), await rejections("H100")) == ((), (Mentions("limited to 30Gi"),))


async def test_users_class_that_still_selects_nvidias_driver_gets_a_warning(bench: Bench) -> None:
    selector = {"cel": {"expression": f"device.driver == '{GPU}' && {THEIRS}.type == 'mig'"}}
    for name in ("small-mig", "vfio.gpu.nvidia.com"):
        await bench.put("deviceclasses", {"metadata": {"name": name}, "spec": {"selectors": [selector]}})

    assert await create(bench, claim_with("small-mig")) == AdmissionResponse(
        warnings=(Mentions("small-mig", "the class's selectors"),)
    )
    assert await create(bench, claim_with("vfio.gpu.nvidia.com")) == AdmissionResponse()


@pytest.mark.parametrize(
    ("document", "fact"),
    [
        (claim(a=devices(MIG, selector=f"{THEIRS}.profile == '1g.5gb'")), "manager.nvidia.com"),
        (claim(a=devices(GPU, selector=f"{OURS}.uuid != 'GPU-00000000-1111'")), "uppercase"),
        (claim_with(MIG, constraints=[{"matchAttribute": "gpu.nvidia.com/parentUUID"}]), "use manager.nvidia.com/parentUUID"),
    ],
)
async def test_claim_that_missed_the_mutator_is_rejected(bench: Bench, document: Object, fact: str) -> None:
    assert (await create(bench, document)).errors == (Mentions(fact, "docs/migrate/from-nvidia-dra-driver.md"),)


@pytest.mark.parametrize(
    "selector",
    [
        f"{OURS}.productName.contains('H100')",
        "device.attributes[device.driver].productName.contains('H100')",
        "device.driver in ['gpu.nvidia.com', 'manager.nvidia.com']",
    ],
)
async def test_portable_selectors_are_admitted(bench: Bench, selector: str) -> None:
    assert await create(bench, claim(a=devices(GPU, selector=selector))) == AdmissionResponse()


@pytest.mark.parametrize(
    ("device_class", "entry", "fact"),
    [
        (MIG, config("MigDeviceConfig", sharing=MPS) | {"requests": ["a"]}, "MPS"),
        (GPU, config("VfioDeviceConfig"), "VFIO"),
        (GPU, config(clocks=5), "'clocks' is unknown"),
    ],
)
async def test_webhook_and_node_reject_configuration_that_would_be_lost(
    bench: Bench, device_class: str, entry: Object, fact: str
) -> None:
    assert (await create(bench, claim_with(device_class, config=[entry]))).errors == (Mentions("spec.devices.config[0]", fact),)
    with pytest.raises(PreconditionFailed, match=fact):
        prepared_devices(device_class, entry)


@pytest.mark.parametrize(
    "entry",
    [
        config(),
        config(sharing=MPS),
        config(sharing={"strategy": "TimeSlicing", "timeSlicingConfig": {"interval": "Long"}}),
        config(sharing={"strategy": "TimeSlicing"}),
        config("MigDeviceConfig", sharing=MPS),
        config(sharing=MPS) | {"requests": ["b"]},
    ],
)
async def test_configuration_that_applies_or_has_no_effect_is_accepted(bench: Bench, entry: Object) -> None:
    assert await create(bench, claim_with(GPU, config=[entry])) == AdmissionResponse()
    assert prepared_devices(GPU, entry) == ["gpu-0"]


async def test_other_classes_only_get_a_warning(bench: Bench) -> None:
    answer = await create(bench, claim_with("vgpu-manager", config=[config(sharing=MPS)]))

    assert (answer.errors, answer.warnings) == ((), (Mentions("MPS"),))
    assert prepared_devices("vgpu-manager", config(sharing=MPS)) == ["gpu-0"]


async def test_claims_for_nvidias_own_class_are_left_alone(bench: Bench) -> None:
    selector = {"cel": {"expression": "device.driver == 'gpu.nvidia.com' && device.attributes['gpu.nvidia.com'].type == 'gpu'"}}
    await bench.put("deviceclasses", {"metadata": {"name": GPU}, "spec": {"selectors": [selector]}})

    assert await create(bench, claim_with(GPU, config=[config(sharing=MPS)])) == AdmissionResponse()
    await bench.put("resourceslices", admin_slice("node-a"))
    for document in (pair(THEIRS), dcgm()):
        assert await mutated(bench, creation("resourceclaims", document)) == document
        assert await create(bench, document) == AdmissionResponse()


def pair(attributes: str, device_class: str = GPU) -> Object:
    """A claim for two H100."""
    return claim(a=devices(device_class, count=2, selector=f"{attributes}.productName.contains('H100')"))


def dcgm(device_class: str = GPU, **fields: object) -> Object:
    return claim(a={"deviceClassName": device_class, "allocationMode": "All", "adminAccess": True, **fields})


def admin_slice(node: str) -> Object:
    document = slice_of(node) | {"metadata": {"name": f"{node}-admin"}}
    document["spec"]["devices"] = [{"name": "admin", "attributes": {"type": {"string": "admin"}}}]
    return document


async def test_only_requests_of_aliases_are_translated(bench: Bench) -> None:
    def written(attributes: str, domain: str) -> Object:
        selector, foreign = f"{attributes}.brand == 'Nvidia'", f"{THEIRS}.brand == 'Nvidia'"
        document = claim(
            a=devices(GPU, selector=selector),
            b=[devices(MIG, selector=selector), devices("vfio.gpu.nvidia.com", selector=foreign)],
            c=devices("gpu-manager", selector=foreign),
        )
        document["spec"]["devices"]["constraints"] = [
            {"requests": ["a", "b/option-0"], "matchAttribute": f"{domain}/brand"},
            {"requests": ["a"], "distinctAttribute": f"{domain}/uuid"},
            {"requests": ["b"], "matchAttribute": "gpu.nvidia.com/brand"},
            {"requests": ["a"], "matchAttribute": "resource.kubernetes.io/pcieRoot"},
        ]
        return document

    assert await mutated(bench, creation("resourceclaims", written(THEIRS, GPU))) == written(OURS, "manager.nvidia.com")


@pytest.mark.parametrize(
    ("selector", "attributes"),
    [
        (f"device.driver == 'manager.nvidia.com' && {OURS}.type == 'gpu' && {OURS}.architecture == 'Hopper'", OURS),
        (f"device.driver in ['{GPU}', 'manager.nvidia.com'] && device.attributes[device.driver].type == 'gpu'", THEIRS),
    ],
)
async def test_users_class_is_like_an_alias_if_it_has_only_our_gpus(bench: Bench, selector: str, attributes: str) -> None:
    await bench.put("deviceclasses", {"metadata": {"name": "own"}, "spec": {"selectors": [{"cel": {"expression": selector}}]}})

    assert await mutated(bench, creation("resourceclaims", pair(THEIRS, "own"))) == pair(attributes, "own")


@pytest.mark.parametrize(
    ("stored", "applied"),
    [
        (pair(OURS), pair(THEIRS)),
        ({"spec": with_preferences(pair(OURS)["spec"], "a")}, pair(THEIRS)),
        (dcgm("gpu-admin"), dcgm()),  # although no node publishes the device now
    ],
)
async def test_manifest_that_is_applied_again_gets_the_stored_spec(bench: Bench, stored: Object, applied: Object) -> None:
    assert (await mutated(bench, update("resourceclaims", stored, applied)))["spec"] == stored["spec"]


@pytest.mark.parametrize(
    ("stored", "applied"),
    [
        (pair(THEIRS), pair(THEIRS)),  # created before the webhook
        (dcgm(), dcgm()),
        (pair(OURS), pair(THEIRS, MIG)),
    ],
)
async def test_other_updates_are_left_to_the_api_server(bench: Bench, stored: Object, applied: Object) -> None:
    await bench.put("resourceslices", admin_slice("node-a"))

    assert await mutated(bench, update("resourceclaims", stored, applied)) == applied


@pytest.mark.parametrize("device_class", [GPU, "gpu-manager"])
async def test_admin_access_to_all_gpus_is_redirected_and_charged_nothing(bench: Bench, device_class: str) -> None:
    await bench.put("resourceslices", admin_slice("node-a"))

    document = await mutated(bench, creation("resourceclaims", dcgm(device_class)))

    assert document == dcgm("gpu-admin")
    assert await create(bench, document) == AdmissionResponse()
    assert claim_amount(document, KnownGpus(bench.view)) == Amount()


@pytest.mark.parametrize(
    "document",
    [
        dcgm(adminAccess=False),
        dcgm(allocationMode="ExactCount", count=1),
        dcgm(selectors=[{"cel": {"expression": f"{OURS}.minor < 4"}}]),
        dcgm(capacity={"requests": {"memory": "40Gi"}}),
        dcgm(MIG),
        claim(a=dcgm()["spec"]["devices"]["requests"][0]["exactly"], b=devices(GPU)),
    ],
)
async def test_narrower_or_ordinary_request_is_not_redirected(bench: Bench, document: Object) -> None:
    await bench.put("resourceslices", admin_slice("node-a"))

    assert await mutated(bench, creation("resourceclaims", document)) == document


async def test_admin_access_is_not_redirected_while_a_node_lacks_the_device(bench: Bench) -> None:
    share, whole = gpu(0)
    await bench.put("resourceslices", admin_slice("node-a"))
    await bench.put("resourceslices", slice_of("node-b", (share, whole | {"consumesCounters": [{"counterSet": "gpu-0"}]})))

    assert await mutated(bench, creation("resourceclaims", dcgm())) == dcgm()
    assert await create_template(bench, dcgm()) == AdmissionResponse(
        warnings=(Mentions("stays Pending", "node node-b", "device admin"),)
    )
