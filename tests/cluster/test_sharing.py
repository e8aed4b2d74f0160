"""Time-slicing and MPS by a claim's configuration, from the pod's start until the GPUs have their defaults again."""

import json
import re
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import ApiError
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, SLEEP, Box, Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.node.mig_driver import MigDriver
from vgpu_testkit.sharing import config, mps, time_slicing

_PAGE = Path(__file__).parents[2] / "docs/use/sharing.md"
_CUDA = """
import ctypes
cuda, context, address = ctypes.CDLL("libcuda.so.1"), ctypes.c_void_p(), ctypes.c_uint64()
assert cuda.cuInit(0) == cuda.cuCtxCreate_v2(ctypes.byref(context), 0, 0) == 0
print(*(cuda.cuMemAlloc_v2(ctypes.byref(address), ctypes.c_size_t(gib << 30)) for gib in (11, 9)))
"""


@pytest.fixture(scope="module")
def vgpu(with_gpu_setup: VgpuCluster) -> VgpuCluster:
    return with_gpu_setup


def _changes(vgpu: VgpuCluster) -> tuple[list[str], int]:
    """The time slices that are not the default, and the number of GPUs in exclusive mode."""
    driver = MigDriver(vgpu.stack.node)
    return driver.changed_time_slices(), driver.count_exclusive_gpus()


def test_settings_hold_while_the_pod_runs_and_are_undone_with_it(vgpu: VgpuCluster, namespace: Namespace) -> None:
    requests = [{"name": name, "exactly": {"deviceClassName": "gpu-manager"}} for name in ("sliced", "served")]
    entries = [config(time_slicing("Medium"), "sliced"), config(mps(defaultPinnedDeviceMemoryLimit="10Gi"), "served")]
    used = namespace.template({"devices": {"requests": requests, "config": entries}})
    boxes = [
        Box(name=name, uses=(request,), script=SLEEP) for name, request in (("a", "served"), ("b", "served"), ("c", "sliced"))
    ]
    document = pod(used, *boxes)
    for container in document["spec"]["containers"]:
        container["image"] = "docker.io/library/python:3.14-slim"
    name = namespace.create(document)
    namespace.wait_running(name)

    assert _changes(vgpu) == (["Medium"], 1)
    allocations = [namespace.inside(name, "python3", "-c", _CUDA, container=container).split() for container in "bc"]
    assert allocations == [["2", "0"], ["0", "0"]]  # 2 is CUDA_ERROR_OUT_OF_MEMORY
    as_after_login = ("env", "-u", "CUDA_MPS_PIPE_DIRECTORY")
    assert namespace.inside(name, *as_after_login, "python3", "-c", _CUDA, container="b").split() == ["2", "0"]
    namespace.inside(name, "touch", "/dev/shm/from-a", container="a")
    assert ["from-a" in namespace.inside(name, "ls", "/dev/shm", container=container) for container in "bc"] == [True, False]

    namespace.delete(name, grace_s=1)

    wait_until(lambda: _changes(vgpu) == ([], 0), "the GPUs have their defaults")


def test_selftest_checks_both_strategies_and_restores_the_gpu(vgpu: VgpuCluster, namespace: Namespace) -> None:
    del namespace

    report = json.loads(kubectl_vgpu(vgpu.cluster, "selftest", "--kind", "gpu", "-n", "default", "-o", "json"))

    names = ["pod", "cuda", "device", "kernel", "utilization", "mps", "mps-utilization", "time-slice", "cleanup"]
    assert [(check["name"], check["result"]) for check in report["checks"]] == [(name, "pass") for name in names]
    assert _changes(vgpu) == ([], 0)


def test_example_of_the_manual_runs(namespace: Namespace, tmp_path: Path) -> None:
    (tmp_path / "example.yaml").write_text(re.findall(r"```yaml\n(.*?)```", _PAGE.read_text(), re.DOTALL)[0])

    namespace.apply(tmp_path / "example.yaml")

    wait_until(lambda: namespace.pod("two-workers")["status"]["phase"] == "Succeeded", "both containers have found the daemon")


def test_share_with_a_strategy_is_rejected_at_admission(vgpu: VgpuCluster) -> None:
    for sharing in (time_slicing("Long"), mps()):
        spec = claim_spec(request("gpu", memory="1Gi", cores="10"))
        spec["devices"]["config"] = [config(sharing)]

        with pytest.raises(ApiError, match="a share has other tenants on its GPU"):
            vgpu.cluster.api.create(f"{CLAIMS}?dryRun=All", {"metadata": {"name": "tried"}, "spec": spec})
