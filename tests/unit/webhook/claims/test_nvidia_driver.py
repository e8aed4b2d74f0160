"""Claims that were written for NVIDIA's DRA driver, with the alias classes of components/nvidia-device-classes."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from vgpu_kube.allocation import parse_allocation
from vgpu_kube.budgets import Amount, claim_amount
from vgpu_state.errors import PreconditionFailed
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import allocated, claim, creation, devices
from vgpu_testkit.webhook.slices import Object, gpu, slice_of
from vgpu_webhook.admission import Answer
from vgpu_webhook.budgets.gpus import KnownGpus
from vgpu_webhook.claims.judge import ClaimJudge

ALIASES = Path(__file__).parents[4] / "deploy/kustomize/components/nvidia-device-classes/deviceclasses.yaml"
GPU, MIG = "gpu.nvidia.com", "mig.nvidia.com"
OURS = "device.attributes['manager.nvidia.com']"
MPS = {"strategy": "MPS"}


@pytest.fixture(autouse=True)
async def aliases(bench: Bench) -> None:
    for one in yaml.safe_load_all(ALIASES.read_text()):
        bench.server.put("deviceclasses", one)
    bench.server.put("resourceslices", slice_of("node-a", gpu(0)))
    await bench.start_view()


async def create(bench: Bench, document: Object) -> Answer:
    return await ClaimJudge(bench.view, larger_gpus_may_come=False)(creation("resourceclaims", document))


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
    return [one.device for one in parse_allocation(document, expected_uid=document["metadata"]["uid"]).results]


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
        (claim(a=devices(MIG, selector="device.attributes['gpu.nvidia.com'].profile == '1g.5gb'")), "manager.nvidia.com"),
        (claim(a=devices(GPU, selector='!has(device.attributes["gpu.nvidia.com"].brand)')), "manager.nvidia.com"),
        (claim(a=[devices(GPU), devices(GPU, selector="device.driver == 'gpu.nvidia.com'")]), "a/option-1"),
        (claim(a=devices(GPU, selector=f"{OURS}.uuid != 'GPU-00000000-1111'")), "uppercase"),
        (claim(a=devices(GPU, selector=f"{OURS}.addressingMode == 'HMM'")), "addressingMode"),
        (claim(a=devices(MIG, shares="1")), "no capacity shares"),
        (claim_with(MIG, constraints=[{"matchAttribute": "gpu.nvidia.com/parentUUID"}]), "use manager.nvidia.com/parentUUID"),
        (claim_with(GPU, constraints=[{"matchAttribute": "gpu.nvidia.com/partition2"}]), "does not publish"),
    ],
)
async def test_names_of_nvidias_driver_are_rejected(bench: Bench, document: Object, fact: str) -> None:
    assert (await create(bench, document)).refusals == (Mentions(fact, "docs/migrate/from-nvidia-dra-driver.md"),)


@pytest.mark.parametrize(
    "selector",
    [
        f"{OURS}.productName.contains('H100')",
        "device.attributes[device.driver].productName.contains('H100')",
        "device.driver in ['gpu.nvidia.com', 'manager.nvidia.com']",
    ],
)
async def test_portable_selectors_are_admitted(bench: Bench, selector: str) -> None:
    assert await create(bench, claim(a=devices(GPU, selector=selector))) == Answer()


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
    assert (await create(bench, claim_with(device_class, config=[entry]))).refusals == (Mentions("spec.devices.config[0]", fact),)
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
    assert await create(bench, claim_with(GPU, config=[entry])) == Answer()
    assert prepared_devices(GPU, entry) == ["gpu-0"]


async def test_other_classes_only_get_a_warning(bench: Bench) -> None:
    answer = await create(bench, claim_with("vgpu-manager", config=[config(sharing=MPS)]))

    assert (answer.refusals, answer.warnings) == ((), (Mentions("MPS"),))
    assert prepared_devices("vgpu-manager", config(sharing=MPS)) == ["gpu-0"]


async def test_claims_for_nvidias_own_class_are_left_alone(bench: Bench) -> None:
    selector = {"cel": {"expression": "device.driver == 'gpu.nvidia.com' && device.attributes['gpu.nvidia.com'].type == 'gpu'"}}
    await bench.put("deviceclasses", {"metadata": {"name": GPU}, "spec": {"selectors": [selector]}})

    assert await create(bench, claim_with(GPU, config=[config(sharing=MPS)])) == Answer()
