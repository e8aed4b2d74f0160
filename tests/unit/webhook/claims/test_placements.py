"""What `kubectl apply` reports about a request for MIG instances that are created on demand."""

import pytest

from vgpu_testkit.dynamic_mig import dynamic_node
from vgpu_testkit.kubectl.scheduling import published, with_mig
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.mig import OURS, mig, mig_claim, publish, validate
from vgpu_testkit.webhook.objects import container, creation, devices, pod, template_of
from vgpu_webhook.admission import AdmissionResponse
from vgpu_webhook.config import parse_config
from vgpu_webhook.pods.claim_finder import ClaimFinder
from vgpu_webhook.pods.validator import PodValidator

ALL = {"deviceClassName": "mig-manager", "allocationMode": "All"}


@pytest.fixture(autouse=True)
async def _dynamic_h100(bench: Bench) -> None:
    await bench.start_view()
    await publish(bench, dynamic_node("node-a", gpus=2))


async def test_20gi_warns_of_the_40_gb_instance_and_names_the_amount_for_the_smaller_one(bench: Bench) -> None:
    warning = (
        "request r0 gets a 3g.40gb instance on NVIDIA H100 80GB HBM3, because 1g.20gb has only 20096Mi; for 1g.20gb, request at "
        "most 20096Mi"
    )

    assert await validate(bench, mig_claim(mig(memory="20Gi"))) == AdmissionResponse(warnings=(warning,))
    assert (await validate(bench, template_of(mig_claim(mig(memory="20Gi"))), "resourceclaimtemplates")).warnings == (warning,)
    assert await validate(bench, mig_claim(mig(memory="20096Mi"))) == AdmissionResponse()


@pytest.mark.parametrize(
    ("memory", "facts"), [("10Gi", ("1g.20gb", "1g.10gb", "9984Mi")), ("40Gi", ("7g.80gb", "3g.40gb", "40448Mi"))]
)
async def test_size_in_a_profiles_name_is_a_near_miss(bench: Bench, memory: str, facts: tuple[str, ...]) -> None:
    assert (await validate(bench, mig_claim(mig(memory=memory)))).warnings == (Mentions(*facts),)


@pytest.mark.parametrize("memory", ["1Gi", "15Gi", "19Gi", "20G", "30Gi", "79Gi"])
async def test_memory_that_is_no_near_miss_gets_no_warning(bench: Bench, memory: str) -> None:
    assert await validate(bench, mig_claim(mig(memory=memory))) == AdmissionResponse()


async def test_near_miss_is_reported_for_each_gpu_model_that_the_selectors_match(bench: Bench) -> None:
    await publish(bench, dynamic_node("node-b", "a100x4", gpus=1))
    only_h100 = devices("mig-manager", selector=f"{OURS}.productName.contains('H100')", memory="20Gi")

    assert (await validate(bench, mig_claim(mig(memory="20Gi")))).warnings == (
        Mentions("7g.40gb", "A100", "3g.20gb"),
        Mentions("3g.40gb", "H100", "1g.20gb"),
    )
    assert (await validate(bench, mig_claim(only_h100))).warnings == (Mentions("H100"),)


@pytest.mark.parametrize("wanted", [mig(memory="80Gi"), mig("1g.5gb"), mig("2g.20gb", memory="20Gi")])
async def test_request_that_no_profile_satisfies_gets_the_list_of_profiles(bench: Bench, wanted: dict[str, object]) -> None:
    assert await validate(bench, mig_claim(wanted)) == AdmissionResponse(
        warnings=(
            "request r0 matches no MIG device and will wait; nodes can create 1g.10gb (9984Mi), 1g.20gb (20096Mi), 2g.20gb "
            "(20096Mi), 3g.40gb (40448Mi), 4g.40gb (40448Mi), 7g.80gb (81152Mi)",
        )
    )


async def test_alternative_for_another_gpu_model_gets_no_warning(bench: Bench) -> None:
    assert await validate(bench, mig_claim([mig("1g.5gb"), mig("1g.10gb")])) == AdmissionResponse()


async def test_all_is_rejected_where_only_placements_match(bench: Bench) -> None:
    assert (await validate(bench, mig_claim(ALL))).errors == (
        "request r0 has allocationMode All, which includes MIG placements that overlap each other; select a profile and set "
        "a count",
    )


async def test_all_stays_admitted_for_static_mig_devices(bench: Bench) -> None:
    await publish(bench, published("static", with_mig(0)))
    advised = {**ALL, "selectors": [{"cel": {"expression": f"{OURS}.uuid != ''"}}]}

    assert await validate(bench, mig_claim(ALL)) == AdmissionResponse(
        warnings=(Mentions("allocationMode All", f"{OURS}.uuid != ''"),)
    )
    assert await validate(bench, mig_claim(advised)) == AdmissionResponse()


async def test_pod_is_not_told_to_avoid_a_memory_request(bench: Bench) -> None:
    await bench.put("resourceclaims", mig_claim(mig(memory="19Gi")))
    validator = PodValidator(ClaimFinder(bench.api, bench.view), bench.view, parse_config([], {}).containers)

    assert await validator.validate_new_pod(creation("pods", pod(container())), planners=()) == AdmissionResponse()


async def test_cores_still_get_their_warning(bench: Bench) -> None:
    assert (await validate(bench, mig_claim(mig(cores="20")))).warnings == (Mentions("never be allocated", "cores"),)


async def test_distinct_uuids_get_a_warning_because_placements_have_none(bench: Bench) -> None:
    distinct = {"distinctAttribute": "manager.nvidia.com/uuid"}
    warning = (
        "requests r0, r1: distinctAttribute manager.nvidia.com/uuid allows only one MIG device that is created on demand, "
        "because those have no UUID yet; remove the constraint, or use manager.nvidia.com/parentUUID for different GPUs"
    )
    share = devices(memory="1Gi", cores="10")

    assert (await validate(bench, mig_claim(mig(), mig(), constraint=distinct))).warnings == (warning,)
    assert (await validate(bench, mig_claim(mig(count=2), constraint=distinct))).warnings == (Mentions("r0", "no UUID"),)
    assert await validate(bench, mig_claim(mig(), share, constraint=distinct)) == AdmissionResponse()
    assert await validate(bench, mig_claim(mig(), mig(), constraint={**distinct, "requests": ["r0"]})) == AdmissionResponse()
