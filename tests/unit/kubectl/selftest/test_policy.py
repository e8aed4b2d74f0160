"""The self-test's decisions about its pod and the monitor's reading."""

from dataclasses import replace
from typing import Any

import pytest

from vgpu_kubectl.commands.selftest.policy import cuda_checks, manifests, monitor_check, pod_check
from vgpu_state.files.selftest_log import ProbeStep, StepResult, decode_results, encode_result
from vgpu_state.usage import ContainerUsage, DeviceUsage, NodeUsage
from vgpu_testkit import openshift
from vgpu_testkit.kubectl.documents import Object, share_device, slice_of

_LIMIT = 2 << 30
_INSTALLED = {
    "containers": [{"name": "registry", "image": "registry:7"}, {"name": "dra-plugin", "image": "example.com/dra:7"}],
    "imagePullSecrets": [{"name": "pull"}],
    "runtimeClassName": "nvidia",
    "priorityClassName": "system-node-critical",
    "tolerations": [{"key": "gpu", "operator": "Exists"}, {"key": "node.kubernetes.io/unschedulable", "operator": "Exists"}],
}


def _pod(**state: Object) -> Object:
    spec = manifests.plan_pod(_INSTALLED, None, claim="c", limit_bytes=_LIMIT, namespace=None)
    return {"spec": spec, "status": {"containerStatuses": [{"name": "probe", "state": state}]}}


def test_the_pod_inherits_image_secrets_and_tolerations_but_no_privilege() -> None:
    spec = _pod()["spec"]

    assert (spec["containers"][0]["image"], spec["imagePullSecrets"]) == ("example.com/dra:7", [{"name": "pull"}])
    assert spec["tolerations"] == [{"key": "gpu", "operator": "Exists"}]
    assert not spec.keys() & {"runtimeClassName", "priorityClassName"}


def test_the_pod_fits_the_uid_range_of_an_openshift_project() -> None:
    namespace = {"metadata": {"annotations": openshift.ANNOTATIONS}}

    spec = manifests.plan_pod(_INSTALLED, None, claim="c", limit_bytes=_LIMIT, namespace=namespace)

    assert openshift.admit({"spec": spec})["spec"]["securityContext"]["runAsUser"] == 1_000_680_000
    with pytest.raises(openshift.Rejected, match="restricted-v2: runAsUser"):
        openshift.admit(_pod())


@pytest.mark.parametrize(("uids", "user"), [("5000-5999", 5000), ("1000/10000", 1000), ("0/10", 65534), ("many", 65534)])
def test_the_user_is_the_first_of_a_valid_range_without_root(uids: str, user: int) -> None:
    namespace = {"metadata": {"annotations": {"openshift.io/sa.scc.uid-range": uids}}}

    spec = manifests.plan_pod(_INSTALLED, None, claim="c", limit_bytes=_LIMIT, namespace=namespace)

    assert spec["securityContext"]["runAsUser"] == user


def test_only_a_reported_error_blocks_the_pod() -> None:
    assert pod_check.remedy_if_blocked(_pod(waiting={"reason": "ContainerCreating"})) == ""
    assert "pull secrets" in pod_check.remedy_if_blocked(_pod(waiting={"reason": "ImagePullBackOff"}))
    assert "doctor" in pod_check.remedy_if_blocked(_pod(waiting={"reason": "CreateContainerError"}))


def test_an_ended_pod_is_explained_by_its_log() -> None:
    check = pod_check.explain_terminated(_pod(terminated={"reason": "Error", "exitCode": 1}), "first\nheader mismatch\n\n")

    assert check.message == "the pod terminated early (reason Error, exitCode 1); last output: header mismatch"


def test_a_rejected_library_is_reported_only_if_no_gpu_is_left() -> None:
    tainted = share_device(0, taints=({"key": "manager.nvidia.com/limits-not-kept", "effect": "NoSchedule"},))

    check = pod_check.validate_shares([slice_of("node-a", tainted)])

    assert check is not None
    assert "VgpuLimitsNotKept" in check.remedy
    assert pod_check.validate_shares([slice_of("node-a", tainted, share_device(1))]) is None


