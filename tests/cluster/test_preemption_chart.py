"""The manual's example of preemption, installed by the chart, with packing, spreading, node hints and a GPU budget."""

import json

import pytest

from vgpu_kube.scheduling import holds
from vgpu_simulator.cluster.vgpu import gpu_host
from vgpu_simulator.cluster.vgpu.rollout import LABEL, import_images, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.releases import NAMESPACE, Release
from vgpu_testkit.cluster.vgpu.webhook import converts_short_form
from vgpu_testkit.examples import Kind, examples
from vgpu_testkit.helm import CHART, HelmFailed, enabled
from vgpu_testkit.kubectl.live import wait_for_doctor
from vgpu_testkit.logs.watched import assert_clean_logs

VALUES = enabled("preemption", "simulated-gpus", "node-hints") | {
    "platform": "generic",
    "simulatedGpus": {"count": 1},
    "webhook": {"replicas": 1, "gpuPolicy": "spread"},
}
ALLOCATE = """
import ctypes
cuda, context, address = ctypes.CDLL("libcuda.so.1"), ctypes.c_void_p(), ctypes.c_uint64()
assert cuda.cuInit(0) == cuda.cuCtxCreate_v2(ctypes.byref(context), 0, 0) == 0
print(*(cuda.cuMemAlloc_v2(ctypes.byref(address), ctypes.c_size_t(gib << 30)) for gib in (41, 39)))
"""
NOTEBOOKS, INFERENCE = (found for place, found in examples(Kind.MANIFESTS).items() if "preemption.md" in place)


@pytest.fixture
def cluster(second_cluster, tmp_path):
    """A cluster of its own, because the simulated driver stays on its node."""
    second_cluster.start()
    (tmp_path / "values.json").write_text(json.dumps(VALUES))
    with gpu_host.standard_paths(second_cluster.machine):
        import_images(second_cluster.machine)
        kubectl(second_cluster, "label", "node", second_cluster.node_name, LABEL)
        Release(second_cluster).helm("install", CHART, "--create-namespace", "--wait", "--values", tmp_path / "values.json")
        wait_until(lambda: converts_short_form(second_cluster), "the API server calls the webhook", timeout_s=120)
        yield second_cluster


def _apply(cluster, *documents):
    for document in documents:
        (cluster.root / "manifest.json").write_text(json.dumps(document))
        kubectl(cluster, "apply", "-f", str(cluster.root / "manifest.json"))


def _hold(cluster):
    return holds.hold_taint(cluster.api.get(f"/api/v1/nodes/{cluster.node_name}"))


def _rules(cluster):
    version = "v1beta2" if cluster.api.get("/version")["minor"].startswith("36") else "v1"
    return cluster.api.get(f"/apis/resource.k8s.io/{version}/devicetaintrules")["items"]


def _notebooks(cluster):
    pods = cluster.api.get(f"{PODS}?labelSelector=app=notebook")["items"]
    return {pod["metadata"]["name"]: pod["status"]["phase"] for pod in pods}


def _named(pod, name, limits, **spec):
    (container,) = pod["spec"]["containers"]
    containers = [{**container, "resources": {"limits": limits}}]
    return {**pod, "metadata": {"name": name}, "spec": {**pod["spec"], "containers": containers, **spec}}


def _wait_preempting(cluster, name):
    selector = f"reason={holds.REASON_PREEMPTING},involvedObject.name={name}"
    cluster.api.wait_for(
        f"/api/v1/namespaces/default/events?fieldSelector={selector}", lambda found: found["items"], timeout_s=120
    )


