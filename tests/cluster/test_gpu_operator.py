"""The product, installed by its manifests, on a node laid out by NVIDIA's GPU Operator and under NVIDIA's container runtime."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_simulator.cluster import cgroups
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster, is_ready
from vgpu_simulator.cluster.vgpu import rollout
from vgpu_simulator.cluster.vgpu.rollout import NAMESPACE, kubectl
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import container_ids, run_pod
from vgpu_testkit.cluster.vgpu import deployment
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.device_plugin import GPU, DeviceCluster, gpu_pod
from vgpu_testkit.cluster.vgpu.pod_daemons import pod_stack
from vgpu_testkit.cluster.vgpu.pods import SCRIPT, Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.containerd import vgpu_node
from vgpu_testkit.containerd.vgpu_node import Slice
from vgpu_testkit.nvidia.gpu_operator import CLIENT_LABEL, GpuOperator, gpu_operator

ONLY_ON_REQUEST = dict.fromkeys(("runtime", "compute-short", "compute-gaps", "compute-shared"), "skip")
CLIENTS = ["vgpu-device-plugin", "vgpu-manager", "vgpu-monitor", "vgpu-mps"]
EIGHT_GIB = [Slice(memory_bytes=8 * GIB, cores_percent=30)]

_BUDGETS = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
_MPS = {
    "version": "v1",
    "flags": {"plugin": {"deviceListStrategy": "cdi-cri"}},
    "sharing": {"mps": {"resources": [{"name": GPU, "replicas": 4}]}},
}


def _overlay(folder: Path, *components: str) -> Path:
    """All our pods. device-plugin shares GPU 7 by MPS, and dra-plugin has the others."""
    path = deployment.overlay(folder, components=("device-plugin", "mps", "gpu-operator", *components)) / "kustomization.yaml"
    env = [{"name": "VGPU_DEVICE_PLUGIN_GPUS", "value": "7"}, {"name": "VGPU_GPU_POLL", "value": "1"}]
    patches = [_patch("v1", "ConfigMap", "vgpu-device-plugin", data={"config.yaml": json.dumps(_MPS)})]
    for name, container in (("vgpu-manager", "dra-plugin"), ("vgpu-device-plugin", "device-plugin")):
        template = {"spec": {"containers": [{"name": container, "env": env}]}}
        patches.append(_patch("apps/v1", "DaemonSet", name, spec={"template": template}))
    path.write_text(json.dumps(json.loads(path.read_text()) | {"patches": patches}))
    return folder


def _patch(version: str, kind: str, name: str, **fields: Object) -> Object:
    return {
        "patch": json.dumps({"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": NAMESPACE}, **fields})
    }


@pytest.fixture(scope="module")
def operator(running_cluster: Cluster, native: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[GpuOperator]:
    cluster = running_cluster
    rollout.import_images(cluster.machine)
    with gpu_operator(cluster, native) as found:
        vgpu_node.import_demo_image(cluster.containerd, native, found.node.root / "image.tar")
        kubectl(cluster, "label", "--overwrite", "node", cluster.node_name, rollout.LABEL)
        overlay = _overlay(tmp_path_factory.mktemp("operator") / "overlay")
        try:
            rollout.install(cluster, overlay)
            yield found
        finally:
            deployment.uninstall(cluster, overlay)
            kubectl(cluster, "label", "node", cluster.node_name, rollout.LABEL.replace("=true", "-"))
            cluster.api.delete("/api/v1/namespaces/default/events?fieldSelector=reportingComponent%3Dvgpu-dra-plugin")
            # dra-plugin of the next module would avoid GPUs that a device plugin seems to advertise.
            node = f"/api/v1/nodes/{cluster.node_name}"
            wait_until(lambda: cluster.api.get(node)["status"]["capacity"].get(GPU, "0") == "0", "the Node has no GPUs")


@pytest.fixture
def namespace(operator: GpuOperator, cluster: Cluster) -> Iterator[Namespace]:
    found = Namespace(vgpu=VgpuCluster(cluster=cluster, stack=pod_stack(cluster, operator.node)))
    _wait_ready(cluster)
    yield found
    cluster.api.delete(f"{_BUDGETS}/keep")
    found.clear()


def _clients(cluster: Cluster) -> list[Object]:
    pods = cluster.api.get(f"/api/v1/namespaces/{NAMESPACE}/pods")["items"]
    return [pod for pod in pods if CLIENT_LABEL in pod["spec"].get("nodeSelector", {})]


def _containers(cluster: Cluster) -> set[str]:
    return {status["containerID"] for pod in _clients(cluster) for status in pod["status"]["containerStatuses"]}


def _wait_ready(cluster: Cluster) -> None:
    wait_until(lambda: [is_ready(pod) for pod in _clients(cluster)] == [True] * 4, "our four pods are Ready", timeout_s=120)


def _share(namespace: Namespace, *, grace_s: int = 1, **labels: str) -> Object:
    """With a grace period of 0, the API server would not wait for kubelet."""
    document = pod(namespace.template(claim_spec(request("gpu", memory="8Gi", cores="30"))), grace_s=grace_s)
    document["metadata"]["labels"] = labels
    return document


def _run_share(namespace: Namespace) -> str:
    return namespace.run(_share(namespace))


def _wait_replicas(operator: GpuOperator, count: int) -> None:
    """The Node lags behind kubelet. Without a wait for 0, a stale count would schedule a pod that kubelet rejects."""
    DeviceCluster(cluster=operator.cluster, node=operator.node).wait_allocatable(count)


def _mps_client_log(operator: GpuOperator) -> str:
    _wait_replicas(operator, 4)
    return run_pod(operator.cluster, gpu_pod('ls /dev/nvidia[0-9]* "$CUDA_MPS_PIPE_DIRECTORY/control"', limits={GPU: 1}))


def _were_signalled(cluster: Cluster, containers: set[str], *, since_bytes: int) -> bool:
    lines = [line for line in cluster.containerd.log_since(since_bytes).splitlines() if "with signal terminated" in line]
    return all(any(container_id.removeprefix("containerd://") in line for line in lines) for container_id in containers)


def _running(cluster: Cluster, containers: set[str]) -> int:
    """Counted in the kernel: kubelet does not update the status of a pod while it stops it."""
    cgroup = cluster.machine.settings.cgroup
    return sum(
        bool(cgroups.container_processes(cgroup, container_id.removeprefix("containerd://"))) for container_id in containers
    )


def _not_passed(cluster: Cluster) -> dict[str, str]:
    checks = json.loads(kubectl_vgpu(cluster, "selftest", cluster.node_name, "-o", "json"))["checks"]
    return {check["name"]: check["result"] for check in checks if check["result"] != "pass"}


def test_a_pod_gets_8_gib_and_selftest_passes(operator: GpuOperator, namespace: Namespace, cluster: Cluster) -> None:
    assert "nvidia" not in operator.run("ls", "/dev", "/usr/lib64")
    for daemon in CLIENTS:  # only NVIDIA's runtime can have added it
        assert "195, 255" in kubectl(cluster, "exec", "-n", NAMESPACE, f"daemonset/{daemon}", "--", "ls", "-l", "/dev/nvidiactl")

    name = _run_share(namespace)

    assert list(namespace.slices(name).values()) == EIGHT_GIB
    assert "libcuda.so.1" in namespace.inside(name, "grep", "-ao", "libcuda.so.1", "/etc/ld.so.cache")
    assert "/dev/nvidia7" in _mps_client_log(operator)
    assert _not_passed(cluster) == ONLY_ON_REQUEST


def test_no_container_restarts_with_the_driver_container(operator: GpuOperator, namespace: Namespace, cluster: Cluster) -> None:
    before, containers = _run_share(namespace), _containers(cluster)

    operator.stop_driver()
    wait_until(lambda: all(device.get("taints") for device in namespace.vgpu.devices()), "dra-plugin misses the driver")
    _wait_replicas(operator, 0)
    operator.start_driver("first")
    operator.install_toolkit()

    assert list(namespace.slices(_run_share(namespace)).values()) == EIGHT_GIB
    assert list(namespace.slices_now(before).values()) == EIGHT_GIB
    assert "/dev/nvidia7" in _mps_client_log(operator)
    assert _containers(cluster) == containers


def test_tenants_leave_first_for_an_upgrade_and_the_new_driver_serves_without_the_runtime_class(
    operator: GpuOperator, namespace: Namespace, cluster: Cluster, native: Path, tmp_path: Path
) -> None:
    """One test, because each half needs all our pods recreated."""
    slow = namespace.create(_share(namespace, grace_s=200))  # its process 1 ignores SIGTERM
    protected = namespace.create(_share(namespace, budget="keep"))
    namespace.wait_running(slow, protected)
    claims = [namespace.partition(name).parent for name in (slow, protected)]
    budget = {"minAvailable": 1, "selector": {"matchLabels": {"budget": "keep"}}}
    cluster.api.create(_BUDGETS, {"metadata": {"name": "keep"}, "spec": budget})
    assert operator.clients() == CLIENTS

    with operator.clients_paused("second"):
        blocked = f"pod default/{protected} cannot be evicted yet"
        wait_until(lambda: any(blocked in line for line in cluster.api.events("default")), "the disruption budget is reported")
        namespace.wait_event(slow, "evicted because the GPU Operator")
        wait_until(lambda: operator.clients() == ["vgpu-manager"], "only dra-plugin's pod waits for the tenants")
        ours, log_bytes = _containers(cluster), cluster.containerd.log_size()

        operator.remove_handler()
        wait_until(lambda: _were_signalled(cluster, ours, since_bytes=log_bytes), "kubelet retries, with another SIGTERM")
        namespace.inside(protected, "sh", "-c", SCRIPT + "true")  # a new process registers
        assert [claim.exists() for claim in claims] == [True, True]

        cgroups.kill_container(cluster.machine.settings.cgroup, *container_ids(namespace.pod(slow)))
        wait_until(lambda: list(namespace.pods()) == [protected], "the slow tenant is gone")
        assert ([claim.exists() for claim in claims], _running(cluster, ours)) == ([False, True], 4)
        # A plugin that connects after kubelet's retry would block the tenants' termination until our containers have exited.
        assert not re.findall("plugin .* registered as .*", cluster.containerd.log_since(log_bytes))

        cluster.api.delete(f"{_BUDGETS}/keep")
        wait_until(lambda: not operator.clients(), "k8s-driver-manager may unload the driver")
        assert (namespace.pods(), [claim.exists() for claim in claims]) == ({}, [False, False])
        operator.stop_driver()
        kubectl(cluster, "apply", "-k", str(_overlay(tmp_path / "overlay", "without-nvidia-runtime")))
        kubectl(cluster, "delete", "runtimeclass/nvidia")
    wait_until(
        lambda: [pod["status"]["phase"] for pod in _clients(cluster)] == ["Running"] * 4, "our pods start without a driver"
    )
    _wait_replicas(operator, 0)
    operator.node.unload_driver()
    operator.node.load_driver("580.65.06", native=native)
    operator.start_driver("second")
    operator.install_toolkit()
    operator.restore_handler()
    _wait_ready(cluster)

    after = _run_share(namespace)
    assert list(namespace.slices(after).values()) == EIGHT_GIB
    assert "libcuda.so.580.65.06" in namespace.inside(after, "cat", "/proc/self/mountinfo")
    assert "/dev/nvidia7" in _mps_client_log(operator)
    assert _not_passed(cluster) == ONLY_ON_REQUEST
