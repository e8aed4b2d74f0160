"""`why` for a pod that has failed, and for one that requests its size as another stack does."""

import pytest

from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.scheduling import published
from vgpu_testkit.messages import Mentions

FAILED = "it has failed"
STALL = "failed to start container: NRI: RecordStart: dra-plugin did not respond within 1.49992 s"
TOO_OLD = "RuntimeError: CUDA error: CUDA driver version is insufficient for CUDA runtime version"


def failed(tenant, owner=None, *, status=None, **end):
    pod = tenant.running("job", 8, owner)
    pod["status"] |= {"phase": "Failed", "containerStatuses": [{"name": "main", "state": {"terminated": end}}], **(status or {})}
    return pod


def test_start_that_a_stall_has_failed_is_quoted_with_the_remedy(tenant):
    failed(tenant, exitCode=128, reason="StartError", message=STALL)

    assert tenant.why("job") == [
        FAILED,
        f"container main did not start: {STALL}",
        "the driver on its node was briefly unavailable, and kubelet does not retry a failed pod; recreate the pod",
    ]


def test_kubelets_event_explains_a_start_without_a_message(tenant):
    pod = failed(tenant, tenant.workload("Job", "train", 8), exitCode=128, reason="StartError")
    tenant.warn(pod, "Failed", "Error: executable file not found")

    assert tenant.why("job")[1:] == [
        "Kubernetes reports: Failed: Error: executable file not found",
        Mentions("remove the cause", "job/train creates another"),
    ]


@pytest.mark.parametrize(
    ("status", "end", "expected"),
    [
        ({"reason": "Evicted", "message": "The node was low on memory. "}, {"exitCode": 137}, "Evicted: The node was low"),
        ({"reason": "UnexpectedAdmissionError", "message": "no healthy devices"}, {}, "UnexpectedAdmissionError: no healthy"),
        (
            {"conditions": [{"type": "DisruptionTarget", "reason": "PreemptionByScheduler"}]},
            {"exitCode": 143},
            "PreemptionByScheduler",
        ),
        ({}, {"exitCode": 137, "reason": "OOMKilled"}, "ran out of main memory, not GPU memory"),
        ({}, {"exitCode": 2, "reason": "Error"}, "exited with code 2; see `kubectl logs job -n default -c main`"),
    ],
)
def test_cause_in_the_status_is_named(tenant, status, end, expected):
    failed(tenant, status=status, **end)

    assert tenant.why("job") == [FAILED, Mentions(expected)]


@pytest.mark.parametrize(("is_administrator", "versions"), [(False, ""), (True, " (550.90.7, which supports CUDA up to 12.4)")])
def test_image_that_needs_a_newer_driver_is_recognized(tenant, is_administrator, versions):
    failed(tenant, exitCode=1)
    tenant.terminal.answers["/api/v1/namespaces/default/pods/job/log"] = {"status": 200, "text": TOO_OLD}
    if is_administrator:
        tenant.objects["resourceslices"] = published("node-a", h100(0))

    assert tenant.why("job") == [Mentions(f"container main needs a newer NVIDIA driver than node-a has{versions}; use"), FAILED]


@pytest.mark.parametrize(
    ("annotations", "spec", "expected"),
    [
        ({"gpu-fraction": "0.25"}, {"nodeName": "a"}, ("gpu-fraction needs KAI", "with an amount such as 8Gi")),
        ({"gpu-memory": "2000"}, {"schedulerName": "kai-scheduler"}, ("gpu-memory", "`manager.nvidia.com/memory: 2000Mi`")),
        ({"nvidia.com/gpumem": "3000"}, {"nodeName": "a"}, ("nvidia.com/gpumem has no effect", "memory: 3000Mi`")),
        ({"gpu-memory": "`rm -rf`"}, {"nodeName": "a"}, ("with an amount such as 8Gi",)),
    ],
)
def test_size_annotation_of_another_stack_gets_the_limit_to_write(tenant, annotations, spec, expected):
    status = {"phase": "Running" if "nodeName" in spec else "Pending"}
    tenant.add(
        "Pod", "kai", metadata={"annotations": annotations}, spec={"containers": [{"name": "main"}], **spec}, status=status
    )

    assert tenant.why("kai")[1] == Mentions(*expected)


def test_annotation_that_its_scheduler_has_served_is_not_mentioned(tenant):
    spec = {"containers": [{"name": "main"}], "schedulerName": "kai-scheduler", "nodeName": "a"}
    status = {"phase": "Running", "conditions": [{"type": "PodScheduled", "status": "True"}]}
    tenant.add("Pod", "kai", metadata={"annotations": {"gpu-fraction": "0.25"}}, spec=spec, status=status)

    assert tenant.why("kai") == ["it is healthy, and is running on a"]


@pytest.mark.parametrize(
    ("log", "expected"),
    [
        ("Error 804: forward compatibility was attempted on non supported HW", ("needs a newer NVIDIA driver",)),
        ("Error 803: system has unsupported display driver / cuda driver combination", ("loaded a libcuda", "LD_LIBRARY_PATH")),
        ("waitpid failed, error No child processes", ("first CUDA call", "restore the default for SIGCHLD")),
        ("waitpid failed, error Interrupted system call", ("first CUDA call", "before you install handlers and timers")),
    ],
)
def test_error_of_the_first_cuda_call_has_its_remedy(tenant, log, expected):
    failed(tenant, exitCode=1)
    tenant.terminal.answers["/api/v1/namespaces/default/pods/job/log"] = {"status": 200, "text": log}

    assert tenant.why("job") == [Mentions(*expected), FAILED]


def test_lack_of_main_memory_is_named_beside_an_error_in_the_log(tenant):
    failed(tenant, exitCode=137, reason="OOMKilled")
    tenant.terminal.answers["/api/v1/namespaces/default/pods/job/log"] = {"status": 200, "text": TOO_OLD}

    assert tenant.why("job") == [Mentions("needs a newer NVIDIA driver"), FAILED, Mentions("main memory", "OOMKilled")]
