"""The self-test, a resize, a budget and a full share on a pool that publishes only shares."""

import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import KubectlFailed, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.deployment import UNASKED, deployed, kubectl_vgpu, overlay
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, Namespace
from vgpu_testkit.cluster.vgpu.services import VgpuCluster

pytestmark = pytest.mark.timeout(900)

GPU, MEMORY = "nvidia.com/gpu", "manager.nvidia.com/memory"
BUDGET = "manager.nvidia.com/gpu-memory-budget"
_PODS = "/api/v1/namespaces/default/pods"


@pytest.fixture(scope="module")
def vgpu(running_cluster: Cluster, native: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[VgpuCluster]:
    kustomization = overlay(tmp_path_factory.mktemp("shares") / "overlay", components=["gpu-hotplug", "../shares-only"])
    with deployed(running_cluster, native, kustomization) as running:
        kubectl(running_cluster, "rollout", "status", "deployment/vgpu-webhook", "-n", "vgpu-manager", "--timeout=300s")
        kubectl(running_cluster, "label", "namespace", "default", f"{UNASKED}-", f"{BUDGET}=90Gi")
        wait_until(lambda: _admits(running_cluster, {MEMORY: "1Gi"}), "the webhook converts the short form")
        yield running
        kubectl(running_cluster, "label", "namespace", "default", f"{BUDGET}-")


def _spec(limits: Object) -> Object:
    return {"containers": [Box(script=SLEEP).document() | {"resources": {"limits": limits}}], "terminationGracePeriodSeconds": 1}


def _admits(cluster: Cluster, limits: Object) -> Object | None:
    """Returns the pod as it would be stored, or None if it is rejected."""
    overrides = json.dumps({"spec": _spec(limits)})
    try:
        printed = kubectl(cluster, "run", "trial", "--image=none", f"--overrides={overrides}", "--dry-run=server", "-o", "json")
    except KubectlFailed:
        return None
    return dict(json.loads(printed))


def _reasons(cluster: Cluster, name: str) -> list[str]:
    return list(json.loads(kubectl_vgpu(cluster, "why", name, "-o", "json"))["reasons"])


def test_selftest_passes_with_attach(vgpu: VgpuCluster) -> None:
    report = json.loads(kubectl_vgpu(vgpu.cluster, "selftest", "--timeout", "5m", "-o", "json"))

    results = {check["name"]: check["result"] for check in report["checks"]}
    assert [results[name] for name in ("above-limit", "attach-limit", "short-form")] == ["pass"] * 3
    assert [device["name"] for device in vgpu.devices() if device["name"].startswith("gpu-")] == []


def test_share_grows_within_the_budget_and_a_plain_pod_gets_a_full_share(namespace: Namespace) -> None:
    cluster = namespace.vgpu.cluster
    name = namespace.run({"metadata": {"name": "small"}, "spec": _spec({MEMORY: "4Gi"})})
    kubectl_vgpu(cluster, "resize", name, "--memory", "8Gi", "--timeout", "5m")
    assert [share.memory_bytes >> 30 for share in namespace.slices_now(name).values()] == [8]

    template = {"metadata": {"labels": {"app": "web"}}, "spec": _spec({GPU: "1"})}
    workload = {"metadata": {"name": "web"}, "spec": {"selector": {"matchLabels": {"app": "web"}}, "template": template}}
    cluster.api.create("/apis/apps/v1/namespaces/default/deployments", workload)
    try:
        wait_until(lambda: cluster.api.get(f"{_PODS}?labelSelector=app=web")["items"], "the plain pod exists")
        (offer,) = (reason for reason in _reasons(cluster, "deployment/web") if "a full share" in reason)
        kubectl(cluster, *shlex.split(re.findall(r"`kubectl ([^`]*)`", offer)[0]))
        kubectl(cluster, "rollout", "status", "deployment/web", "--timeout=300s")

        excess = namespace.create({"metadata": {"name": "excess"}, "spec": _spec({MEMORY: "4Gi"})})
        namespace.wait_event(excess, "is limited to 90")
        assert _reasons(cluster, excess)[0].startswith("it waits for the GPU budget of its namespace: it requests 4Gi")
    finally:
        kubectl(cluster, "delete", "deployment/web")


def test_amounts_of_zero_undo_the_short_form(vgpu: VgpuCluster) -> None:
    limits = {GPU: "1", MEMORY: "0", "manager.nvidia.com/cores": "0", "manager.nvidia.com/count": "0"}

    stored = _admits(vgpu.cluster, limits)

    assert stored is not None
    assert (stored["spec"]["containers"][0]["resources"]["limits"], stored["spec"].get("resourceClaims")) == (limits, None)
