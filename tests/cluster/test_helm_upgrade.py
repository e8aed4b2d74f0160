"""Helm 3 and 4 upgrade the last release's chart to this one and roll back, under running pods and a loan."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_state import __version__
from vgpu_testkit.cluster.one_node.borrowing import PROGRAM
from vgpu_testkit.cluster.vgpu import releases
from vgpu_testkit.cluster.vgpu.pods import SCRIPT, SLEEP, TEMPLATES, Box, Namespace, claim_spec, only, pod, request, slices_in
from vgpu_testkit.cluster.vgpu.releases import NAMESPACE, SIMULATED_GPU_SETUP, SIMULATED_NODE, Release
from vgpu_testkit.cluster.vgpu.webhook import converts_short_form
from vgpu_testkit.compatibility import release as last_release
from vgpu_testkit.containerd.vgpu_node import Slice
from vgpu_testkit.helm import CHART
from vgpu_testkit.messages import Mentions
from vgpu_testkit.node.mig_driver import MigDriver
from vgpu_testkit.sharing import config, mps, time_slicing
from vgpu_testkit.used_machine.scene import IMAGE

LIMITS = [Slice(memory_bytes=4 * GIB, cores_percent=20)]
MIG_GPU = 7
VALUES = (
    SIMULATED_NODE,
    SIMULATED_GPU_SETUP,
    "--set=webhook.replicas=1,podLabels.team=gpu,components.gpu-setup=true,components.mps=true",
    "--set=components.borrowing=true,selfTest.memory=8Gi",  # 8Gi do not fit beside the loan
    '--set-json=draPlugin.extraArgs=["--feature-gates=DynamicMIG=true"]',
)


@pytest.fixture
def old_chart(short_dir: Path) -> Path:
    return last_release.write_chart(short_dir)


@pytest.fixture
def workloads(old_chart: Path, cluster: Cluster, native: Path) -> Iterator[Namespace]:
    """The default namespace, on a labelled GPU node that has the images of both releases. Nothing is installed."""
    with releases.uninstalled_node(cluster, native) as namespace:
        last_release.tag_images(cluster)
        node = namespace.vgpu.stack.node
        node.partition_gpu(MigDriver(node).gpus[MIG_GPU])
        yield Namespace(vgpu=replace(namespace.vgpu, shares=7))


@pytest.mark.timeout(900)
@pytest.mark.parametrize(("major", "values"), [(3, "--reset-then-reuse-values"), (4, "--reuse-values")])
def test_running_pods_lose_nothing_in_an_upgrade_and_a_rollback(
    cluster: Cluster, workloads: Namespace, old_chart: Path, major: int, values: str
) -> None:
    release, wait = Release(cluster, major), "--wait=legacy" if major == 4 else "--wait"  # vgpu-mps is updated on deletion
    release.helm("install", old_chart, "--create-namespace", wait, *VALUES)
    _wait_active(workloads, last_release.VERSION)
    borrower = _run_borrower(workloads)
    loan = _loan(workloads, borrower)
    old, old_devices = _run_share(workloads), _run_devices(workloads)
    before, written = {old: _state(workloads, old)}, _written_by_webhook(cluster)
    set_up = _set_up(workloads, old_devices)

    release.helm("upgrade", CHART, wait, values)

    _wait_active(workloads, __version__)
    assert {name: _state(workloads, name) for name in before} == before
    assert _set_up(workloads, old_devices) == set_up
    assert _written_by_webhook(cluster) == written
    assert release.helm("test", "--logs") == Mentions("PASS  above-limit")
    assert _loan(workloads, borrower) == loan
    kubectl(cluster, "label", "pod", old, "upgraded=true")
    _release_devices(workloads, old_devices)
    new, new_devices = _run_share(workloads), _run_devices(workloads)
    before[new], set_up = _state(workloads, new), _set_up(workloads, new_devices)
    assert [_request_of(workloads, name) for name in (old, new)] == ["vgpu/spread-1", "vgpu/spread-1"]

    release.helm("rollback", wait)

    _wait_active(workloads, last_release.VERSION)
    assert {name: _state(workloads, name) for name in before} == before
    assert _set_up(workloads, new_devices) == set_up
    assert _written_by_webhook(cluster) == written
    assert _loan(workloads, borrower) == loan
    _release_devices(workloads, new_devices)
    assert _request_of(workloads, _run_share(workloads)) == "vgpu/spread-1"


def _written_by_webhook(cluster: Cluster) -> Object:
    """The certificate, and each entry's CA bundle."""
    written = releases.written_by_webhook(cluster)
    return {"certificate": written["certificate"]} | {name: client["caBundle"] for name, client in written["clients"].items()}


def _run_share(workloads: Namespace) -> str:
    """A pod with the short form, which spreads."""
    wait_until(lambda: converts_short_form(workloads.vgpu.cluster), "the API server calls the webhook", timeout_s=120)
    document = pod({})
    document["metadata"]["annotations"] = {"manager.nvidia.com/gpu-policy": "spread"}
    del document["spec"]["resourceClaims"]
    limits = {"manager.nvidia.com/memory": "4Gi", "manager.nvidia.com/cores": "20"}
    document["spec"]["containers"][0]["resources"] = {"limits": limits}
    name = workloads.run(document)
    assert list(workloads.slices(name).values()) == LIMITS
    return name


