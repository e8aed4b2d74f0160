"""Each rule of HAMi and vgpu-manager keeps its meaning, or causes a warning or an error.

Source of the values: HAMi 2.10 pkg/device/nvidia/device.go; vgpu-manager pkg/webhook/pod/mutate and pkg/device/allocator.
"""

import json

import pytest

from vgpu_daemon.run import BadUsage
from vgpu_kube.compute_policy import CORES_OMITTED
from vgpu_state.errors import MalformedInput
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.conversions import claims, convert, converted, other_warnings
from vgpu_testkit.webhook.legacy import box, pod
from vgpu_testkit.webhook.slices import Object
from vgpu_webhook.config import parse_config
from vgpu_webhook.conversion.policy.differences import explain_opt_outs
from vgpu_webhook.conversion.policy.pod_changes import Changes
from vgpu_webhook.conversion.policy.pod_edits import plan_reapply
from vgpu_webhook.conversion.policy.settings import DEFAULTS

SMALL = box(gpumem=3000)
GPU_ON = {"key": "gpu", "operator": "In", "values": ["on"]}
ZONE = {"key": "zone", "operator": "In", "values": ["b"]}
NODE = {"key": "metadata.name", "operator": "In", "values": ["node-a"]}


def selectors(found: Changes) -> list[str]:
    request = found.templates[0]["spec"]["spec"]["devices"]["requests"][0]["exactly"]
    return [
        selector["cel"]["expression"].replace("device.attributes['manager.nvidia.com'].", "") for selector in request["selectors"]
    ]


