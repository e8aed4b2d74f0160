"""The changelog's steps take a cluster of 0.10.0 to this release's defaults, with NVIDIA's real runtime, and stop no pod.

The cluster has all three cases: pods with unrequested GPUs, a share beyond a quota, and a collector without the key.
"""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from vgpu_simulator.cluster.api import Api, Object
from vgpu_simulator.cluster.vgpu.rollout import LABEL, import_images, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit import manual, policies
from vgpu_testkit.cluster.crds import custom_resources
from vgpu_testkit.cluster.library_image import import_library_image
from vgpu_testkit.cluster.one_node import installed
from vgpu_testkit.cluster.one_node.node import OneNode, running_node
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.shell import CommandFailed
from vgpu_testkit.cluster.users import denial
from vgpu_testkit.cluster.vgpu.releases import NAMESPACE, SIMULATED_NODE, Release
from vgpu_testkit.cluster.vgpu.webhook import converts_short_form
from vgpu_testkit.compatibility import release as last_release
from vgpu_testkit.helm import CHART, HelmFailed
from vgpu_testkit.messages import Mentions
from vgpu_testkit.used_machine.scene import IMAGE, NODE, RTX_2070, UsedMachine

SHARE = {"resources": {"limits": {"manager.nvidia.com/memory": "1Gi"}}}
TEAM_PODS = "/api/v1/namespaces/team/pods"
KEY = {"sourceLabels": ["__meta_kubernetes_pod_uid"], "targetLabel": "__param_key"}


@pytest.fixture
def node(containerd_program: Path, native: Path, short_dir: Path) -> Iterator[OneNode]:
    """The node has NVIDIA's runtime and the last release."""
    chart = last_release.write_chart(short_dir / "release")
    with running_node(containerd_program, native, UsedMachine()) as running:
        cluster = running.cluster
        running.install_toolkit()
        running.paste(manual.step_with(installed.PAGE, "RuntimeClass"))
        import_images(cluster.machine)
        import_library_image(cluster.machine)
        last_release.tag_images(cluster.machine)
        for name in running.images():  # this node's kubelet deletes unused images
            running.ctr("images", "label", name, "io.cri-containerd.pinned=pinned")
        kubectl(cluster, "label", "node", NODE, LABEL)
        values = (SIMULATED_NODE, "--set=platform=generic,sharesOnly=true,webhook.replicas=1")
        Release(cluster, 3).helm("install", chart, "--create-namespace", "--wait", "--timeout=10m", *values)
        wait_until(lambda: converts_short_form(cluster), "the API server calls the webhook", timeout_s=120)
        with custom_resources(cluster, "monitoring.coreos.com", "PodMonitor"):
            yield running


@pytest.mark.timeout(1500)
def test_upgrade_names_what_it_affects_and_stops_no_pod(node: OneNode) -> None:
    cluster, release = node.cluster, Release(node.cluster, 3)
    upgrade = ("upgrade", CHART, "--wait", "--timeout=10m", "--reuse-values", "--set=librarySet.image=")
    _start_workloads(node)
    assert _with_gpus(node, "media", "forgotten", "exporter", "llm/sidecar") == ["media", "forgotten", "exporter", "llm/sidecar"]

    with pytest.raises(HelmFailed) as rejection:
        release.helm(*upgrade)
    affected = _list_affected(node)

    assert affected == [
        Mentions("on: default/forgotten, default/llm, default/media. Add `manager.nvidia.com/memory: SIZE`"),
        Mentions("ResourceQuota copied/gpus"),
        Mentions("ResourceQuota legacy/gpus"),
        Mentions("ResourceQuota replicas/gpus"),
        Mentions("ResourceQuota team/gpus", "kubectl label namespace team manager.nvidia.com/gpu-memory-budget=SIZE"),
        Mentions("403: PodMonitor default/own. Add the relabeling"),
    ]
    assert str(rejection.value) == Mentions(*affected)

    kubectl(cluster, "delete", "pod", "media")
    cluster.api.create(PODS, _pod("media", _container(**SHARE)))
    for text in affected[1:5]:
        node.shell(text.partition("budget: ")[2].replace("SIZE", "2Gi"))
    installed.apply(node, [_pod_monitor(relabelings=[KEY])])
    node.wait_ready("media")
    assert _list_affected(node) == [Mentions("on: default/forgotten, default/llm. Add")]
    before = _containers(node)

    with pytest.raises(HelmFailed) as rejection:
        release.helm(*upgrade)
    release.helm(*upgrade, "--set=" + re.findall(r"preflightOverride=\w+", str(rejection.value))[0])

    kubectl(cluster, "rollout", "status", "daemonsets,deployments", f"--namespace={NAMESPACE}", "--timeout=5m")
    assert _containers(node) == before
    assert _with_gpus(node, "media", "forgotten", "llm/sidecar") == ["media", "forgotten", "llm/sidecar"]
    release.helm(*upgrade, "--dry-run=server")  # only the upgrade from 0.10.0 names them
    _check_new_pods(node)
    _check_quota(node)


