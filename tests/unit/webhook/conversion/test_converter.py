"""`LegacyConverter` creates the templates that a mutated pod references. `test_pod_changes` covers the patch."""

import json

import pytest

from vgpu_testkit.webhook import api_server
from vgpu_testkit.webhook.bare import legacy_converter
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import container, creation, metadata, pod, update
from vgpu_testkit.webhook.slices import H100, L4, Object, gpu, slice_of
from vgpu_webhook.admission import AdmissionResponse
from vgpu_webhook.conversion.converter import LegacyConverter

pytestmark = pytest.mark.usefixtures("tenth_of_march")

TEMPLATES = "resourceclaimtemplates"


def legacy_pod(amount: str = "4", resource: str = "nvidia.com/gpumem") -> Object:
    resources = {"limits": {"nvidia.com/gpu": "1", resource: amount}}
    return {"metadata": metadata("train"), "spec": {"containers": [{"name": "main", "resources": resources}]}}


def stored_request(bench: Bench) -> Object:
    (name,) = bench.server.names(TEMPLATES)
    (request,) = bench.server.get(TEMPLATES, name, "lab")["spec"]["spec"]["devices"]["requests"]
    return dict(request)


def stored_memory(bench: Bench) -> object:
    return stored_request(bench)["exactly"]["capacity"]["requests"]["memory"]


@pytest.fixture
async def mutator(bench: Bench) -> LegacyConverter:
    await bench.start_view()
    return legacy_converter(bench.api, bench.view, unit_mib=1024)


async def test_pod_references_a_new_template_in_the_configured_unit(bench: Bench, mutator: LegacyConverter) -> None:
    answer = await mutator.mutate(creation("pods", legacy_pod()))

    (name,) = bench.server.names(TEMPLATES)
    assert f'"resourceClaimTemplateName": "{name}"' in json.dumps(answer.patch)
    assert stored_memory(bench) == "4096Mi"
    assert bench.server.get(TEMPLATES, name, "lab")["metadata"]["labels"] == {
        "manager.nvidia.com/old-names-of": "2026-03-10",
        "velero.io/exclude-from-backup": "true",
    }


async def test_percentage_refers_to_the_gpus_that_can_be_shared(bench: Bench, mutator: LegacyConverter) -> None:
    await bench.put("resourceslices", slice_of("node-a", (gpu(0, L4)[0], gpu(1, H100)[1])))

    await mutator.mutate(creation("pods", legacy_pod("50", "nvidia.com/gpumem-percentage")))

    assert stored_memory(bench) == "11277Mi"


async def test_equal_pods_share_a_template_before_and_after_it_is_cached(bench: Bench, mutator: LegacyConverter) -> None:
    review = creation("pods", legacy_pod())
    with bench.server.watches_delayed():
        first = await mutator.mutate(review)
        assert await mutator.mutate(review) == first
    await bench.settle()

    assert await mutator.mutate(review) == first
    assert bench.server.requests.count(f"create {TEMPLATES}") == 2
    assert len(bench.server.names(TEMPLATES)) == 1


async def test_dry_run_gets_the_same_response_and_stores_nothing(bench: Bench, mutator: LegacyConverter) -> None:
    answer = await mutator.mutate(creation("pods", legacy_pod(), is_dry_run=True))

    assert bench.server.names(TEMPLATES) == []
    assert answer == await mutator.mutate(creation("pods", legacy_pod()))


async def test_other_pods_and_their_updates_are_left_alone(bench: Bench, mutator: LegacyConverter) -> None:
    assert await mutator.mutate(creation("pods", pod(container()))) == AdmissionResponse()
    assert await mutator.mutate(update("pods", legacy_pod(), legacy_pod())) == AdmissionResponse()
    assert bench.server.names(TEMPLATES) == []


@pytest.mark.parametrize(("has_packing", "expected"), [(False, 2), (True, 0)])
async def test_scheduler_policies_get_a_warning_only_without_packing(bench: Bench, has_packing: bool, expected: int) -> None:
    await bench.start_view()
    document = legacy_pod()
    document["metadata"]["annotations"] = {
        "hami.io/node-scheduler-policy": "spread",
        "hami.io/gpu-scheduler-policy": "topology-aware",
    }

    answer = await legacy_converter(bench.api, bench.view, unit_mib=1024, has_packing=lambda: has_packing).mutate(
        creation("pods", document)
    )

    assert sum("scheduler-policy" in warning for warning in answer.warnings) == expected


async def test_invalid_amount_is_rejected(mutator: LegacyConverter) -> None:
    (message,) = (await mutator.mutate(creation("pods", legacy_pod("lots")))).errors

    assert "nvidia.com/gpumem" in message


@pytest.mark.parametrize(("status", "suggests_retry"), [(403, False), (503, True)])
async def test_pod_is_rejected_without_its_template(
    bench: Bench, mutator: LegacyConverter, status: int, suggests_retry: bool
) -> None:
    bench.server.failures[f"create {TEMPLATES}"] = status

    (message,) = (await mutator.mutate(creation("pods", legacy_pod()))).errors

    assert f"cannot create {TEMPLATES}" in message
    assert ("try again" in message) is suggests_retry