@pytest.mark.parametrize(("name", "gib"), [("gpu-0", 0), ("gpu-0-mig-1g10gb-19-0", 10)])
def test_gpus_without_shares_are_reported(name: str, gib: int) -> None:
    check = pod_check.validate_shares([slice_of("node-a", share_device(0, gib=gib) | {"name": name})])

    assert check is not None
    assert check.message == "no GPU supports shares: all are in MIG mode or have unified memory"


@pytest.mark.parametrize(("total_mib", "ratio", "least_bytes"), [(2048, 100, 888 << 20), (81559, 100, 320 << 20), (2048, 400, 1)])
def test_the_monitor_must_report_what_cuda_counts(total_mib: int, ratio: int, least_bytes: int) -> None:
    first = StepResult(step=ProbeStep.BELOW, requested_bytes=256 << 20)
    second = StepResult(step=ProbeStep.SECOND_BELOW, requested_bytes=64 << 20, total_bytes=total_mib << 20, free_bytes=1128 << 20)
    slices = [slice_of("node-a", {"attributes": {"memoryRatio": {"int": ratio}}})]

    assert monitor_check.least_usage_bytes({first.step: first, second.step: second}, slices, _LIMIT) == least_bytes


@pytest.mark.parametrize(
    ("uid", "changes", "result"),
    [
        ("ours", {}, "pass"),
        ("other", {}, "fail"),
        ("ours", {"memory_used_bytes": None}, "fail"),
        ("ours", {"memory_used_bytes": 887 << 20}, "fail"),
        ("ours", {"memory_used_bytes": 2049 << 20}, "fail"),
        ("ours", {"memory_limit_bytes": 4 << 30}, "fail"),
        ("ours", {"processes": 1}, "fail"),
    ],
)
def test_a_reading_passes_only_if_all_of_it_is_right(uid: str, changes: dict[str, Any], result: str) -> None:
    part = DeviceUsage(gpu_uuid="GPU-0", device="vgpu-0", memory_limit_bytes=_LIMIT, memory_used_bytes=920 << 20, processes=2)
    container = ContainerUsage(namespace="n", pod="p", pod_uid=uid, container="probe", parts=(replace(part, **changes),))
    usage = NodeUsage(node="node-a", gpus=(), containers=(container,))

    assert monitor_check.validate_usage(usage, "ours", least_bytes=888 << 20, limit_bytes=_LIMIT).result == result


def test_results_are_found_among_other_output() -> None:
    end = StepResult(step=ProbeStep.END)
    log = f'noise\nvgpu-selftest/1 []\nvgpu-selftest/1 {{"step": "new"}}\nno newline{encode_result(end)}vgpu-selftest/1 {{"st'

    assert decode_results(log) == {ProbeStep.END: end}


def test_the_pod_meets_the_restricted_standard_and_has_no_api_token() -> None:
    spec = _pod()["spec"]

    assert spec["automountServiceAccountToken"] is False
    assert spec["securityContext"] == {
        "runAsNonRoot": True,
        "runAsUser": 65534,
        "runAsGroup": 65534,
        "seccompProfile": {"type": "RuntimeDefault"},
    }
    assert spec["containers"][0]["securityContext"] == {
        "readOnlyRootFilesystem": True,
        "allowPrivilegeEscalation": False,
        "capabilities": {"drop": ["ALL"]},
    }


def test_the_probe_runs_once_with_its_claim_and_with_the_resources_that_quotas_require() -> None:
    spec = _pod()["spec"]

    assert (spec["restartPolicy"], spec["resourceClaims"]) == ("Never", [{"name": "gpu", "resourceClaimName": "c"}])
    assert spec["containers"][0]["command"] == ["python", "-m", "vgpu_selftest", "2147483648"]
    assert spec["containers"][0]["resources"] == {
        "claims": [{"name": "gpu"}],
        "requests": {"cpu": "100m", "memory": "256Mi"},
        "limits": {"cpu": "1", "memory": "2Gi"},
    }


def test_kubernetes_can_delete_the_job_and_its_share_without_the_client() -> None:
    job = manifests.plan_job("test", {}, lifetime_s=90)
    job["metadata"]["uid"] = "7"

    claim = manifests.plan_claim(job, _LIMIT)

    assert [job["spec"][key] for key in ("backoffLimit", "activeDeadlineSeconds", "ttlSecondsAfterFinished")] == [0, 90, 20]
    assert claim["metadata"]["ownerReferences"] == [{"apiVersion": "batch/v1", "kind": "Job", "name": "test", "uid": "7"}]
    share = {"deviceClassName": "vgpu-manager", "capacity": {"requests": {"cores": "1", "memory": "2048Mi"}}}
    assert claim["spec"]["devices"]["requests"] == [{"name": "gpu", "exactly": share}]


