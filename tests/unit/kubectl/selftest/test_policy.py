"""The self-test's decisions about its pod and the monitor's reading."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from vgpu_kubectl.selftest.policy import manifests, monitor_check, pod_check
from vgpu_state.files.selftest_log import ProbeStep, StepResult, decode_results, encode_result
from vgpu_state.usage import ContainerUse, NodeUse, PartUse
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
    spec = manifests.plan_pod(_INSTALLED, None, claim="c", limit_bytes=_LIMIT)
    return {"spec": spec, "status": {"containerStatuses": [{"name": "probe", "state": state}]}}


def test_the_pod_inherits_image_secrets_and_tolerations_but_no_privilege() -> None:
    spec = _pod()["spec"]

    assert (spec["containers"][0]["image"], spec["imagePullSecrets"]) == ("example.com/dra:7", [{"name": "pull"}])
    assert spec["tolerations"] == [{"key": "gpu", "operator": "Exists"}]
    assert not spec.keys() & {"runtimeClassName", "priorityClassName"}


def test_only_a_reported_error_blocks_the_pod() -> None:
    assert pod_check.remedy_if_blocked(_pod(waiting={"reason": "ContainerCreating"})) == ""
    assert "pull secrets" in pod_check.remedy_if_blocked(_pod(waiting={"reason": "ImagePullBackOff"}))
    assert "doctor" in pod_check.remedy_if_blocked(_pod(waiting={"reason": "CreateContainerError"}))


@pytest.mark.parametrize(
    ("log", "message"),
    [
        ("/usr/bin/python: No module named vgpu_dra.selftest\n", "the image example.com/dra:7 is too old to have the self-test"),
        ("first\nheader mismatch\n\n", "the pod terminated early (reason Error, exitCode 1); last output: header mismatch"),
    ],
)
def test_an_ended_pod_is_explained_by_its_log(log: str, message: str) -> None:
    assert pod_check.judge_ended(_pod(terminated={"reason": "Error", "exitCode": 1}), log).message == message


def test_a_rejected_library_is_reported_only_if_no_gpu_is_left() -> None:
    tainted = share_device(0, taints=({"key": "manager.nvidia.com/limits-not-kept", "effect": "NoSchedule"},))

    check = pod_check.judge_shares([slice_of("node-a", tainted)])

    assert check is not None
    assert "docs/operate/enforcement-library.md" in check.remedy
    assert pod_check.judge_shares([slice_of("node-a", tainted, share_device(1))]) is None


@pytest.mark.parametrize(("name", "gib"), [("gpu-0", 0), ("gpu-0-mig-1g10gb-19-0", 10)])
def test_gpus_without_shares_are_reported(name: str, gib: int) -> None:
    check = pod_check.judge_shares([slice_of("node-a", share_device(0, gib=gib) | {"name": name})])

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
    part = PartUse(gpu_uuid="GPU-0", device="vgpu-0", memory_limit_bytes=_LIMIT, memory_used_bytes=920 << 20, processes=2)
    container = ContainerUse(namespace="n", pod="p", pod_uid=uid, container="probe", parts=(replace(part, **changes),))
    usage = NodeUse(node="node-a", gpus=(), containers=(container,))

    assert monitor_check.judge_usage(usage, "ours", least_bytes=888 << 20, limit_bytes=_LIMIT).result == result


def test_results_are_found_among_other_output() -> None:
    end = StepResult(step=ProbeStep.END)
    log = f'noise\nvgpu-selftest/1 []\nvgpu-selftest/1 {{"step": "new"}}\nno newline{encode_result(end)}vgpu-selftest/1 {{"st'

    assert decode_results(log) == {ProbeStep.END: end}
