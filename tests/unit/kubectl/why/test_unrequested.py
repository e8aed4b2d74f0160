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
KEPT = "container main (ID 0123456789abc) has the GPUs of NVIDIA_VISIBLE_DEVICES=all without a request"
REJECTION = "0/1 nodes are available: 1 node(s) didn't match Pod's node affinity/selector."
CRASH = {"name": "main", "state": {"terminated": {"exitCode": 1}}}


def ignore_variable(tenant, pod, severity):
    tenant.warn(pod, "VgpuGpuNotRequested", IGNORED)
    tenant.objects["events"][-1]["type"] = severity


def keep_off(tenant, **container):
    tenant.add(
        "Pod",
        "new",
        metadata={"annotations": {"vgpu-manager/no-gpu-request": "kept off the nodes that share GPUs"}},
        spec={"runtimeClassName": "nvidia", "containers": [{"name": "main", **container}]},
        status={"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "False", "message": REJECTION}]},
    )


def test_pod_that_is_kept_off_the_pool_gets_the_line_to_add(tenant):
    keep_off(tenant)

    assert tenant.why("new") == [
        "it has the runtime class nvidia but requests no GPU, so it is kept off the nodes that share GPUs; add a share such as "
        "`manager.nvidia.com/memory: 4Gi` to the limits of its container and recreate the pod; if it only monitors the GPUs, "
        "mount the hostPath /var/lib/kubelet/pod-resources instead; if it needs no GPU, remove runtimeClassName",
        f"Kubernetes reports: {REJECTION}",
    ]


def test_exporter_that_is_kept_off_the_pool_is_not_told_to_take_a_share(tenant):
    keep_off(tenant, env=[{"name": "NVIDIA_DRIVER_CAPABILITIES", "value": "utility"}])

    assert tenant.why("new")[0].partition("; ")[2] == (
        "to monitor the GPUs, mount the hostPath /var/lib/kubelet/pod-resources into its container and recreate the pod"
    )


@pytest.mark.parametrize(
    ("container_id", "restarted_at", "expected"),
    [
        (
            "0123456789abcdef",
            "2026-01-01T09:00:00Z",
            [f"Kubernetes reports: VgpuGpuWithoutRequest: {KEPT}", "it is running on node-a"],
        ),
        ("fedcba9876543210", "2026-01-01T09:00:00Z", [REPORTED, "it is running on node-a"]),
        ("fedcba9876543210", "2026-01-01T11:00:00Z", ["it is healthy, and is running on node-a"]),
    ],
    ids=["has GPUs", "checked successor", "later successor"],
)
def test_only_an_event_about_the_running_instance_is_quoted(tenant, container_id, restarted_at, expected):
    status = {"name": "main", "containerID": f"containerd://{container_id}", "ready": True, "state": {"running": {}}}
    status["lastState"] = {"terminated": {"exitCode": 0, "finishedAt": restarted_at}}
    spec = {"nodeName": "node-a", "containers": [{"name": "main"}]}
    pod = tenant.add("Pod", "new", spec=spec, status={"phase": "Running", "containerStatuses": [status]})
    tenant.warn(pod, "VgpuGpuWithoutRequest", KEPT, lastTimestamp="2026-01-01T09:30:00Z")
    tenant.warn(pod, "VgpuGpuNotRequested", IGNORED, lastTimestamp="2026-01-01T10:00:00Z")

    assert tenant.why("new") == expected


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
