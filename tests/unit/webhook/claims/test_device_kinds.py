"""Requests for shares or whole GPUs where the GPUs are published only in the other kind."""

import pytest

from vgpu_kube.budgets import Amount
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bare import claim_validator, legacy_converter
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import claim, creation, devices, metadata
from vgpu_testkit.webhook.slices import H100, L4, Object, gpu, slice_of
from vgpu_webhook.admission import AdmissionResponse
from vgpu_webhook.budgets.gpus import KnownGpus

SHARED_L4 = slice_of("small", (gpu(0, L4)[0], gpu(1, L4)[0]))
WHOLE_H100 = slice_of("large", (gpu(0, H100)[1], gpu(1, H100)[1]))
NO_SHARES = (
    "request gpu needs a share, but the GPUs that could serve it are published only as whole GPUs; use the device class "
    "gpu-manager, or change deviceKind: docs/operate/node-pools.md"
)
NO_WHOLE_GPUS = (
    "request gpu needs a whole GPU, but the GPUs that could serve it are published only as shares; for a full share, "
    "use the device class vgpu-manager without capacities, or change deviceKind: docs/operate/node-pools.md"
)


def model(name: str) -> str:
    return f"device.attributes['manager.nvidia.com'].productName == '{name}'"


def of_model(name: str, wanted: Object) -> Object:
    return {**wanted, "selectors": [{"cel": {"expression": model(name)}}]}


async def start(bench: Bench, *slices: Object) -> None:
    for resource_slice in slices:
        bench.server.put("resourceslices", resource_slice)
    await bench.start_view()


async def create(bench: Bench, document: Object) -> AdmissionResponse:
    return await claim_validator(bench.view, larger_gpus_may_come=False)(creation("resourceclaims", document))


@pytest.mark.parametrize(
    ("slices", "wanted", "warning"),
    [
        ([WHOLE_H100], devices(memory="8Gi", cores="10"), NO_SHARES),
        ([SHARED_L4], devices("gpu-manager"), NO_WHOLE_GPUS),
        ([SHARED_L4, WHOLE_H100], devices(memory="60Gi", cores="10"), NO_SHARES),
        ([SHARED_L4, WHOLE_H100], of_model(H100, devices()), NO_SHARES),
        ([SHARED_L4, WHOLE_H100], of_model(L4, devices("gpu-manager")), NO_WHOLE_GPUS),
    ],
)
async def test_claim_for_the_other_kind_waits_with_a_warning(
    bench: Bench, slices: list[Object], wanted: Object, warning: str
) -> None:
    await start(bench, *slices)

    assert await create(bench, claim(gpu=wanted)) == AdmissionResponse(warnings=(warning,))


@pytest.mark.parametrize("wanted", [devices(memory="200Gi", cores="10"), of_model("NVIDIA B200", devices())])
async def test_claim_that_no_kind_could_serve_is_rejected(bench: Bench, wanted: Object) -> None:
    await start(bench, SHARED_L4, WHOLE_H100)

    assert (await create(bench, claim(gpu=wanted))).errors == (Mentions("request gpu"),)


async def test_claim_that_one_pool_or_alternative_serves_gets_no_warning(bench: Bench) -> None:
    await start(bench, SHARED_L4, WHOLE_H100)
    either = claim()
    alternatives = [{"name": "share", **of_model(H100, devices())}, {"name": "whole", **devices("gpu-manager")}]
    either["spec"]["devices"]["requests"] = [{"name": "gpu", "firstAvailable": alternatives}]

    assert [await create(bench, document) for document in (claim(a=devices(), b=devices("gpu-manager")), either)] == [
        AdmissionResponse()
    ] * 2


def oversubscribed() -> Object:
    share, _ = gpu(0, L4)
    share["attributes"]["memoryRatio"], share["capacity"]["memory"] = {"int": 200}, {"value": "46068Mi"}
    return slice_of("small", (share, gpu(1, L4)[0]))


@pytest.mark.parametrize(
    ("slices", "kind", "selectors", "mib"),
    [
        ([WHOLE_H100], Kind.SHARE, (), 81559),
        ([oversubscribed()], Kind.WHOLE, (), 23034),
        ([SHARED_L4], Kind.MIG, (), 22554),
        ([SHARED_L4, WHOLE_H100], Kind.SHARE, (), 22554),
        ([SHARED_L4, WHOLE_H100], Kind.SHARE, (model(H100),), 81559),
    ],
)
async def test_unsized_request_is_charged_the_gpu_that_it_can_get_after_a_switch(
    bench: Bench, slices: list[Object], kind: Kind, selectors: tuple[str, ...], mib: int
) -> None:
    await start(bench, *slices)

    found = KnownGpus(bench.view).largest(RequestedDevices(request="gpu", device_class="own", kind=kind, selectors=selectors))

    assert found == (Amount(memory_bytes=mib << 20, cores_percent=100), 2)


async def convert(bench: Bench, resource: str) -> AdmissionResponse:
    container = {"name": "main", "resources": {"limits": {"nvidia.com/gpu": "1", resource: "50"}}}
    pod = {"metadata": metadata("train"), "spec": {"containers": [container]}}
    return await legacy_converter(bench.api, bench.view, unit_mib=1024).mutate(creation("pods", pod))


async def test_legacy_pod_is_told_that_no_node_publishes_shares(bench: Bench) -> None:
    await start(bench, WHOLE_H100)

    sized, percentage = await convert(bench, "nvidia.com/gpumem"), await convert(bench, "nvidia.com/gpumem-percentage")

    assert (sized.errors, sized.warnings[-1:]) == ((), (Mentions("only whole GPUs", "deviceKind"),))
    assert percentage.errors == (Mentions("no node publishes shares", "deviceKind"),)