def affinity(*terms: Object) -> Object:
    return {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": list(terms)}}}


@pytest.mark.parametrize(
    ("container", "settings", "expected"),
    [
        (box(gpu=1, gpucores=0), "", "1 all 10"),
        (box(gpucores=0), "", "1 all 10"),
        (box(gpu=1, gpumem=0), "", "1 all 10"),
        (box(gpu=1, gpumem_percentage=0), "", "1 all 10"),
        (box(gpumem=3000, gpumem_percentage=100), "", "1 3000Mi 100"),
        (box(gpumem="3k", gpucores=150), "", "1 3000Mi 100"),
        (box(vgpu_number=0, vgpu_memory=3000), "", "1 3000Mi 10"),
        (box(vgpu_number=1, vgpu_cores=0, vgpu_memory=0), "", "1 all 100"),
        (box(vgpu=2, gpumem=3000), "resourceCountName=nvidia.com/vgpu", "2 3000Mi 10"),
        (box(vgpu=2), "resourceCountName=nvidia.com/vgpu", "2 all 100"),
        (box(gpu=2), "resourceCountName=nvidia.com/gpu", "2 all 100"),
        (box(mem=3000, sm=20), "resourceMemoryName=nvidia.com/mem,\r\n resourceCoreName=nvidia.com/sm\n", "1 3000Mi 20"),
        (
            box(part=25, rank=1),
            "resourceMemoryPercentageName=nvidia.com/part resourcePriorityName=nvidia.com/rank",
            "1 20000Mi 10",
        ),
        (box(gpucores=20), "defaultMemory=5000,defaultGPUNum=2", "2 5000Mi 20"),
        (box(gpumem_percentage=100), "defaultMemory=5000,defaultCores=25", "1 all 100"),
        (SMALL, "defaultCores=25", "1 3000Mi 25"),
        (box(gpumem=3000, gpucores=0), "defaultCores=25", "1 3000Mi 10"),
        (box(vgpu_cores=20), "defaultMemory=5000,defaultGPUNum=2", "1 all 20"),
        (SMALL, "deviceSplitCount=20", "1 3000Mi 5"),
        (SMALL, "deviceSplitCount=200", "1 3000Mi 1"),
        (box(gpumem_percentage=1), "", "1 800Mi 10"),
        (box(gpumem=3000, gpumem_percentage=50), "", "1 3000Mi 10"),
        (box(gpucores=20), "defaultMemory=256", "1 256Mi 20"),
        (SMALL, "defaultMemory=0,defaultCores=100,defaultGPUNum=16", "16 3000Mi 100"),
    ],
)
def test_edge_values_and_site_settings_keep_their_meaning(container: Object, settings: str, expected: str) -> None:
    assert claims(convert(pod(container), settings)) == [expected]
    assert converted(pod(container), settings)["spec"]["containers"][0]["resources"]["limits"] == {"cpu": "2"}


def test_memory_factor_does_not_scale_the_default_memory() -> None:
    assert claims(convert(pod(box(gpucores=20)), "defaultMemory=5000", unit_mib=1024)) == ["1 5000Mi 20"]


def test_amount_in_mib_is_too_large_for_a_site_that_counts_in_gib() -> None:
    with pytest.raises(MalformedInput, match="is 81920; expected a whole number in units of 1024 MiB, such as 8,"):
        convert(pod(box(gpumem=81920)), unit_mib=1024)


def test_domain_renames_the_resources_and_annotations_of_vgpu_manager() -> None:
    annotations = {"corp.example/include-gpu-type": "L4", "corp.example/node-scheduler-policy": "spread"}
    document = pod({"name": "main", "resources": {"limits": {"corp.example/vgpu-number": "2"}}}, annotations=annotations)

    found = convert(document, "domain=corp.example")

    assert claims(found) == ["2 all 100"]
    assert selectors(found) == ['["l4"].exists(word, productName.lowerAscii().contains(word))']
    assert other_warnings(found) == (Mentions("corp.example/node-scheduler-policy"),)


@pytest.mark.parametrize(
    ("text", "fact"),
    [
        ("resourceName=nvidia.com/vgpu", "resourceCountName"),
        ("resourceCountName: nvidia.com/vgpu", "KEY=VALUE"),
        ("resourceCountName=cpu", "a resource name"),
        ("resourceCountName='nvidia.com/vgpu'", "a resource name"),
        ("resourceCountName=nvidia.com/gpumem", "two resources"),
        ("resourceMemoryName=nvidia.com/vgpu-memory", "domain="),
        ("defaultCores=101", "0 to 100"),
        ("defaultCores=1,defaultCores=2", "twice"),
        ("defaultCores=half", "a whole number"),
        ("defaultMemory=1", "256"),
        ("deviceSplitCount=0", "from 1"),
        ("memoryFactor=1024", "--old-memory-unit"),
        ("schedulerName=default-scheduler", "HAMi's"),
    ],
)
def test_invalid_settings_prevent_the_start(text: str, fact: str) -> None:
    with pytest.raises(BadUsage, match=f"^--old-names-settings: .*{fact}"):
        parse_config([f"--old-names-settings={text}"], {})


@pytest.mark.parametrize(
    ("container", "settings"), [(box(gpu=0, gpumem=8), ""), (box(priority=1), ""), (SMALL, "defaultGPUNum=0")]
)
def test_container_without_a_count_runs_without_a_gpu(container: Object, settings: str) -> None:
    found = convert(pod(container), settings)

    assert found.patch[-1]["value"]["containers"][0]["resources"] == {"limits": {"cpu": "2"}, "requests": {"cpu": "1"}}
    assert other_warnings(found) == ("container main gets no GPU, because nvidia.com/gpu is 0 or missing",)


@pytest.mark.parametrize(
    ("container", "fact"),
    [
        (box(gpumem="8Gi"), "gpumem is 8Gi; expected a whole number in units of 1 MiB"),
        (box(vgpu_memory="1000500m"), "whole number"),
        (box(gpumem=-1), "gpumem"),
        (box(gpumem=3000, gpucores=-1), "gpucores is -1; expected a whole number"),
        (box(gpu="500m", gpumem=3000), "gpu is 0.5"),
        (box(gpu="1e40", gpumem=3000), "up to 16"),
        (box(gpumem_percentage=101), "up to 100"),
        (box(vgpu_number=1, gpumem=3000), "use one set"),
        ({"name": "main", "resources": {**SMALL["resources"], "requests": {"nvidia.com/gpumem": "1000"}}}, "differs.*max-memory"),
        ({"name": "main", "resources": {**SMALL["resources"], "requests": {"nvidia.com/gpumem": "4000"}}}, "the same value$"),
        ({"name": "main", "resources": {**SMALL["resources"], "requests": {"nvidia.com/gpu": "2"}}}, "differs"),
    ],
)
def test_invalid_resources_are_rejected(container: Object, fact: str) -> None:
    with pytest.raises(MalformedInput, match=fact):
        convert(pod(container))


@pytest.mark.parametrize(
    ("document", "fact"),
    [
        (pod(box(vgpu=2, gpumem=3000)), "nvidia.com/vgpu is not converted"),
        (pod(box(gpucores=150)), "reduced to 100"),
        (pod(box(gpumem=3000, env={"CUDA_DISABLE_CONTROL": "true"})), "full share"),
        (pod(box(vgpu_number=1, env={"DISABLE_VGPU_CONTROL": "1"})), "full share"),
        (pod(box(vgpu_number=1, env={"CUDA_MEM_OVERSOLD": "true"})), "deviceMemoryRatio"),
        (pod(box(gpumem=3000, env={"CUDA_DEVICE_MEMORY_LIMIT_0": "1g"})), "has no effect"),
        (pod(box(gpumem=3000, gpucores=30, env={"GPU_CORE_UTILIZATION_POLICY": "disable"})), "balance"),
        (pod(SMALL | {"env": [{"name": "GPU_CORE_UTILIZATION_POLICY", "valueFrom": {}}]}), "valueFrom"),
        (pod(SMALL | {"securityContext": {"privileged": True}}), "privileged"),
        (pod(SMALL, schedulerName="volcano"), "volcano is kept"),
        (pod(SMALL, nodeName="node-a"), "nodeName node-a becomes a node affinity"),
        (pod(SMALL, nodeSelector={"gpu": "on", "zone": "b"}), "node label gpu is removed"),
        (pod(SMALL, affinity=affinity({"matchExpressions": [GPU_ON]}, {"matchExpressions": [ZONE]})), "label gpu is removed"),
        (pod(box(vgpu_number=1), nodeSelector={"vgpu-manager": "device-plugin"}), "node label vgpu-manager is removed"),
        (pod(SMALL, affinity=affinity({"matchExpressions": [GPU_ON | {"values": ["on", "yes"]}]})), "label gpu is removed"),
        (pod(SMALL, priorityClassName="high", priority=1), "does not preempt"),
        (pod(SMALL, annotations={"nvidia.com/vgpu-mode": "mig,hami-core"}), "gets a share"),
        (
            pod(
                box(vgpu_cores=30, vgpu_memory=500),
                box("b", vgpu_memory=500),
                annotations={"nvidia.com/vgpu-compute-policy": "none"},
            ),
            "balance",
        ),
        (pod(SMALL, nodeSelector={"nvidia.com/node-cuda-major": "12"}), "cudaDriverVersion"),
        (pod(SMALL, annotations={"hami.io/gpu-scheduler-policy": "mutex,spread"}), "100 cores"),
        (pod(SMALL, annotations={"hami.io/node-scheduler-policy": "spread"}), "without components/packing"),
        (pod(SMALL, annotations={"hami.io/gpu-scheduler-policy": "topology-aware"}), "without components/packing"),
        (pod(SMALL, annotations={"hami.io/device-scoring-weights": "slot=1"}), "no equivalent"),
        (pod(SMALL, annotations={"nvidia.com/vgpu-mode": "mps"}), "gets a share"),
        (pod(SMALL, annotations={"nvidia.com/vgpu-mode": "mig"}), "all of a MIG device"),
        (pod(box(vgpu_number=2), annotations={"nvidia.com/device-topology-mode": "link-strict"}), "not required"),
        (pod(box(vgpu_number=1), annotations={"nvidia.com/stuck-grace-period": "1m"}), "no effect"),
    ],
)
def test_changed_meaning_gets_one_warning(document: Object, fact: str) -> None:
    assert other_warnings(convert(document)) == (Mentions(fact),)


@pytest.mark.parametrize(
    "document",
    [
        pod(box(gpumem=3000, hostdev=1, env={"CUDA_DISABLE_CONTROL": "false"})),
        pod(SMALL, nodeSelector={"gpu": "a100"}, affinity=affinity({"matchExpressions": [ZONE]})),
        pod(SMALL, priorityClassName="low", priority=-1),
        pod(SMALL, priorityClassName="default", priority=0),
        pod(box(gpumem=3000, gpucores=100, other_gpu=0), box("off", gpu=0)),
        pod(box(vgpu_cores=30, vgpu_memory=500, env={"GPU_CORE_UTILIZATION_POLICY": "disable"})),
        pod(SMALL | {"env": [{"name": "TOKEN", "valueFrom": {}}]}),
        pod(box(vgpu_number=1), annotations={"nvidia.com/vgpu-compute-policy": ""}),
        pod(SMALL, priorityClassName="high", priority=1000, preemptionPolicy="Never"),
        pod(SMALL, annotations={"nvidia.com/vgpu-mode": "hami-core", "nvidia.com/use-gpuuuid": ""}),
    ],
)
def test_unchanged_meaning_gets_no_warning(document: Object) -> None:
    assert other_warnings(convert(document)) == ()


@pytest.mark.parametrize(
    ("document", "settings", "percents"),
    [
        (pod(SMALL), "", [10]),
        (pod(box(gpumem=3000, gpucores=0)), "deviceSplitCount=20", [5]),
        (pod(box(vgpu_memory=3000), initContainers=[box("i", vgpu_memory=1000)]), "", [10]),
        (pod(SMALL), "defaultCores=10", []),
        (pod(box(gpumem=3000, gpucores=10)), "", []),
        (pod(box(vgpu_number=1)), "", []),
        (pod(SMALL, annotations={"nvidia.com/vgpu-mode": "mig"}), "", []),
    ],
)
def test_share_without_cores_warns_that_it_reserves_some(document: Object, settings: str, percents: list[int]) -> None:
    assert [remark for remark in convert(document, settings).remarks if remark.startswith("container")] == [
        f"container main sets no cores, but a share needs some: it reserves {percent} % of a GPU's compute, and is not "
        "throttled; set cores to choose the amount"
        for percent in percents
    ]


@pytest.mark.parametrize(
    ("document", "settings", "lines"),
    [
        (pod(box(gpucores=1)), "", ["nvidia.com/gpumem: 8192"]),
        (pod(box(gpu=2, gpucores=0)), "", ["nvidia.com/gpumem: 8192"]),
        (pod(box(gpucores=99, gpumem=0, gpumem_percentage=0)), "", ["nvidia.com/gpumem: 8192"]),
        (pod(box(vgpu_cores=30)), "defaultMemory=5000", ["nvidia.com/vgpu-memory: 8192"]),
        (pod(box(vgpu_cores=30, vgpu_memory=0)), "", ["nvidia.com/vgpu-memory: 8192"]),
        (pod(SMALL, initContainers=[box("i", gpucores=30)]), "", ["nvidia.com/gpumem: 8192"]),
        (pod(box(gpucores=30)), "resourceMemoryName=nvidia.com/vram", ["nvidia.com/vram: 8192"]),
        (pod(box(gpucores=30)), "defaultMemory=5000", []),
        (pod(box(gpucores=100)), "", []),
        (pod(box(gpucores=30, gpumem_percentage=100)), "", []),
        (pod(box(gpucores=30, gpumem=3000)), "", []),
        (pod(box(gpu=0, gpucores=30)), "", []),
        (pod(box(vgpu_number=1, vgpu_cores=0)), "", []),
        (pod(box(gpucores=30), annotations={"nvidia.com/vgpu-mode": "mig"}), "", []),
    ],
)
def test_cores_without_memory_warn_that_they_take_all_of_it(document: Object, settings: str, lines: list[str]) -> None:
    assert [remark.split("`")[1] for remark in convert(document, settings).remarks if "but no memory" in remark] == lines


def test_line_that_adds_memory_has_the_configured_unit() -> None:
    assert convert(pod(box(gpucores=1)), unit_mib=1024).remarks == (
        "container main sets nvidia.com/gpucores but no memory, so it reserves all of a GPU's memory; to leave room for others, "
        "add a limit such as `nvidia.com/gpumem: 8`, in units of 1024 MiB",
    )


@pytest.mark.parametrize(("value", "expected"), [("ignore", [Mentions("manager.nvidia.com/webhook=off")]), ("apply", [])])
def test_label_that_bypassed_a_legacy_webhook_gets_a_warning(value: str, expected: list[str]) -> None:
    assert list(explain_opt_outs({"hami.io/webhook": value})) == expected


def test_percentage_warns_if_some_gpu_sizes_are_left_out() -> None:
    assert other_warnings(convert(pod(box(gpumem_percentage=50)), gpus_mib=tuple(range(1000, 10000, 1000)))) == (
        Mentions("8 largest"),
    )


@pytest.mark.parametrize(
    ("document", "settings", "expected"),
    [
        (pod(box(gpucores=30, env={"GPU_CORE_UTILIZATION_POLICY": "FORCE"})), "", "fixed"),
        (pod(box(gpucores=30, env={"GPU_CORE_UTILIZATION_POLICY": "disable"})), "gpuCorePolicy=force", "fixed"),
        (pod(box(vgpu_cores=30), annotations={"nvidia.com/vgpu-compute-policy": "Balance"}), "", "balance"),
    ],
)
def test_compute_policy_ignores_case_and_follows_the_site(document: Object, settings: str, expected: str) -> None:
    assert list(convert(document, settings).templates[0]["spec"]["metadata"]["annotations"].values()) == [expected]


def test_pod_without_a_claim_keeps_its_node_name() -> None:
    document = pod(box(gpu=0, gpumem=3000), box("off", gpu=0), nodeName="node-a")

    result = converted(document)

    assert (result["spec"]["nodeName"], "affinity" in result["spec"]) == ("node-a", False)
    assert list(result["metadata"]["annotations"]) == ["manager.nvidia.com/old-names"]
    assert convert(document).remarks == (Mentions("container main gets no GPU"),)


@pytest.mark.parametrize(("mode", "attribute"), [("hami-core", "uuid"), ("mig", "parentUUID")])
def test_hami_compares_the_whole_uuid_of_the_physical_gpu(mode: str, attribute: str) -> None:
    found = convert(pod(SMALL, annotations={"nvidia.com/nouse-gpuuuid": "GPU-1", "nvidia.com/vgpu-mode": mode}))

    assert selectors(found) == [f'!["gpu-1"].exists(word, {attribute}.lowerAscii() == word)']


@pytest.mark.parametrize(
    ("container", "scheduler", "expected"),
    [
        (box(gpu=1), "hami-scheduler", ["1 all 100"]),
        (box(gpu=1), "gpus", ["1 all 100"]),
        (box(vgpu_number=0), "vgpu-scheduler", []),
    ],
)
def test_legacy_scheduler_is_replaced(container: Object, scheduler: str, expected: list[str]) -> None:
    found = convert(pod(container, schedulerName=scheduler), "schedulerName=gpus")

    assert (found.patch[-1]["value"]["schedulerName"], claims(found)) == ("default-scheduler", expected)


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        ({"affinity": affinity({"matchExpressions": [GPU_ON, ZONE]})}, affinity({"matchExpressions": [ZONE]})),
        ({"affinity": affinity({"matchExpressions": [GPU_ON]}, {"matchExpressions": [ZONE]})}, {"nodeAffinity": {}}),
        ({"nodeName": "node-a"}, affinity({"matchFields": [NODE]})),
        (
            {"nodeName": "node-a", "affinity": affinity({"matchExpressions": [ZONE]})},
            affinity({"matchExpressions": [ZONE], "matchFields": [NODE]}),
        ),
    ],
)
@pytest.mark.parametrize("bound_to", ["", "node-a"])
def test_node_constraints_survive_the_conversion_and_a_second_apply(written: Object, expected: Object, bound_to: str) -> None:
    stored = converted(pod(SMALL, **written))
    stored["spec"]["nodeName"] = bound_to

    (change,) = plan_reapply({**stored, "spec": {**stored["spec"], **written, "containers": [SMALL]}}, stored, settings=DEFAULTS)

    assert stored["spec"]["affinity"] == change["value"]["affinity"] == expected
    assert change["value"]["nodeName"] == bound_to


