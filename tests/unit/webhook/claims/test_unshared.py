"""Without DRAConsumableCapacity, a request for a share gets a warning that it takes a whole GPU."""

import pytest

from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bare import claim_validator, legacy_converter
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import claim, creation, devices, metadata
from vgpu_testkit.webhook.slices import Object, gpu, slice_of
from vgpu_webhook.admission import AdmissionResponse
from vgpu_webhook.conversion.converter import ShortFormConverter

WARNING = Mentions("each share takes a whole GPU", "1.36", "DRAConsumableCapacity")
SHAREABLE = slice_of("node-a", gpu(0))
UNSHAREABLE = slice_of("node-a", gpu(0))
del UNSHAREABLE["spec"]["devices"][0]["allowMultipleAllocations"]


async def admit(*_: object) -> AdmissionResponse:
    return AdmissionResponse()


def pod(limits: Object) -> Object:
    return {"metadata": metadata("train"), "spec": {"containers": [{"name": "main", "resources": {"limits": limits}}]}}


async def test_claim_for_a_share_is_warned_until_the_cluster_is_upgraded(bench: Bench) -> None:
    bench.server.put("resourceslices", UNSHAREABLE)
    await bench.start_view()
    validate = claim_validator(bench.view, larger_gpus_may_come=False)
    share = creation("resourceclaims", claim(gpu=devices()))  # the API server has dropped its capacity

    assert await validate(share) == AdmissionResponse(warnings=(WARNING,))
    assert await validate(creation("resourceclaims", claim(gpu=devices("gpu-manager")))) == AdmissionResponse()

    await bench.put("resourceslices", SHAREABLE)

    assert await validate(share) == AdmissionResponse()


@pytest.mark.parametrize("limits", [{"manager.nvidia.com/memory": "8Gi"}, {"nvidia.com/gpu": "1", "nvidia.com/gpumem": "8000"}])
async def test_converted_pod_and_its_workload_are_warned(bench: Bench, limits: Object) -> None:
    bench.server.put("resourceslices", UNSHAREABLE)
    await bench.start_view()
    is_legacy = "nvidia.com/gpumem" in limits
    converter = (
        legacy_converter(bench.api, bench.view, unit_mib=1) if is_legacy else ShortFormConverter(bench.api, bench.view, admit)
    )
    deployment = {"kind": "Deployment", "metadata": metadata("train"), "spec": {"template": pod(limits)}}

    answer = await converter.mutate(creation("pods", pod(limits)))

    assert (answer.errors, answer.warnings[-1]) == ((), WARNING)
    assert WARNING in (await converter.review_workload(creation("deployments", deployment))).warnings