@pytest.mark.timeout(900)
def test_inference_displaces_the_notebooks_that_it_must_and_removal_leaves_no_taint(cluster):
    kubectl(cluster, "label", "namespace", "default", "manager.nvidia.com/gpu-memory-budget=200Gi")
    # The share that fills the GPU starts alone, because the scheduler can count a share twice while it binds that pod.
    (notebooks,) = NOTEBOOKS
    for deployment in ({**notebooks, "spec": {**notebooks["spec"], "replicas": 2}}, notebooks):
        _apply(cluster, deployment)
        kubectl(cluster, "rollout", "status", "deployment/notebooks", "--timeout=180s")
    before = _notebooks(cluster)

    _apply(cluster, *INFERENCE)

    kubectl(cluster, "wait", "pod/inference", "--for=condition=Ready", "--timeout=180s")
    assert kubectl(cluster, "exec", "inference", "--", "python", "-c", ALLOCATE) == "2 0\n"  # 2 is CUDA_ERROR_OUT_OF_MEMORY
    after = _notebooks(cluster)
    assert sorted((name in before, phase) for name, phase in after.items()) == [*[(False, "Pending")] * 2, (True, "Running")]
    wait_until(lambda: not _hold(cluster), "the node is released")
    wait_for_doctor(cluster, "vgpu-manager is installed", is_good=True)

    kubectl(cluster, "delete", "deployment/notebooks", "pod/inference", "--grace-period=1")
    share, slow = {"manager.nvidia.com/memory": "30Gi"}, {"priorityClassName": None, "terminationGracePeriodSeconds": 600}
    for name in ("slow-1", "slow-2"):
        _apply(cluster, _named(INFERENCE[1], name, share, **slow))
        kubectl(cluster, "wait", f"pod/{name}", "--for=condition=Ready", "--timeout=180s")
    _apply(cluster, _named(INFERENCE[1], "second", share))
    _wait_preempting(cluster, "second")
    assert "held for it, until the pods that it preempts" in " ".join(kubectl_vgpu(cluster, "why", "second").split())

    # The driver and the controller are replaced during the hold.
    Release(cluster).helm("upgrade", CHART, "--reuse-values", "--set=draPlugin.resources.limits.memory=860Mi")
    kubectl(cluster, "rollout", "restart", "deployment/vgpu-controller", "--namespace", NAMESPACE)
    for workload in ("daemonset/vgpu-manager", "deployment/vgpu-controller"):
        kubectl(cluster, "rollout", "status", workload, "--namespace", NAMESPACE, "--timeout=180s")
    assert _rules(cluster) or _hold(cluster)
    assert_clean_logs(f"{NAMESPACE}/*/controller")

    Release(cluster).helm("upgrade", CHART, "--reuse-values", "--set=components.preemption=false")

    assert (_hold(cluster), _rules(cluster)) == (None, [])
    Release(cluster).helm("upgrade", CHART, "--reuse-values", "--set=components.preemption=true")
    cluster.api.delete(f"/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases/vgpu-controller")  # it lasts a minute
    cluster.api.delete(f"{PODS}/second")
    _apply(cluster, _named(INFERENCE[1], "plain", {"nvidia.com/gpu": 1}))
    _wait_preempting(cluster, "plain")
    assert _rules(cluster) or _hold(cluster)

    with pytest.raises(HelmFailed, match="Nothing was uninstalled"):
        Release(cluster).helm("uninstall")
    assert _rules(cluster) or _hold(cluster)
    # Only a hold whose controller is gone outlasts its pods.
    kubectl(cluster, "delete", "deployment/vgpu-controller", "--namespace", NAMESPACE, "--cascade=foreground")
    kubectl(cluster, "delete", "pods", "--all", "--grace-period=1")
    kubectl(cluster, "taint", "--overwrite", "node", cluster.node_name, f"{holds.KEY}=left:NoSchedule")

    Release(cluster).helm("uninstall")

    assert (_hold(cluster), _rules(cluster)) == (None, [])
    assert assert_clean_logs(f"{NAMESPACE}/*/release")[f"{NAMESPACE}/*/release"] >= 2  # each hook has released a hold
    kubectl(cluster, "taint", "node", cluster.node_name, f"{holds.KEY}=left:NoSchedule")
    wait_for_doctor(cluster, "a preemption has left its taint on these nodes", is_good=False)
