"""The main job with every component that can be combined, installed by the chart, and with another webhook after ours."""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu import gpu_host
from vgpu_simulator.cluster.vgpu.rollout import LABEL, import_images, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.crds import custom_resources
from vgpu_testkit.cluster.pods import assert_no_restarts
from vgpu_testkit.cluster.second_webhook import SEEN, Behaviour, second_webhook
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.releases import NAMESPACE, Release
from vgpu_testkit.cluster.vgpu.webhook import converts_short_form
from vgpu_testkit.helm import CHART, enabled
from vgpu_testkit.kubectl.live import wait_for_doctor
from vgpu_testkit.logs.watched import assert_clean_logs
from vgpu_testkit.nvidia import parts

ROOT = Path(__file__).parents[2]
PYTHON = "docker.io/library/python:3.14-slim"
STARTUP_TAINT = "startup-taint.cluster-autoscaler.kubernetes.io/vgpu-manager"
# A new component is installed here unless it is added to this list.
LEFT_OUT = {
    *("bottlerocket", "gke-cos", "gpu-operator", "k0s", "microk8s", "openshift", "talos"),  # they describe other nodes
    *("extended-resource", "gds"),  # they conflict with device-plugin and with simulated GPUs
    *("cgroup-mode", "without-nri"),  # they remove registry and nri-plugin
}
COMPONENTS = {component["name"] for component in yaml.safe_load((CHART / "files/components.yaml").read_text())} - LEFT_OUT
MPS_REPLICAS = """
version: v1
flags: {plugin: {deviceListStrategy: cdi-cri}}
sharing: {mps: {resources: [{name: nvidia.com/gpu, replicas: 2}]}}
"""
# GPU 0 is device-plugin's, with two MPS replicas. GPU 7 is in MIG mode.
VALUES = enabled(*COMPONENTS) | {
    "featureGates": {"DynamicMIG": True},
    "simulatedGpus": {"migCount": 1, "migLayout": "empty"},
    "devicePlugin": {
        "gpus": "0",
        "config": {"map": {"mps": MPS_REPLICAS}},
    },
    "oldNamesSettings": {"resourceCountName": "nvidia.com/vgpu"},
}
SERVICES = ("dra-plugin", "nri-plugin", "registry", "monitor", "webhook", "device-plugin", "mps", "gpu-setup")
ALLOCATE = """
import ctypes, sys
cuda, context, address = ctypes.CDLL("libcuda.so.1"), ctypes.c_void_p(), ctypes.c_uint64()
assert cuda.cuInit(0) == cuda.cuCtxCreate_v2(ctypes.byref(context), 0, 0) == 0
print(*(cuda.cuMemAlloc_v2(ctypes.byref(address), ctypes.c_size_t(int(gib) << 30)) for gib in sys.argv[1:]))
"""
REJECTED_THEN_ALLOCATED = "2 0\n"  # 2 is CUDA_ERROR_OUT_OF_MEMORY


@pytest.fixture
def installed(second_cluster: Cluster, tmp_path: Path) -> Iterator[Cluster]:
    """A cluster of its own, because the simulated driver stays on its node."""
    cluster = second_cluster
    cluster.start()
    (tmp_path / "values.json").write_text(json.dumps(VALUES))
    prometheus = custom_resources(cluster, "monitoring.coreos.com", "PodMonitor", "PrometheusRule")
    with gpu_host.standard_paths(cluster.machine), prometheus:
        import_images(cluster.machine)
        kubectl(cluster, "label", "node", cluster.node_name, LABEL)
        kubectl(cluster, "taint", "node", cluster.node_name, f"{STARTUP_TAINT}=true:NoSchedule")
        Release(cluster).helm("install", CHART, "--create-namespace", "--wait", "--values", tmp_path / "values.json")
        cluster.api.wait_for(f"/api/v1/nodes/{cluster.node_name}", lambda node: not node["spec"].get("taints"), timeout_s=120)
        wait_until(lambda: converts_short_form(cluster), "the API server calls the webhook", timeout_s=120)
        yield cluster


