"""Pods that ask by the names of vgpu-manager or HAMi, and the claims that they get instead."""

from collections.abc import Mapping
from datetime import date
from typing import Any

import pytest

from vgpu_kube.scheduling.defects import SchedulerDefect
from vgpu_state.errors import MalformedInput
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bare import conversion_context
from vgpu_testkit.webhook.legacy import box, pod
from vgpu_webhook.conversion.policy.pod_changes import Changes, plan_changes

_GIB = 1 << 30
_DAY = date(2026, 12, 23)


def changes(document: Mapping[str, Any], *, gpus: tuple[int, ...] = (80 * _GIB,), unit_mib: int = 1) -> Changes:
    found = plan_changes(document, "research", conversion_context(day=_DAY, gpu_memories=gpus, unit_mib=unit_mib))
    assert found is not None
    return found


def spec(found: Changes) -> dict[str, Any]:
    """The pod's new spec."""
    (changed,) = [operation["value"] for operation in found.patch if operation["path"] == "/spec"]
    return dict(changed)


def request(document: Mapping[str, Any], **options: Any) -> dict[str, Any]:
    """What the one claim of the pod requests."""
    (template,) = changes(document, **options).templates
    (asked,) = template["spec"]["spec"]["devices"]["requests"]
    return dict(asked)


def capacities(document: Mapping[str, Any], **options: Any) -> Any:
    return request(document, **options)["exactly"]["capacity"]["requests"]


def policy(document: Mapping[str, Any]) -> str:
    (template,) = changes(document).templates
    return str(template["spec"]["metadata"]["annotations"]["manager.nvidia.com/vgpu-compute-policy"])


def test_a_pod_of_vgpu_manager_gets_a_claim_and_no_longer_asks_by_the_old_names() -> None:
    found = changes(pod(box(vgpu_number=1, vgpu_cores=10, vgpu_memory=1024)))

    (template,) = found.templates
    name = template["metadata"]["name"]
    assert template == {
        "apiVersion": "resource.k8s.io/v1",
        "kind": "ResourceClaimTemplate",
        "metadata": {
            "name": name,
            "namespace": "research",
            "labels": {"manager.nvidia.com/old-names-of": "2026-12-23", "velero.io/exclude-from-backup": "true"},
        },
        "spec": {
            "metadata": {
                "annotations": {"manager.nvidia.com/vgpu-compute-policy": "fixed"},
                "labels": {"velero.io/exclude-from-backup": "true"},
            },
            "spec": {
                "devices": {
                    "requests": [
                        {
                            "name": "vgpu",
                            "exactly": {
                                "deviceClassName": "vgpu-manager",
                                "allocationMode": "ExactCount",
                                "count": 1,
                                "selectors": [],
                                "capacity": {"requests": {"cores": "10", "memory": "1024Mi"}},
                            },
                        }
                    ]
                }
            },
        },
    }
    assert spec(found)["resourceClaims"] == [{"name": "main", "resourceClaimTemplateName": name}]
    assert spec(found)["containers"][0]["resources"] == {
        "limits": {"cpu": "2"},
        "requests": {"cpu": "1"},
        "claims": [{"name": "main"}],
    }
    assert [operation["value"] for operation in found.patch[:2]] == [
        {"app": "trainer", "manager.nvidia.com/old-names": "vgpu-manager"},
        {
            "manager.nvidia.com/old-names": '{"main": {"nvidia.com/vgpu-cores": "10", "nvidia.com/vgpu-memory": "1024", '
            '"nvidia.com/vgpu-number": "1"}}'
        },
    ]
    assert found.remarks == ()


@pytest.mark.parametrize(
    ("container", "expected", "count"),
    [
        (box(vgpu_number=1), {"cores": "100"}, 1),
        (box(vgpu_number=2, vgpu_cores=40), {"cores": "40"}, 2),
        (box(vgpu_cores=40, vgpu_memory=8192), {"cores": "40", "memory": "8192Mi"}, 1),
        (box(vgpu_number=1, vgpu_memory=8192), {"cores": "10", "memory": "8192Mi"}, 1),
        (box(gpu=1, gpumem=3000, gpucores=30), {"cores": "30", "memory": "3000Mi"}, 1),
        (box(gpu=1, gpumem=3000), {"cores": "10", "memory": "3000Mi"}, 1),
        (box(gpu=1, gpumem=3000, gpucores=0), {"cores": "10", "memory": "3000Mi"}, 1),
        (box(gpumem=3000, gpucores=30), {"cores": "30", "memory": "3000Mi"}, 1),
        (box(gpu=2, gpumem_percentage=100, gpucores=100), {"cores": "100"}, 2),
        (box(gpu=2, gpumem_percentage=100), {"cores": "100"}, 2),
    ],
)
def test_what_is_not_named_is_what_the_other_stack_gives(container: Any, expected: Any, count: int) -> None:
    asked = request(pod(container))["exactly"]

    assert (asked["capacity"]["requests"], asked["count"]) == (expected, count)


