"""`ClaimValidator` rejects invalid claims and templates, and those that no GPU of the cluster can satisfy."""

import pytest

from vgpu_testkit.webhook.bare import claim_validator
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import claim, creation, devices, template_of
from vgpu_testkit.webhook.slices import DRIVER, Object, gpu, slice_of
from vgpu_webhook.admission import AdmissionResponse

TOO_LARGE = devices(memory="200Gi", cores="30")


@pytest.fixture(autouse=True)
async def one_h100(bench: Bench) -> None:
    bench.server.put("resourceslices", slice_of("node-a", gpu(0)))
    await bench.start_view()


async def create(bench: Bench, document: Object, *, larger_gpus_may_come: bool = False) -> AdmissionResponse:
    """The response for the claim. A template with the same spec must get the same one, with its own field paths."""
    validator = claim_validator(bench.view, larger_gpus_may_come=larger_gpus_may_come)
    answer = await validator(creation("resourceclaims", document))
    of_template = await validator(creation("resourceclaimtemplates", template_of(document)))
    assert of_template.errors == tuple(message.replace("spec.devices", "spec.spec.devices") for message in answer.errors)
    assert of_template.warnings == answer.warnings
    return answer


def configured(document: Object, kind: str, **parameters: object) -> Object:
    opaque = {"driver": DRIVER, "parameters": {"apiVersion": "resource.nvidia.com/v1beta1", "kind": kind, **parameters}}
    document["spec"]["devices"]["config"] = [{"opaque": opaque}]
    return document


@pytest.mark.parametrize(
    "wanted",
    [
        devices(),
        devices(memory="8Gi", cores="1"),
        devices(memory="1Gi", cores="33"),
        devices(cores="100"),
        devices("gpu-manager"),
    ],
)
async def test_valid_claim_is_admitted_from_the_cache(bench: Bench, wanted: Object) -> None:
    bench.server.requests.clear()

    assert await create(bench, claim(a=wanted)) == AdmissionResponse()
    assert bench.server.requests == []


@pytest.mark.parametrize(
    ("wanted", "fact"),
    [
        (devices(memory="8"), "memory"),
        (devices(cores="500m"), "cores"),
        (devices(cores="1500m"), "1.5"),
        (devices(cores="101"), "101"),
        (devices(memroy="8Gi"), "memroy"),
        (devices("gpu-manager", cores="50"), "capacity cores"),
        (devices("gpu-manager", memroy="8Gi"), "capacity memroy"),
    ],
)
async def test_invalid_amount_is_rejected_even_if_larger_gpus_may_come(bench: Bench, wanted: Object, fact: str) -> None:
    answer = await create(bench, claim(bad=wanted, good=devices()), larger_gpus_may_come=True)

    (message,) = answer.errors
    assert "request bad" in message
    assert fact in message
    assert answer.warnings == ()


async def test_unsatisfiable_claim_is_rejected_or_warned_about_if_larger_gpus_may_come(bench: Bench) -> None:
    (message,) = (await create(bench, claim(a=TOO_LARGE))).errors

    assert "200" in message
    assert "node-a" in message
    assert await create(bench, claim(a=TOO_LARGE), larger_gpus_may_come=True) == AdmissionResponse(warnings=(message,))


async def test_request_is_rejected_only_if_no_alternative_can_be_satisfied(bench: Bench) -> None:
    assert await create(bench, claim(a=[TOO_LARGE, devices(memory="8Gi", cores="30")])) == AdmissionResponse()

    first, second = (await create(bench, claim(a=[TOO_LARGE, devices(memory="100Gi", cores="30")]))).errors

    assert "a/option-0" in first
    assert "a/option-1" in second


async def test_amounts_are_ignored_with_admin_access(bench: Bench) -> None:
    assert await create(bench, claim(a=devices(memory="200Gi", cores="101") | {"adminAccess": True})) == AdmissionResponse()


async def test_size_is_not_validated_while_the_cached_slices_are_stale(bench: Bench) -> None:
    bench.server.failures["list resourceslices"] = 503
    bench.server.put("resourceslices", slice_of("node-b", gpu(0)))
    bench.server.compact()
    await bench.time.advance(1)

    assert await create(bench, claim(a=TOO_LARGE)) == AdmissionResponse()


async def test_missing_device_class_is_a_warning_that_suggests_a_name(bench: Bench) -> None:
    answer = await create(bench, claim(a=devices("vgpu-manger"), b=devices()))

    (warning,) = answer.warnings
    assert "vgpu-manger" in warning
    assert "vgpu-manager" in warning
    assert answer.errors == ()


async def test_no_warning_for_a_device_class_that_is_new_or_cannot_be_read(bench: Bench) -> None:
    with bench.server.watches_delayed():
        await bench.put("deviceclasses", {"metadata": {"name": "new"}, "spec": {}})
        assert await create(bench, claim(a=devices("new"))) == AdmissionResponse()

    bench.server.failures["get deviceclasses"] = 503
    assert await create(bench, claim(a=devices("vgpu-manger"))) == AdmissionResponse()


async def test_malformed_configuration_is_rejected(bench: Bench) -> None:
    (message,) = (await create(bench, configured(claim(a=devices()), "GpuKonfig"))).errors

    assert "GpuKonfig" in message


async def test_mps_is_admitted_for_whole_gpus_and_rejected_for_a_share(bench: Bench) -> None:
    mixed = claim(a=devices("gpu-manager"), b=devices())

    (message,) = (await create(bench, configured(mixed, "GpuConfig", sharing={"strategy": "MPS"}))).errors

    assert "configures MPS for request b" in message


async def test_more_shares_than_a_node_has_gpus_get_a_warning(bench: Bench) -> None:
    share = devices(memory="1Gi", cores="10")
    two = share | {"count": 2}
    warning = (
        "request a needs 2 GPUs on one node, but no node has more than 1: since Kubernetes 1.36, the shares of a request are on "
        "different GPUs; use one request per share"
    )
    assert await create(bench, claim(a=two)) == AdmissionResponse(warnings=(warning,))
    assert await create(bench, claim(a=[two, share])) == await create(bench, claim(a=share, b=share)) == AdmissionResponse()

    await bench.put("resourceslices", slice_of("node-b", gpu(0), gpu(1)))

    assert await create(bench, claim(a=two)) == AdmissionResponse()
