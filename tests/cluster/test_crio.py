"""A real kubelet on a real CRI-O, with the product installed by its Helm chart."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.containerd import image
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS, container_ids
from vgpu_testkit.cluster.vgpu import releases
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.device_plugin import GPU, gpu_pod
from vgpu_testkit.cluster.vgpu.pods import SCRIPT, SLEEP, Box, Namespace, claim_spec, only, pod, request, slices_in
from vgpu_testkit.cluster.vgpu.releases import NAMESPACE, Release
from vgpu_testkit.containerd.vgpu_node import Slice, by_all_pids
from vgpu_testkit.helm import CHART
from vgpu_testkit.kubectl.live import wait_for_doctor, wait_for_why

_VALUES = (releases.SIMULATED_NODE, "--set=components.gpu-hotplug=true,components.device-plugin=true,devicePlugin.gpus=7")
_SHARE = Slice(memory_bytes=4 * GIB, cores_percent=20)
_RESTRICTED = {
    "runAsUser": 1000,
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "seccompProfile": {"type": "RuntimeDefault"},
}
# No driver is behind the simulated device nodes, so even a permitted open fails, with another error.
_PERMITTED = 'for gpu in /dev/nvidia[0-9]; do case "$(cat $gpu 2>&1)" in *[Pp]ermi*) ;; *) echo $gpu;; esac; done'


@pytest.fixture(scope="module")
def cluster(crio_cluster: Cluster) -> Cluster:
    return crio_cluster


@pytest.fixture(scope="module")
def installed(cluster: Cluster, native: Path) -> Iterator[Namespace]:
    with releases.uninstalled_node(cluster, native) as namespace:
        Release(cluster).helm("install", CHART, "--create-namespace", "--wait", *_VALUES)
        wait_for_doctor(cluster, is_good=True)
        yield namespace


@pytest.fixture
def namespace(installed: Namespace) -> Iterator[Namespace]:
    yield installed
    installed.clear()


@pytest.mark.usefixtures("namespace")
def test_selftest_passes(cluster: Cluster) -> None:
    report = json.loads(kubectl_vgpu(cluster, "selftest", "--timeout=3m", "-o", "json"))

    assert cluster.wait_node_ready()["status"]["nodeInfo"]["containerRuntimeVersion"].startswith("cri-o://1.36.")
    assert (report["kind"], report["passed"]) == ("share", True)
    passed = {check["name"] for check in report["checks"] if check["result"] == "pass"}
    assert passed >= {"pod", "cuda", "above-limit", "monitor", "attach-limit", "cleanup"}


def test_pod_gets_a_whole_gpu(namespace: Namespace) -> None:
    whole = only({"name": "gpu", "exactly": {"deviceClassName": "gpu-manager"}}, "minor == 2")

    name = namespace.run(pod(namespace.template(claim_spec(whole)), Box(script=SLEEP)))

    assert _gpus_in(namespace, name) == ["GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000002"]


def test_pod_gets_a_gpu_from_the_device_plugin(namespace: Namespace) -> None:
    name = namespace.run(gpu_pod(SLEEP, limits={GPU: 1}))

    assert _gpus_in(namespace, name) == ["GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000007"]


def test_share_is_resized_while_its_pod_runs(cluster: Cluster, namespace: Namespace) -> None:
    name = namespace.run(_with_share(namespace))

    kubectl_vgpu(cluster, "resize", name, "--memory", "8Gi")

    assert list(namespace.slices_now(name).values()) == [Slice(memory_bytes=8 * GIB, cores_percent=21)]  # the extension adds 1 %


def test_gpu_is_attached_to_a_running_pod_and_detached(cluster: Cluster, namespace: Namespace) -> None:
    hotplug = {"name": "hotplug", "exactly": {"deviceClassName": "vgpu-hotplug"}}
    document = pod(namespace.template(claim_spec(hotplug)), Box(script=SLEEP))
    document["spec"]["containers"][0]["securityContext"] = _RESTRICTED
    name = namespace.run(document)
    assert namespace.inside(name, "sh", "-c", _PERMITTED).split() == []

    (change,) = json.loads(kubectl_vgpu(cluster, "attach", name, "--memory", "4Gi", "--cores", "20", "-o", "json"))["changes"]

    assert namespace.inside(name, "sh", "-c", _PERMITTED).split() == [f"/dev/nvidia{change['gpu']}"]
    assert list(namespace.slices_now(name).values()) == [_SHARE]

    kubectl_vgpu(cluster, "detach", name)

    assert namespace.inside(name, "sh", "-c", _PERMITTED).split() == []


def test_rejected_container_never_runs_and_an_event_has_the_reason(
    cluster: Cluster, namespace: Namespace, tmp_path: Path
) -> None:
    """The image's link moves our mounts. Admission cannot see that, and CRI-O ignores nri-plugin's error."""
    linked, marker = "localhost/vgpu/elsewhere:1", tmp_path / "marker"
    image.write_image(
        tmp_path / "image.tar", name=linked, files={"/elsewhere/file": b""}, links={"/etc/vgpu-manager": "/elsewhere"}
    )
    cluster.containerd.import_image(tmp_path / "image.tar")
    marker.mkdir()
    document = _with_share(namespace, script=f"touch /marker/ran; {SLEEP}")
    document["spec"]["volumes"] = [{"name": "marker", "hostPath": {"path": str(marker)}}]
    document["spec"]["containers"][0] |= {"image": linked, "volumeMounts": [{"name": "marker", "mountPath": "/marker"}]}

    name = namespace.create(document)

    cluster.api.wait_for(f"{PODS}/{name}", lambda found: found["status"].get("phase") == "Failed", timeout_s=90)
    assert list(marker.iterdir()) == []
    namespace.wait_event(name, "/etc/vgpu-manager is not")
    wait_for_why(cluster, name, "VgpuStartRefused", "/etc/vgpu-manager is not")
    assert "/.vgpu-start-approval-" in cluster.api.log("default", name)


def test_shares_keep_running_and_starting_during_a_rolling_update(cluster: Cluster, namespace: Namespace) -> None:
    running = namespace.run(_with_share(namespace))
    containers, (old,) = container_ids(namespace.pod(running)), _node_pods(cluster)

    kubectl(cluster, "rollout", "restart", "daemonset/vgpu-manager", "-n", NAMESPACE)
    started = []
    while old in _node_pods(cluster):
        started.append(namespace.run(_with_share(namespace)))
        assert list(namespace.slices(started[-1]).values()) == [_SHARE]
        namespace.delete(started[-1], grace_s=0)

    assert started != []
    assert len(_node_pods(cluster)) == 1
    assert container_ids(namespace.pod(running)) == containers
    seen = json.loads(namespace.inside(running, "sh", "-c", f"{SCRIPT}true").splitlines()[-1])
    assert list(slices_in(seen).values()) == [_SHARE]
    processes = by_all_pids(namespace.processes(running))
    wait_until(lambda: namespace.recorded(running) == processes, "the PID list has the container's processes, and not conmon")


def _with_share(namespace: Namespace, **box: str) -> Object:
    return pod(namespace.template(claim_spec(request("gpu", memory="4Gi", cores="20"))), Box(**box))


def _gpus_in(namespace: Namespace, name: str) -> list[str]:
    return [line.partition("UUID: ")[2].rstrip(")") for line in namespace.inside(name, "nvidia-smi", "-L").splitlines()]


def _node_pods(cluster: Cluster) -> list[str]:
    selector = "app.kubernetes.io/name=vgpu-manager,app.kubernetes.io/component=node"
    pods = cluster.api.get(f"/api/v1/namespaces/{NAMESPACE}/pods?labelSelector={selector}")["items"]
    return [pod["metadata"]["name"] for pod in pods]