def test_empty_affinity_term_does_not_bypass_the_other_terms_of_a_pod_with_a_node_name() -> None:
    document = pod(SMALL, nodeName="node-a", affinity=affinity({}, {"matchExpressions": [ZONE]}))

    assert converted(document)["spec"]["affinity"] == affinity({"matchExpressions": [ZONE], "matchFields": [NODE]})


def test_container_without_gpus_is_unchanged_in_a_pod_of_hami() -> None:
    assert converted(pod({"name": "proxy"}, SMALL))["spec"]["containers"][0] == {"name": "proxy"}


def test_each_container_whose_name_an_own_claim_has_gets_another_free_name() -> None:
    own = [{"name": name, "resourceClaimName": name} for name in ("main", "side")]

    spec = converted(pod(SMALL, box("side", gpumem=1000), resourceClaims=own))["spec"]

    assert [claim["name"] for claim in spec["resourceClaims"]] == ["main", "side", "vgpu-0", "vgpu-1"]


@pytest.mark.parametrize(("mode", "expected"), [("hami-core", True), ("mig", False)])
def test_only_a_share_is_marked_for_its_omitted_cores(mode: str, expected: bool) -> None:
    (template,) = convert(pod(SMALL, annotations={"nvidia.com/vgpu-mode": mode})).templates

    assert (CORES_OMITTED in template["spec"]["metadata"]["annotations"]) == expected


def test_reinvocation_converts_only_new_containers() -> None:
    document = converted(pod(SMALL))
    document["spec"]["containers"][0]["resources"]["limits"]["nvidia.com/gpumem"] = "500"  # the default of a LimitRange
    document["spec"]["containers"].append(box("injected", gpumem=1000))

    again = converted(document)

    assert [claim["name"] for claim in again["spec"]["resourceClaims"]] == ["main", "injected"]
    assert json.loads(again["metadata"]["annotations"]["manager.nvidia.com/old-names"]) == {
        "main": {"nvidia.com/gpumem": "3000"},
        "injected": {"nvidia.com/gpumem": "1000"},
    }
    assert other_warnings(convert(document)) == (Mentions("nvidia.com/gpumem=500", "ignored"),)


def test_reinvocation_removes_a_default_count_although_the_signs_of_hami_are_gone() -> None:
    document = converted(pod(box(gpu=1), schedulerName="hami-scheduler"))
    document["spec"]["containers"][0]["resources"]["limits"]["nvidia.com/gpu"] = "1"

    assert converted(document)["spec"]["containers"][0]["resources"]["limits"] == {"cpu": "2"}
    assert convert(document).remarks == ()
