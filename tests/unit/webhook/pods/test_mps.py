"""A process connects to one MPS daemon, so a container's GPUs must all belong to it."""

import pytest

from vgpu_kube.cel.matching import class_selector
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import claim, container, creation, devices, pod, template_of
from vgpu_testkit.webhook.slices import DRIVER, Object
from vgpu_webhook.admission import AdmissionResponse
from vgpu_webhook.config import parse_config
from vgpu_webhook.pods.claim_finder import ClaimFinder
from vgpu_webhook.pods.validator import PodValidator

WHOLE = devices("gpu-manager")


@pytest.fixture
async def validator(bench: Bench) -> PodValidator:
    await bench.start_view()
    return PodValidator(ClaimFinder(bench.api, bench.view), bench.view, parse_config([], {}).containers)


def entry(*requests: str, driver: str = DRIVER, strategy: str = "MPS") -> Object:
    parameters = {"apiVersion": "resource.nvidia.com/v1beta1", "kind": "GpuConfig", "sharing": {"strategy": strategy}}
    return {"requests": list(requests), "opaque": {"driver": driver, "parameters": parameters}}


def configured(document: Object, *entries: Object) -> Object:
    document["spec"]["devices"]["config"] = list(entries)
    return document


async def answer(validator: PodValidator, document: Object) -> AdmissionResponse:
    return await validator.validate_new_pod(creation("pods", document), planners=())


async def test_container_with_two_mps_entries_is_rejected(bench: Bench, validator: PodValidator) -> None:
    await bench.put("resourceclaims", configured(claim(a=WHOLE, b=WHOLE), entry("a"), entry("b")))

    assert (await answer(validator, pod(container()))).errors == (
        "container main has two MPS configurations, for request a of claim lab/gpus and request b of claim lab/gpus, but a "
        "process connects to only one MPS daemon; use one claim with one MPS entry for both requests, or one container per "
        "request: docs/use/sharing.md",
    )
    assert await answer(validator, pod(container("one", request="a"), container("two", request="b"))) == AdmissionResponse()


async def test_container_that_names_two_requests_with_an_mps_entry_each_is_rejected(
    bench: Bench, validator: PodValidator
) -> None:
    await bench.put("resourceclaims", configured(claim(a=WHOLE, b=WHOLE), entry("a"), entry("b")))
    both = container(resources={"claims": [{"name": "gpu", "request": request} for request in "ab"]})

    assert (await answer(validator, pod(both))).errors == (Mentions("two MPS configurations"),)


async def test_container_with_two_time_slicing_entries_is_admitted(bench: Bench, validator: PodValidator) -> None:
    entries = [entry(request, strategy="TimeSlicing") for request in "ab"]
    for time_slicing in entries:
        time_slicing["opaque"]["parameters"]["sharing"]["timeSlicingConfig"] = {"interval": "Long"}
    await bench.put("resourceclaims", configured(claim(a=WHOLE, b=WHOLE), *entries))

    assert await answer(validator, pod(container())) == AdmissionResponse()


@pytest.mark.parametrize("entries", [[entry("a", "b")], [entry()], [entry("a"), entry("b"), entry()]])
async def test_one_entry_for_both_requests_is_admitted(bench: Bench, validator: PodValidator, entries: list[Object]) -> None:
    await bench.put("resourceclaims", configured(claim(a=WHOLE, b=WHOLE), *entries))

    assert await answer(validator, pod(container())) == AdmissionResponse()


async def test_two_claims_from_one_template_have_two_daemons(bench: Bench, validator: PodValidator) -> None:
    await bench.put("resourceclaimtemplates", template_of(configured(claim(a=WHOLE), entry())))
    entries = [{"name": name, "resourceClaimTemplateName": "gpus"} for name in ("x", "y")]
    both = {"name": "main", "resources": {"claims": [{"name": "x"}, {"name": "y"}]}}

    assert (await answer(validator, pod(both, resourceClaims=entries))).errors == (Mentions("two MPS", "claim x", "claim y"),)


async def test_entries_for_nvidias_driver_are_rejected_only_with_an_alias_class(bench: Bench, validator: PodValidator) -> None:
    selectors = [{"cel": {"expression": class_selector("gpu")}}]
    await bench.put("deviceclasses", {"metadata": {"name": "gpu.nvidia.com"}, "spec": {"selectors": selectors}})
    entries, alias = [entry(name, driver="gpu.nvidia.com") for name in "ab"], devices("gpu.nvidia.com")

    await bench.put("resourceclaims", configured(claim(a=WHOLE, b=WHOLE), *entries))
    assert await answer(validator, pod(container())) == AdmissionResponse(warnings=(Mentions("two MPS"),))

    await bench.put("resourceclaims", configured(claim(a=alias, b=alias), *entries))
    assert await answer(validator, pod(container())) == AdmissionResponse(errors=(Mentions("two MPS"),))


@pytest.mark.parametrize("entries", [[entry("a")], [entry(), entry("b", strategy="TimeSlicing")]])
async def test_gpu_without_the_mps_entry_gets_a_warning(bench: Bench, validator: PodValidator, entries: list[Object]) -> None:
    await bench.put("resourceclaims", configured(claim(a=WHOLE, b=WHOLE), *entries))

    assert await answer(validator, pod(container())) == AdmissionResponse(
        warnings=(Mentions("MPS for request a", "does not see", "request b"),)
    )


@pytest.mark.parametrize(
    ("first", "requests"),
    [([WHOLE, devices("other-driver")], ["a"]), ([WHOLE, WHOLE], ["a/option-0"])],
    ids=["may not be a GPU", "only one alternative has the entry"],
)
async def test_request_whose_daemon_depends_on_the_allocation_is_ignored(
    bench: Bench, validator: PodValidator, first: list[Object], requests: list[str]
) -> None:
    await bench.put("resourceclaims", configured(claim(a=first, b=WHOLE, c=WHOLE), entry(*requests), entry("b", "c")))
    assert await answer(validator, pod(container())) == AdmissionResponse()

    await bench.put("resourceclaims", configured(claim(a=first, b=WHOLE, c=WHOLE), entry(*requests), entry("b"), entry("c")))
    assert (await answer(validator, pod(container()))).errors == (Mentions("two MPS", "request b", "request c"),)
