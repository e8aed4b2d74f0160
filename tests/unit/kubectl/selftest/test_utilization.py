"""The check `utilization`: the real probe's load, as the monitor's code reads it from the mock NVML."""

from dataclasses import replace

import pytest

from vgpu_kubectl.commands.selftest.policy.verdicts.utilization import validate_load, validate_utilization
from vgpu_state.files.selftest_trials import TrialPlan
from vgpu_state.usage import ContainerUsage, DeviceUsage, NodeUsage
from vgpu_testkit.node.nvml_scenario import hear_once
from vgpu_testkit.node.probe_container import ProbeContainer

_DEVICE = TrialPlan(is_share=False, timeout_s=3600)
_PART = DeviceUsage(gpu_uuid="GPU-1", device="vgpu-0", processes=1)
_OLDER, _NEWER = "nvmlDeviceGetProcessUtilization", "nvmlDeviceGetProcessesUtilizationInfo"
_NOT_SUPPORTED, _NOT_FOUND = 3, 6
_READ = """
    import time
    from vgpu_gpus.nvml.use import read_processes
    n.nvmlInit()
    gpu = n.nvmlDeviceGetHandleByIndex(0)
    while n.nvmlDeviceGetUtilizationRates(gpu).gpu == 0:
        time.sleep(0.01)
    tell([process.compute_percent for process in read_processes(gpu, 0)[0]])
"""


def _usage(*parts: DeviceUsage) -> NodeUsage:
    probe = ContainerUsage(namespace="a", pod="b", pod_uid="uid", container="probe", parts=parts)
    return NodeUsage(node="node-a", gpus=(), containers=(probe,))


@pytest.mark.parametrize(
    ("faults", "result"),
    [
        ({}, "pass"),
        ({_OLDER: _NOT_SUPPORTED}, "pass"),
        ({_OLDER: _NOT_SUPPORTED, _NEWER: _NOT_SUPPORTED}, "warn"),
        ({_OLDER: _NOT_FOUND}, "fail"),
    ],
    ids=["older-call", "newer-call", "no-call", "no-samples"],
)
def test_load_must_show_in_the_samples(container: ProbeContainer, faults: dict[str, int], result: str) -> None:
    for function, error in faults.items():
        container.node.fail(function, error)

    with container.running(_DEVICE) as log:
        (percent,) = hear_once(container.node, _READ)

    assert validate_load(log) is None
    assert validate_utilization(_usage(replace(_PART, compute_used_percent=percent)), "uid").result == result


@pytest.mark.parametrize(
    ("part", "line"),
    [
        (replace(_PART, compute_used_percent=4), "pass: the monitor reports 4 % while the pod runs short kernels"),
        (replace(_PART, compute_used_percent=0, processes=0), "fail: the monitor reports no process of the pod"),
        (replace(_PART, device="MIG-1"), "skip: NVML reports none for MIG devices"),
        (replace(_PART, replicas=1), "skip: unknown for this replica, as for MPS clients that share a GPU"),
    ],
)
def test_reading_is_explained(part: DeviceUsage, line: str) -> None:
    check = validate_utilization(_usage(part), "uid")

    assert f"{check.result}: {check.message}" == line


@pytest.mark.parametrize(("gpu", "percent", "result"), [("GPU-1", 100, "skip"), ("GPU-1", 0, "fail"), ("GPU-2", 100, "fail")])
def test_probe_without_samples_is_inconclusive_only_beside_a_busy_neighbor(gpu: str, percent: int, result: str) -> None:
    usage = _usage(replace(_PART, compute_used_percent=0))
    neighbor = replace(usage.containers[0], pod_uid="other", parts=(replace(_PART, gpu_uuid=gpu, compute_used_percent=percent),))

    assert validate_utilization(replace(usage, containers=(neighbor, *usage.containers)), "uid").result == result


def test_probe_that_hangs_fails() -> None:
    check = validate_load("")

    assert (check.result, check.message) == ("fail", "the probe stopped responding")


def test_kernel_that_cannot_run_fails_without_the_monitor(container: ProbeContainer) -> None:
    container.node.update_nvml(lambda state: state.update(cuda_driver_version=1000))

    check = validate_load(container.run(_DEVICE))

    assert check is not None
    assert (check.result, "CUDA_ERROR_UNSUPPORTED_PTX_VERSION" in check.message) == ("fail", True)