async def test_patch_keeps_other_claims_and_containers_and_warns_about_what_it_drops(mutator: LegacyConverter) -> None:
    document = legacy_pod("1", "nvidia.com/priority")
    document["spec"]["containers"][0]["resources"]["claims"] = [{"name": "nic"}]
    document["spec"]["containers"].append({"name": "proxy"})

    answer = await mutator.mutate(creation("pods", document))

    assert [(operation["op"], operation["path"]) for operation in answer.patch] == [
        ("add", "/metadata/labels"),
        ("add", "/metadata/annotations"),
        ("replace", "/spec"),
    ]
    main, proxy = answer.patch[2]["value"]["containers"]
    assert (main["resources"]["claims"], proxy) == ([{"name": "nic"}, {"name": "main"}], {"name": "proxy"})
    assert ["nvidia.com/priority" in warning for warning in answer.warnings] == [True]


async def test_applying_the_manifest_again_only_removes_the_legacy_names(mutator: LegacyConverter) -> None:
    _, annotations, _ = (await mutator.mutate(creation("pods", legacy_pod()))).patch

    *_, change = (await mutator.mutate(update("pods", {"metadata": {"annotations": annotations["value"]}}, legacy_pod()))).patch

    assert change["value"]["containers"] == [{"name": "main", "resources": {"limits": {}, "requests": {}}}]


@pytest.mark.parametrize("more", [{}, {"nvidia.com/gpumem-percentage": "50"}])
async def test_memory_amount_needs_no_count_and_overrides_a_percentage(
    bench: Bench, mutator: LegacyConverter, more: Object
) -> None:
    document = legacy_pod()
    document["spec"]["containers"][0]["resources"]["limits"] = {"nvidia.com/gpumem": "4", **more}

    await mutator.mutate(creation("pods", document))

    assert stored_memory(bench) == "4096Mi"


async def test_topology_preference_fits_the_largest_gpu_sizes_into_eight_alternatives(
    bench: Bench, mutator: LegacyConverter
) -> None:
    gpus = [gpu(number) for number in range(5)]
    for number, (share, _) in enumerate(gpus, start=1):
        share["capacity"]["memory"]["value"] = f"{number}0000Mi"
    await bench.put("resourceslices", slice_of("node-a", *gpus))
    document = legacy_pod("10", "nvidia.com/gpumem-percentage")
    document["spec"]["containers"][0]["resources"]["limits"]["nvidia.com/gpu"] = "2"
    document["metadata"]["annotations"] = {"nvidia.com/device-topology-mode": "numa"}

    await mutator.mutate(creation("pods", document))

    request = stored_request(bench)
    assert request["name"] == "vgpu"
    assert [option["capacity"]["requests"]["memory"] for option in request["firstAvailable"]] == [
        "2000Mi",
        "3000Mi",
        "4000Mi",
        "5000Mi",
    ] * 2


def set_limit_range(bench: Bench, **rule: object) -> None:
    bench.server.put("limitranges", {"metadata": metadata("sizes"), "spec": {"limits": [{"type": "Container", **rule}]}})


@pytest.mark.parametrize("bound", ["min", "max", "maxLimitRequestRatio"])
async def test_limit_range_that_requires_a_legacy_name_is_named(bench: Bench, mutator: LegacyConverter, bound: str) -> None:
    set_limit_range(bench, **{bound: {"nvidia.com/gpumem": "4"}})

    answer = await mutator.mutate(creation("pods", legacy_pod()))

    assert answer.errors == (
        f"LimitRange sizes has a {bound} for nvidia.com/gpumem, which no pod can meet after its conversion to claims; remove it "
        "from the LimitRange, and use a ResourceQuota or a GPU budget instead",
    )
    assert bench.server.names(TEMPLATES) == []


@pytest.mark.parametrize("failures", [{}, {"list limitranges": 403}, {"list limitranges": 503}])
async def test_other_and_unreadable_limit_ranges_reject_nothing(bench: Bench, mutator: LegacyConverter, failures: Object) -> None:
    set_limit_range(bench, max={"cpu": "4"}, default={"nvidia.com/gpumem": "4"})
    bench.server.failures |= failures

    answer = await mutator.mutate(creation("pods", legacy_pod()))

    assert (answer.errors, len(answer.patch)) == ((), 3)


async def test_annotation_that_matches_no_gpu_is_named_with_the_models(
    bench: Bench, mutator: LegacyConverter, monkeypatch: pytest.MonkeyPatch
) -> None:
    await bench.put("resourceslices", slice_of("node-a", (gpu(0, L4)[0], gpu(1, H100)[1])))
    document = legacy_pod()
    document["metadata"]["annotations"] = {"nvidia.com/use-gputype": "V100", "team": "a"}
    denial = "it: no GPU of this cluster matches its selectors and those of its device class"
    bench.server.failures["create resourceclaimtemplates"] = 403
    monkeypatch.setattr(api_server, "_failure", lambda status, _, failure=api_server._failure: failure(status, denial))

    answer = await mutator.mutate(creation("pods", document))

    assert answer.errors == (
        "no GPU of this cluster matches the pod's annotation nvidia.com/use-gputype: V100; the GPUs with shares are "
        "NVIDIA L4; change or remove the annotation",
    )