def test_a_named_node_is_tested_despite_its_taints() -> None:
    node = {"metadata": {"name": "node-a"}, "spec": {"taints": [{"key": "repair", "value": "1", "effect": "NoExecute"}]}}

    spec = manifests.plan_pod(_INSTALLED, node, claim="c", limit_bytes=_LIMIT, namespace=None)

    assert spec["tolerations"][-1] == {"key": "repair", "operator": "Exists", "effect": "NoExecute"}
    (term,) = spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"]
    assert term == {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["node-a"]}]}


@pytest.mark.parametrize(
    ("state", "expected"), [("waiting", (False, False)), ("running", (True, False)), ("terminated", (True, True))]
)
def test_the_container_state_shows_whether_the_probe_has_started_and_ended(state: str, expected: tuple[bool, bool]) -> None:
    pod = _pod(**{state: {}})

    assert (pod_check.has_started(pod), pod_check.has_terminated(pod)) == expected


def test_an_evicted_pod_is_explained_by_its_status() -> None:
    evicted = {"status": {"phase": "Failed", "reason": "Evicted", "message": "disk pressure"}}

    check = pod_check.explain_terminated(evicted, "")

    assert pod_check.has_terminated(evicted)
    assert (check.name, "disk pressure" in check.message) == ("pod", True)


def test_an_unschedulable_pod_is_blocked() -> None:
    assert "--memory" in pod_check.remedy_if_blocked({"status": {"conditions": [{"reason": "Unschedulable"}]}})


@pytest.mark.parametrize(
    ("step", "change", "name", "fact"),
    [
        (ProbeStep.START, {"error": "cuInit returned CUDA_ERROR_SYSTEM_NOT_READY"}, "cuda", "nvidia-fabricmanager"),
        (ProbeStep.START, {"device_bytes": 80 << 30}, "memory-shown", "cuDeviceTotalMem reports 81920 MiB"),
        (ProbeStep.BELOW, {"error": "process exited"}, "below-limit", "512 MiB: process exited; last output: last words"),
        (ProbeStep.ABOVE, {"error": ""}, "above-limit", "registry"),
        (ProbeStep.SECOND_START, {"error": "cuInit returned CUDA_ERROR_UNKNOWN"}, "second-process", "UNKNOWN / "),
        (ProbeStep.SECOND_ABOVE, {"error": ""}, "second-process", "1024 MiB"),
    ],
)
def test_a_wrong_probe_result_fails_only_its_own_check(step: ProbeStep, change: Object, name: str, fact: str) -> None:
    results = {
        step: StepResult(step=step, requested_bytes=512 << 20, total_bytes=_LIMIT, device_bytes=_LIMIT) for step in ProbeStep
    }
    for above in (ProbeStep.ABOVE, ProbeStep.SECOND_ABOVE):
        results[above] = replace(results[above], error="cuMemAlloc_v2 returned CUDA_ERROR_OUT_OF_MEMORY")
    results[step] = replace(results[step], **change)
    log = "\n".join([*map(encode_result, results.values()), "last words"])

    (failed,) = (check for check in cuda_checks.validate_log(log, _LIMIT) if check.result == "fail")

    assert failed.name == name
    assert fact in f"{failed.message} / {failed.remedy}"


def test_a_reading_exactly_at_its_bounds_passes() -> None:
    part = DeviceUsage(gpu_uuid="GPU-0", device="vgpu-0", memory_limit_bytes=_LIMIT, memory_used_bytes=_LIMIT, processes=2)
    probe = ContainerUsage(namespace="default", pod="test", pod_uid="7", container="probe", parts=(part,))

    check = monitor_check.validate_usage(
        NodeUsage(node="a", gpus=(), containers=(probe,)), "7", least_bytes=_LIMIT, limit_bytes=_LIMIT
    )

    assert (check.name, check.result, "2048 MiB of 2048 MiB" in check.message) == ("monitor", "pass", True)


def test_a_probe_without_output_fails() -> None:
    assert [(check.name, check.result) for check in cuda_checks.validate_log("", _LIMIT)] == [("cuda", "fail")]