def _start_workloads(node: OneNode) -> None:
    """The namespace `counted` is a control: its quota counts its only pod, which had HAMi's names."""
    cluster = node.cluster
    for namespace in ("team", "counted", "legacy", "replicas", "copied"):
        resource = "gpu.shared" if namespace == "replicas" else "gpu"
        kubectl(cluster, "create", "namespace", namespace)
        kubectl(cluster, "create", "quota", "gpus", f"--namespace={namespace}", f"--hard=requests.nvidia.com/{resource}=0")
        cluster.api.wait_for(f"/api/v1/namespaces/{namespace}/resourcequotas/gpus", lambda quota: "used" in quota["status"])
        cluster.api.wait_for(f"/api/v1/namespaces/{namespace}/serviceaccounts/default", lambda _: True)
    for namespace, stack in (("counted", "hami"), ("legacy", "vgpu-manager"), ("replicas", "hami"), ("copied", "")):
        _create_pod_with_generated_claim(cluster.api, namespace, {"manager.nvidia.com/old-names": stack} if stack else {})
    cluster.api.create(TEAM_PODS, _pod("notebook", _container(**SHARE)))
    installed.apply(node, [_pod("media", _container()), _pod("forgotten", _container()), _exporter(), _llm(), _pod_monitor()])
    node.wait_ready("media", "forgotten", "exporter", "llm")
    kubectl(cluster, "wait", "pod/notebook", "--namespace=team", "--for=condition=Ready", "--timeout=3m")


def _create_pod_with_generated_claim(api: Api, namespace: str, labels: Object) -> None:
    """The claim looks like that of a converted pod. Without the label, the pod has a user's copy of such a template."""
    pod = _pod("waiting", _container(devices="void"), nodeSelector={"node": "none"})
    pod["metadata"]["labels"] = labels
    uid = api.create(f"/api/v1/namespaces/{namespace}/pods", pod)["metadata"]["uid"]
    owner = {"apiVersion": "v1", "kind": "Pod", "name": "waiting", "uid": uid, "controller": True}
    claim = {
        "metadata": {"name": "waiting", "labels": {"velero.io/exclude-from-backup": "true"}, "ownerReferences": [owner]},
        "spec": {"devices": {"requests": [{"name": "vgpu", "exactly": {"deviceClassName": "vgpu-manager"}}]}},
    }
    api.create(f"/apis/resource.k8s.io/v1/namespaces/{namespace}/resourceclaims", claim)


def _check_new_pods(node: OneNode) -> None:
    cluster = node.cluster
    kubectl(cluster, "delete", "pods", "forgotten", "exporter", "llm")
    pinned = _pod("pinned", _container(devices="0"), nodeName=NODE)

    warnings = policies.run_kubectl(cluster, _pod("forgotten", _container()), "create").stderr
    installed.apply(node, [_exporter(), _llm(), pinned])

    node.wait_ready("exporter", "llm", "pinned")
    assert _with_gpus(node, "exporter", "llm", "llm/sidecar", "pinned") == ["exporter", "llm"]
    assert warnings == Mentions("add `manager.nvidia.com/memory: 4Gi`")
    kubectl(cluster, "wait", "pod/forgotten", "--for=condition=PodScheduled=false", "--timeout=2m")
    told = "/api/v1/namespaces/default/events?fieldSelector=reason=VgpuGpuNotRequested,involvedObject.name=pinned"
    cluster.api.wait_for(told, lambda events: events["items"])


def _check_quota(node: OneNode) -> None:
    api, share = node.cluster.api, _pod("second", _container(**SHARE))

    assert denial(api, "POST", TEAM_PODS, share) == ""
    assert denial(api, "POST", "/api/v1/namespaces/counted/pods", share) == Mentions("kubectl label namespace counted")


def _list_affected(node: OneNode) -> list[str]:
    """Runs the command that the changelog gives to users of Argo CD and kustomize."""
    (command,) = re.findall(r"(?s)helm template vgpu CHART.*?listAffected=true", (CHART.parents[2] / "CHANGELOG.md").read_text())
    return yaml.safe_load(node.shell(command.replace("CHART", str(CHART)).replace("vgpu-manager", NAMESPACE)))["affected"]


def _with_gpus(node: OneNode, *names: str) -> list[str]:
    """Those of the containers, named POD or POD/CONTAINER, that see the GPU."""

    def sees_gpu(pod: str, container: str = "main") -> bool:
        try:
            return RTX_2070.uuid in node.shell(f"kubectl exec {pod} -c {container} -- nvidia-smi -L")
        except CommandFailed as error:
            if "executable file not found" not in str(error):
                raise
            return False

    return [name for name in names if sees_gpu(*name.split("/"))]


def _containers(node: OneNode) -> list[Object]:
    pods = (*node.cluster.api.get(PODS)["items"], *node.cluster.api.get(TEAM_PODS)["items"])
    return [(status["containerID"], status["state"]) for pod in pods for status in pod["status"]["containerStatuses"]]


def _container(name: str = "main", *, devices: str = "all", **fields: object) -> Object:
    """It has the variable that a CUDA image sets."""
    env = [{"name": "NVIDIA_VISIBLE_DEVICES", "value": devices}]
    return {"name": name, "image": IMAGE, "command": ["sleep", "infinity"], "env": env, **fields}


def _pod(name: str, *containers: Object, **spec: object) -> Object:
    spec |= {"runtimeClassName": "nvidia", "terminationGracePeriodSeconds": 1, "containers": containers}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


def _llm() -> Object:
    return _pod("llm", _container(**SHARE), _container("sidecar"))


def _exporter() -> Object:
    volume = {"name": "sockets", "hostPath": {"path": "/var/lib/kubelet/pod-resources"}}
    return _pod("exporter", _container(volumeMounts=[{"name": "sockets", "mountPath": "/sockets"}]), volumes=[volume])


def _pod_monitor(**endpoint: object) -> Object:
    spec = {"namespaceSelector": {"matchNames": [NAMESPACE]}, "podMetricsEndpoints": [{"port": "http-monitor", **endpoint}]}
    return {"apiVersion": "monitoring.coreos.com/v1", "kind": "PodMonitor", "metadata": {"name": "own"}, "spec": spec}