def _run_borrower(workloads: Namespace) -> str:
    """A pod that holds 74000 MiB with a share of 4Gi, on the GPU that the scheduler tries first.

    It leaves enough compute there for the self-test, but not for the other shares.
    """
    api, spec = workloads.vgpu.cluster.api, claim_spec(only(request("gpu", memory="4Gi", cores="90"), "minor == 0"))
    maximum = {"annotations": {"manager.nvidia.com/max-memory": "78Gi"}}
    api.create(TEMPLATES, {"metadata": {"name": "borrower"}, "spec": {"metadata": maximum, "spec": spec}})
    document = pod({"resourceClaimTemplateName": "borrower"})
    document["spec"]["containers"][0] |= {"image": IMAGE, "command": ["python", "-c", PROGRAM, "74000"], "stdin": True}
    name = workloads.run(document)
    wait_until(lambda: "holds" in api.log("default", name), "the borrower has allocated")
    assert api.log("default", name) == Mentions("holds 74000 of 79872")
    return name


def _loan(workloads: Namespace, name: str) -> Object:
    """The borrower's container, after a new process in it has registered and has seen the maximum as its limit."""
    assert workloads.inside(name, "python", "-c", PROGRAM, "0") == Mentions("holds 300 of 79872")
    (status,) = workloads.pod(name)["status"]["containerStatuses"]
    return {"container": status["containerID"], "state": status["state"]}


def _request_of(workloads: Namespace, name: str) -> str:
    (result,) = workloads.claim_of(name)["status"]["allocation"]["devices"]["results"]
    return result["request"]


def _run_devices(workloads: Namespace) -> str:
    """A pod with a dynamic MIG device, a time-sliced GPU and a GPU with MPS."""
    requests = [{"name": name, "exactly": {"deviceClassName": "gpu-manager"}} for name in ("sliced", "served")]
    requests.append(only({"name": "mig", "exactly": {"deviceClassName": "mig-manager"}}, "profile == '1g.10gb'"))
    entries = [config(time_slicing("Long"), "sliced"), config(mps(), "served")]
    used = workloads.template({"devices": {"requests": requests, "config": entries}})
    name = workloads.run(pod(used, *(Box(name=asked["name"], uses=(asked["name"],), script=SLEEP) for asked in requests)))
    assert _changes(workloads) == (1, ["Long"], 1)
    return name


def _release_devices(workloads: Namespace, name: str) -> None:
    workloads.delete(name, grace_s=1)
    wait_until(lambda: _changes(workloads) == (0, [], 0), "this version has undone what the other one set up")


def _changes(workloads: Namespace) -> tuple[int, list[str], int]:
    """The number of MIG instances, the time slices that are not the default, and the number of GPUs in exclusive mode."""
    driver = MigDriver(workloads.vgpu.stack.node)
    return len(driver.instances()), driver.changed_time_slices(), driver.count_exclusive_gpus()


def _set_up(workloads: Namespace, name: str) -> Object:
    """What must not change for the pod of `_run_devices`."""
    return {
        "containers": [(status["containerID"], status["state"]) for status in workloads.pod(name)["status"]["containerStatuses"]],
        "changes": _changes(workloads),
        "instances": MigDriver(workloads.vgpu.stack.node).instances(),
        "daemon": workloads.inside(name, "sh", "-c", "ls -i $CUDA_MPS_PIPE_DIRECTORY/control", container="served"),
    }


def _wait_active(workloads: Namespace, version: str) -> None:
    """Waits until the four services that roll out have only pods of this version, with the label from the first values."""
    pods = f"/api/v1/namespaces/{NAMESPACE}/pods?labelSelector=app.kubernetes.io/name notin (vgpu-mps,vgpu-library,vgpu-test)"

    def running() -> list[tuple[str, str]]:
        found = workloads.vgpu.cluster.api.get(pods.replace(" ", "+"))["items"]
        found = [pod for pod in found if pod["metadata"]["ownerReferences"][0]["kind"] != "Job"]
        return [(pod["spec"]["containers"][0]["image"].split(":")[-1], pod["metadata"]["labels"]["team"]) for pod in found]

    wait_until(lambda: running() == [(version, "gpu")] * 4, f"only the pods of {version} are left", timeout_s=120)
    workloads.vgpu.settle()


def _state(workloads: Namespace, name: str) -> Object:
    """What must not change for a pod, including the limits of a process that registers now."""
    known = workloads.recorded(name)
    seen = json.loads(workloads.inside(name, "sh", "-c", f"{SCRIPT}true").splitlines()[-1])
    assert set(seen["pids"]) - set(known)
    (status,) = workloads.pod(name)["status"]["containerStatuses"]
    return {
        "container": (status["containerID"], status["restartCount"], status["state"]),
        "allocation": workloads.claim_of(name)["status"]["allocation"],
        "limits": slices_in(seen),
    }