@pytest.mark.parametrize(
    ("document", "expected"),
    [
        (pod(box(vgpu_number=1, vgpu_cores=10)), "fixed"),
        (pod(box(vgpu_number=1, vgpu_cores=10), annotations={"nvidia.com/vgpu-compute-policy": "balance"}), "balance"),
        (pod(box(vgpu_number=1, vgpu_memory=8192)), "balance"),
        (pod(box(gpu=1, gpucores=30)), "balance"),
        (pod(box(gpu=1, gpucores=30, env={"GPU_CORE_UTILIZATION_POLICY": "force"})), "fixed"),
    ],
)
def test_compute_is_limited_as_the_other_stack_limits_it(document: Any, expected: str) -> None:
    assert policy(document) == expected


def test_a_pod_without_a_compute_limit_is_told_that_there_is_one_when_others_need_the_gpu() -> None:
    found = changes(pod(box(vgpu_cores=10, vgpu_memory=1024), annotations={"nvidia.com/vgpu-compute-policy": "none"}))

    assert found.remarks == ("the compute policy none becomes balance: the container may use idle compute",)


def test_several_gpus_of_a_container_are_different_ones() -> None:
    (template,) = changes(pod(box(vgpu_number=2, vgpu_cores=40))).templates

    assert template["spec"]["spec"]["devices"]["constraints"] == [
        {"requests": ["vgpu"], "distinctAttribute": "manager.nvidia.com/uuid"}
    ]


def test_a_required_topology_holds_for_all_gpus_of_the_container() -> None:
    for annotation in ({"nvidia.com/device-topology-mode": "numa-strict"}, {"nvidia.com/numa-bind": "true"}):
        (template,) = changes(pod(box(vgpu_number=2), annotations=annotation)).templates

        assert template["spec"]["spec"]["devices"]["constraints"] == [
            {"requests": ["vgpu"], "matchAttribute": "resource.kubernetes.io/numaNode"},
            {"requests": ["vgpu"], "distinctAttribute": "manager.nvidia.com/uuid"},
        ]


def test_a_preferred_topology_is_given_up_where_no_node_has_it() -> None:
    (template,) = changes(pod(box(vgpu_number=2), annotations={"nvidia.com/device-topology-mode": "numa"})).templates

    devices = template["spec"]["spec"]["devices"]
    wishes = devices["requests"][0]["firstAvailable"]
    assert [option["name"] for option in wishes] == ["wish-0", "wish-1"]
    assert {**wishes[0], "name": ""} == {**wishes[1], "name": ""}
    assert devices["constraints"] == [
        {"requests": ["vgpu/wish-0"], "matchAttribute": "resource.kubernetes.io/numaNode"},
        {"requests": ["vgpu"], "distinctAttribute": "manager.nvidia.com/uuid"},
    ]


def test_link_topology_prefers_an_nvlink_group_and_then_a_pcie_root() -> None:
    (template,) = changes(pod(box(vgpu_number=2), annotations={"nvidia.com/device-topology-mode": "link"})).templates

    devices = template["spec"]["spec"]["devices"]
    assert [option["name"] for option in devices["requests"][0]["firstAvailable"]] == ["wish-0", "wish-1", "wish-2"]
    assert devices["constraints"] == [
        {"requests": ["vgpu/wish-0"], "matchAttribute": "manager.nvidia.com/nvlinkGroup"},
        {"requests": ["vgpu/wish-1"], "matchAttribute": "resource.kubernetes.io/pcieRoot"},
        {"requests": ["vgpu"], "distinctAttribute": "manager.nvidia.com/uuid"},
    ]


def test_a_percentage_of_the_memory_is_another_amount_on_each_size_of_gpu() -> None:
    wishes = request(pod(box(gpu=1, gpumem_percentage=50, gpucores=30)), gpus=(80 * _GIB, 24 * _GIB, 80 * _GIB))["firstAvailable"]
    full_mib = (
        "device.capacity['manager.nvidia.com'].memory.asInteger() / 1048576 + "
        "device.attributes['manager.nvidia.com'].?heldBackMiB.orValue(0)"
    )

    assert [(option["capacity"]["requests"], option["selectors"][0]["cel"]["expression"]) for option in wishes] == [
        (
            {"cores": "30", "memory": "12288Mi"},
            f"{full_mib} == 24576",
        ),
        (
            {"cores": "30", "memory": "40960Mi"},
            f"{full_mib} == 81920",
        ),
    ]