@pytest.mark.timeout(900)
def test_a_share_holds_its_limit_beside_every_other_kind_of_pod(installed: Cluster) -> None:
    cluster = installed
    kubectl(cluster, "label", "namespace", "default", "manager.nvidia.com/gpu-memory-budget=110Gi")
    kubectl(cluster, "apply", "-f", str(ROOT / "examples/mig-device.yaml"))
    assert _apply(cluster, *_mps_example(), _pod("replica", {"nvidia.com/gpu": 1})) == ""
    legacy = _pod("legacy", {"nvidia.com/vgpu": 1, "nvidia.com/gpumem": 4096, "nvidia.com/gpucores": 20})
    with second_webhook(cluster, "z-last", Behaviour.OLD_TYPES):  # it would also remove the claims of the pods above
        assert _apply(cluster, _deployment(), legacy) == ""
        kubectl(cluster, "rollout", "status", "deployment/notebook", "--timeout=180s")
    kubectl(cluster, "wait", "pods", "--all", "--for=condition=Ready", "--timeout=180s")
    (notebook,) = cluster.api.get("/api/v1/namespaces/default/pods?labelSelector=app=notebook")["items"]
    name = notebook["metadata"]["name"]

    assert notebook["metadata"]["annotations"][SEEN] == "old-types"
    assert _python(cluster, name, (ROOT / "examples/fill_share.py").read_text()).splitlines() == [
        "total 8192 MiB, free 7892 MiB",  # the CUDA context takes 300 MiB
        "allocated 7892 MiB, free 0 MiB, 2 MiB more: CUDA_ERROR_OUT_OF_MEMORY from cuMemAlloc",
        "allocated 7892 MiB, free 0 MiB, 2 MiB more: CUDA_ERROR_OUT_OF_MEMORY from cuMemAllocAsync",
        "allocated 7892 MiB, free 0 MiB, 2 MiB more: CUDA_ERROR_OUT_OF_MEMORY from cuMemCreate",
        "released all, free 7892 MiB",
    ]
    assert re.findall(r"MIG (\S+) +Device", kubectl(cluster, "exec", "mig-1g", "--", "nvidia-smi", "-L")) == ["1g.10gb"]
    assert _python(cluster, "two-workers", ALLOCATE, "11", "9") == REJECTED_THEN_ALLOCATED
    assert _python(cluster, "legacy", ALLOCATE, "5", "3") == REJECTED_THEN_ALLOCATED
    assert _python(cluster, "replica", ALLOCATE, "41", "38") == REJECTED_THEN_ALLOCATED

    kubectl_vgpu(cluster, "resize", name, "--memory", "12Gi")

    assert _python(cluster, name, ALLOCATE, "13", "11") == REJECTED_THEN_ALLOCATED
    assert f"default/{name}" in kubectl_vgpu(cluster, "top")
    wait_until(lambda: "writes node hints" in _webhook_logs(cluster), "a replica leads, and has listed pods and nodes")
    assert "PASS  above-limit" in Release(cluster).helm("test", "--logs")
    wait_for_doctor(cluster, "the enforcement library is the built-in build", is_good=True)

    kubectl(cluster, "delete", "deployments,pods", "--all", "--grace-period=1", "--timeout=120s")

    wait_until(lambda: kubectl(cluster, "get", "pods,resourceclaims", "-o", "name") == "", "every claim is released")
    assert_no_restarts(cluster, cluster.api.get(f"/api/v1/namespaces/{NAMESPACE}/pods")["items"])
    lines = assert_clean_logs(*(f"{NAMESPACE}/*/{service}" for service in SERVICES))
    del lines[f"{NAMESPACE}/*/monitor"]  # it logs only failures
    assert 0 not in lines.values()


def _webhook_logs(cluster: Cluster) -> str:
    return kubectl(cluster, "logs", "-n", NAMESPACE, "--selector=app.kubernetes.io/component=webhook", "--tail=-1")


def _deployment() -> Object:
    """The cluster reaches no package index, so the pod mounts the packages of `make nvidia`."""
    spec = _pod("notebook", {"manager.nvidia.com/memory": "8Gi"})["spec"]
    spec["volumes"] = [{"name": "packages", "hostPath": {"path": str(parts.site_packages())}}]
    spec["containers"][0] |= {
        "env": [{"name": "PYTHONPATH", "value": "/packages"}],
        "volumeMounts": [{"name": "packages", "mountPath": "/packages", "readOnly": True}],
    }
    labels = {"app": "notebook"}
    spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "notebook"}, "spec": spec}


def _pod(name: str, limits: Object) -> Object:
    container = {"name": "main", "image": PYTHON, "command": ["sleep", "100000"], "resources": {"limits": limits}}
    spec = {"terminationGracePeriodSeconds": 1, "containers": [container]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


def _mps_example() -> tuple[Object, Object]:
    """That of the manual, with containers that keep running."""
    page = (ROOT / "docs/use/sharing.md").read_text()
    template, pod = yaml.safe_load_all(re.findall(r"```yaml\n(.*?)```", page, re.DOTALL)[0])
    for container in pod["spec"]["containers"]:
        container["command"][-1] += " && exec sleep 100000"
    return template, pod


def _apply(cluster: Cluster, *objects: Object) -> str:
    """The warnings and errors of `kubectl apply`."""
    command = [cluster.kubectl, f"--kubeconfig={cluster.admin_kubeconfig}", "apply", "--filename=-"]
    return subprocess.run(command, input=yaml.safe_dump_all(objects), capture_output=True, text=True, check=False).stderr


def _python(cluster: Cluster, pod: str, program: str, *arguments: str) -> str:
    return kubectl(cluster, "exec", pod, "--", "python", "-c", program, *arguments)
