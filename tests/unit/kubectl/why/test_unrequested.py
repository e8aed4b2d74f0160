"""`why` for pods that would have got a GPU without a request, or past a ResourceQuota."""

import pytest

from vgpu_testkit.kubectl.in_process import waiting_on_page
from vgpu_testkit.kubectl.tenant import NO_ROOM

IGNORED = "container main sets NVIDIA_VISIBLE_DEVICES but requests no GPU; add `manager.nvidia.com/memory: 4Gi`"
REPORTED = f"Kubernetes reports: VgpuGpuNotRequested: {IGNORED}"
UNCOUNTABLE = (
    "ValidatingAdmissionPolicy 'vgpu-manager-quota-claims' with binding 'vgpu-manager-quota-claims' denied request: the "
    "ResourceQuota gpus limits the GPUs of this namespace, but cannot count this request; an administrator can allow it with a "
    "budget: kubectl label namespace default manager.nvidia.com/gpu-memory-budget=SIZE"
)
CRASH = {"name": "main", "state": {"terminated": {"exitCode": 1}}}


def ignore_variable(tenant, pod, severity):
    tenant.warn(pod, "VgpuGpuNotRequested", IGNORED)
    tenant.objects["events"][-1]["type"] = severity


def test_pod_that_is_kept_off_the_pool_gets_the_line_to_add(tenant):
    rejection = "0/1 nodes are available: 1 node(s) didn't match Pod's node affinity/selector."
    tenant.add(
        "Pod",
        "new",
        metadata={"annotations": {"vgpu-manager/no-gpu-request": "kept off the nodes that share GPUs"}},
        spec={"runtimeClassName": "nvidia", "containers": [{"name": "main"}]},
        status={"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "False", "message": rejection}]},
    )

    assert tenant.why("new") == [
        "it has the runtime class nvidia but requests no GPU, so it is kept off the nodes that share GPUs; add a share such as "
        "`manager.nvidia.com/memory: 4Gi` to the limits of its container and recreate the pod; if it needs no GPU, remove "
        "runtimeClassName instead",
        f"Kubernetes reports: {rejection}",
    ]


@pytest.mark.parametrize("severity", ["Normal", "Warning"])
@pytest.mark.parametrize(
    ("status", "expected"),
    [
        ({"phase": "Running"}, [REPORTED, "it is running on node-a"]),
        ({"phase": "Running", "containerStatuses": [CRASH]}, [REPORTED, "container main exited with code 1"]),
        (
            {"phase": "Failed", "containerStatuses": [CRASH]},
            ["it has failed", REPORTED, "container main exited with code 1; see `kubectl logs new -n default -c main`"],
        ),
    ],
    ids=["running", "crashing", "failed"],
)
def test_container_whose_variable_was_ignored_gets_the_event_once(tenant, severity, status, expected):
    pod = tenant.add("Pod", "new", spec={"nodeName": "node-a", "containers": [{"name": "main"}]}, status=status)
    ignore_variable(tenant, pod, severity)

    assert tenant.why("new") == expected


def test_sidecar_with_a_cuda_image_does_not_make_a_pod_with_a_share_unhealthy(tenant):
    ignore_variable(tenant, tenant.running("new", 8), "Normal")

    assert tenant.why("new") == ["it is healthy, and is running on node-a"]


def test_quota_that_cannot_count_a_claim_is_the_cause_also_on_the_page(tenant):
    tenant.pending("other", 8, NO_ROOM)
    tenant.warn(tenant.unclaimed("new", 8), "FailedResourceClaimCreation", UNCOUNTABLE)
    cause = f"it waits for the ResourceQuota gpus; Kubernetes reports: FailedResourceClaimCreation: {UNCOUNTABLE}"

    assert (tenant.why("new"), waiting_on_page(tenant.terminal)["default/new"][0]) == ([cause], cause)


def test_page_does_not_share_that_cause_with_an_equal_pod_that_has_another_warning(tenant):
    tenant.warn(tenant.unclaimed("denied", 8), "FailedResourceClaimCreation", UNCOUNTABLE)
    tenant.warn(tenant.unclaimed("early", 8), "FailedResourceClaimCreation", "the server is shutting down")
    tenant.warn(tenant.unclaimed("late", 8), "FailedResourceClaimCreation", UNCOUNTABLE.replace("Quota gpus", "Quota team"))

    causes = [reasons[0].partition(";")[0] for reasons in waiting_on_page(tenant.terminal).values()]

    assert [cause for cause in causes if "ResourceQuota" in cause] == [
        f"it waits for the ResourceQuota {name}" for name in ("gpus", "team")
    ]