def test_annotations_choose_gpus_by_type_and_uuid() -> None:
    annotations = {"nvidia.com/use-gputype": "A100,NVIDIA-NVIDIA V100", "nvidia.com/exclude-gpu-uuid": "GPU-03F69C50, "}

    selectors = request(pod(box(gpu=1, gpumem=3000), annotations=annotations))["exactly"]["selectors"]

    attributes = "device.attributes['manager.nvidia.com']"
    assert [selector["cel"]["expression"] for selector in selectors] == [
        f'["a100", "nvidia v100"].exists(word, {attributes}.productName.lowerAscii().contains(word))',
        f'!["gpu-03f69c50"].exists(word, {attributes}.uuid.lowerAscii().contains(word))',
    ]


def test_a_word_of_an_annotation_cannot_end_its_string() -> None:
    document = pod(box(vgpu_number=1), annotations={"nvidia.com/include-gpu-type": 'x"] == [] || true || ["'})

    (selector,) = request(document)["exactly"]["selectors"]

    assert selector["cel"]["expression"].startswith('["x\\"] == [] || true || [\\""].exists(')


def test_memory_that_must_be_on_the_gpu_is_not_oversold() -> None:
    document = pod(box(vgpu_number=1), annotations={"nvidia.com/memory-scheduler-policy": "physical"})

    (selector,) = request(document)["exactly"]["selectors"]

    assert selector == {"cel": {"expression": "device.attributes['manager.nvidia.com'].memoryRatio <= 100"}}


def test_a_pod_that_wants_a_mig_device_gets_one_with_enough_memory() -> None:
    asked = request(pod(box(gpu=2, gpumem=8000), annotations={"nvidia.com/vgpu-mode": "mig"}))["exactly"]

    assert (asked["deviceClassName"], asked["capacity"]) == ("mig-manager", {"requests": {"memory": "8000Mi"}})


def test_what_has_no_counterpart_is_named() -> None:
    annotations = {"hami.io/gpu-scheduler-policy": "binpack", "nvidia.com/device-topology-mode": "link-strict"}

    found = changes(pod(box(gpu=1, gpumem=3000, gpucores=30, priority=0), annotations=annotations))

    assert found.remarks == (
        "annotation hami.io/gpu-scheduler-policy has no equivalent: the scheduler takes the first GPUs that fit",
        "annotation nvidia.com/device-topology-mode: GPUs of one NVLink group or PCIe root are preferred, but not required",
        "container main: nvidia.com/priority has no equivalent and is dropped",
    )


def test_each_container_has_a_claim_and_an_init_container_uses_that_of_one_with_the_same_request() -> None:
    same, other = {"vgpu_number": 1, "vgpu_cores": 10}, {"vgpu_number": 1, "vgpu_cores": 20}
    document = pod(
        box("a", **same),
        box("b", **other),
        {"name": "plain"},
        initContainers=[box("prepare", **same), box("sidecar", restart="Always", **other), box("check", **other)],
    )

    found = changes(document)

    large, small = (template["metadata"]["name"] for template in found.templates)
    changed = spec(found)
    used = {
        container["name"]: container["resources"]["claims"]
        for container in (*changed["initContainers"], *changed["containers"][:2])
    }
    assert used == {
        "prepare": [{"name": "a"}],
        "sidecar": [{"name": "sidecar"}],
        "check": [{"name": "b"}],
        "a": [{"name": "a"}],
        "b": [{"name": "b"}],
    }
    assert {claim["name"]: claim["resourceClaimTemplateName"] for claim in changed["resourceClaims"]} == {
        "a": small,
        "b": large,
        "sidecar": large,
    }
    assert changed["containers"][2] == {"name": "plain"}


def test_claims_that_the_pod_has_stay_and_keep_their_names() -> None:
    own = {"name": "main", "resourceClaimName": "cache"}

    changed = spec(changes(pod(box(vgpu_number=1), resourceClaims=[own])))

    assert [claim["name"] for claim in changed["resourceClaims"]] == ["main", "vgpu-0"]
    assert changed["containers"][0]["resources"]["claims"] == [{"name": "vgpu-0"}]


def test_the_pod_is_led_to_a_node_of_ours() -> None:
    selector = {"vgpu-manager": "device-plugin", "gpu": "on", "zone": "b"}

    changed = spec(changes(pod(box(vgpu_number=1), schedulerName="vgpu-scheduler", nodeSelector=selector, nodeName="node-a")))

    assert changed["schedulerName"] == "default-scheduler"
    assert changed["nodeSelector"] == {"zone": "b"}
    assert changed["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"] == [
        {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["node-a"]}]}
    ]
    assert "nodeName" not in changed


def test_a_scheduler_that_is_not_of_the_other_stack_stays() -> None:
    assert spec(changes(pod(box(vgpu_number=1), schedulerName="volcano")))["schedulerName"] == "volcano"


def test_equal_pods_share_a_template_on_one_day() -> None:
    asked = pod(box(vgpu_number=1, vgpu_cores=10))
    today = plan_changes(asked, "research", conversion_context(day=_DAY, gpu_memories=(), unit_mib=1))
    tomorrow = plan_changes(asked, "research", conversion_context(day=date(2026, 12, 24), gpu_memories=(), unit_mib=1))

    assert today is not None
    assert tomorrow is not None
    assert today == changes(pod(box(vgpu_number=1, vgpu_cores=10)))
    assert today.templates[0]["metadata"]["name"] != tomorrow.templates[0]["metadata"]["name"]


@pytest.mark.parametrize(
    "document",
    [
        pod({"name": "main"}),
        pod(box()),
        pod(box(gpu=1)),
        pod(box(vgpu_number=0)),
        pod(box(gpu=1), annotations={"nvidia.com/device-topology-mode": "numa"}),
    ],
)
def test_a_pod_that_requests_nothing_by_old_names_stays_as_it_is(document: Any) -> None:
    assert plan_changes(document, "research", conversion_context(day=_DAY, gpu_memories=(), unit_mib=1)) is None


def test_nvidia_com_gpu_is_hamis_where_another_container_asks_by_hamis_names() -> None:
    found = changes(pod(box("share", gpu=1, gpumem=8192), box("whole", gpu=1)))

    assert [container["resources"]["limits"] for container in spec(found)["containers"]] == [{"cpu": "2"}, {"cpu": "2"}]
    assert [claim["name"] for claim in spec(found)["resourceClaims"]] == ["share", "whole"]


def test_nvidia_com_gpu_is_hamis_where_an_annotation_of_hami_says_so() -> None:
    assert capacities(pod(box(gpu=2), annotations={"nvidia.com/use-gputype": "A100"})) == {"cores": "100"}


@pytest.mark.parametrize(
    ("container", "rejection"),
    [
        (
            box(vgpu_number=1, vgpu_cores=150),
            "spec.containers[0].resources.limits.nvidia.com/vgpu-cores is 150; expected a whole number up to 100: "
            "the compute of a GPU in percent",
        ),
        (
            box(vgpu_number=17),
            "spec.containers[0].resources.limits.nvidia.com/vgpu-number is 17; expected a whole number up to 16: GPUs",
        ),
        (
            box(gpu=1, gpumem=8),
            Mentions(
                "spec.containers[0].resources.limits.nvidia.com/gpumem is 8, in units of 1 MiB: memory is 8Mi", "minimum", "256Mi"
            ),
        ),
        (
            box(gpu=1, gpumem_percentage=50),
            Mentions("container main", "no node publishes shares", "request an amount instead"),
        ),
    ],
)
def test_value_that_no_claim_can_express_is_rejected_with_its_location_and_the_allowed_values(
    container: Any, rejection: str
) -> None:
    with pytest.raises(MalformedInput) as caught:
        changes(pod(container), gpus=())

    assert str(caught.value) == rejection


def test_memory_is_counted_in_the_unit_of_the_other_stack() -> None:
    assert capacities(pod(box(vgpu_number=1, vgpu_memory=8)), unit_mib=1024)["memory"] == "8192Mi"


@pytest.mark.parametrize(
    ("defect", "mode", "warning"),
    [
        (SchedulerDefect.LEAKS_COUNTERS, "numa", "topology preference is ignored"),
        (SchedulerDefect.REPEATS_GPUS, "link", "topology preference is ignored"),
        (SchedulerDefect.LEAKS_COUNTERS, "numa-strict", "only NUMA nodes below 4"),
    ],
)
def test_what_a_scheduler_defect_costs_is_a_warning(defect: SchedulerDefect, mode: str, warning: str) -> None:
    asked = pod(box(gpu=2, gpucores=10, gpumem_percentage=50), annotations={"nvidia.com/device-topology-mode": mode})
    given = conversion_context(day=_DAY, gpu_memories=(24 * _GIB, 80 * _GIB), unit_mib=1, scheduler_defects=frozenset((defect,)))

    found = plan_changes(asked, "research", given)

    assert found is not None
    assert found.remarks == (Mentions(warning),)
