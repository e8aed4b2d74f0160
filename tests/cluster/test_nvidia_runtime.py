"""With NVIDIA's real runtime, only a request gives a container a GPU, except to an agent of the node."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import is_ready
from vgpu_simulator.cluster.vgpu.rollout import LABEL, import_images, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit import manual, policies
from vgpu_testkit.cluster.one_node import installed
from vgpu_testkit.cluster.one_node.node import OneNode, running_node
from vgpu_testkit.cluster.shell import CommandFailed
from vgpu_testkit.cluster.vgpu.releases import SIMULATED_NODE, Release
from vgpu_testkit.cluster.vgpu.webhook import converts_short_form
from vgpu_testkit.helm import CHART
from vgpu_testkit.messages import Mentions
from vgpu_testkit.used_machine.scene import IMAGE, NODE, RTX_2070, UsedMachine

SHARE = {"resources": {"limits": {"manager.nvidia.com/memory": "1Gi"}}}


@pytest.fixture(scope="module")
def node(containerd_program: Path, native: Path) -> Iterator[OneNode]:
    with running_node(containerd_program, native, UsedMachine()) as running:
        cluster = running.cluster
        running.install_toolkit()
        running.paste(manual.step_with(installed.PAGE, "RuntimeClass"))
        import_images(cluster.machine)
        for name in running.images():  # this node's kubelet deletes unused images
            running.ctr("images", "label", name, "io.cri-containerd.pinned=pinned")
        installed.apply(running, [_pod("older", _container(), nodeName=NODE)])
        running.wait_ready("older")
        kubectl(cluster, "label", "node", NODE, LABEL)
        values = (SIMULATED_NODE, "--set=platform=generic,sharesOnly=true,webhook.replicas=1")
        Release(cluster, 3).helm("install", CHART, "--create-namespace", "--wait", "--timeout=10m", *values)
        wait_until(lambda: converts_short_form(cluster), "the API server calls the webhook", timeout_s=120)
        yield running


@pytest.mark.timeout(900)
def test_only_a_share_and_an_agent_see_the_gpu(node: OneNode) -> None:
    cluster = node.cluster
    pinned = _pod("pinned", _container(devices="0"), nodeName=NODE)

    warnings = policies.run_kubectl(cluster, _pod("forgotten", _container()), "create").stderr
    installed.apply(node, [_exporter(), _llm(), pinned])

    node.wait_ready("exporter", "llm", "pinned")
    assert _with_gpus(node, "exporter", "llm", "llm/sidecar", "pinned") == ["exporter", "llm"]
    assert warnings == Mentions("add `manager.nvidia.com/memory: 4Gi`")
    kubectl(cluster, "wait", "pod/forgotten", "--for=condition=PodScheduled=false", "--timeout=2m")
    told = "/api/v1/namespaces/default/events?fieldSelector=reason=VgpuGpuNotRequested,involvedObject.name=pinned"
    cluster.api.wait_for(told, lambda events: events["items"])


@pytest.mark.timeout(900)
def test_exporter_sees_the_gpu_once_it_follows_the_advice(node: OneNode) -> None:
    """The DaemonSet has the shape of nvidia_gpu_exporter's chart."""
    main = _container(securityContext={"runAsUser": 65534, "capabilities": {"drop": ["ALL"]}})
    main["env"].append({"name": "NVIDIA_DRIVER_CAPABILITIES", "value": "utility"})

    warning = policies.run_kubectl(node.cluster, _daemon_set("blind", main), "create").stderr
    node.wait_ready("blind")
    why = _wait_for_output(node, f"kubectl vgpu why {_name(node, 'blind')}", "VgpuGpuNotRequested")
    (path,) = {re.search(r"mount the hostPath (\S+) into it", advice)[1] for advice in (warning, why)}
    mount, volume = {"name": "v", "mountPath": path, "readOnly": True}, {"name": "v", "hostPath": {"path": path}}
    installed.apply(node, [_daemon_set("advised", main | {"volumeMounts": [mount]}, volumes=[volume])])

    node.wait_ready("advised")
    assert _with_gpus(node, _name(node, "blind"), _name(node, "advised")) == [_name(node, "advised")]
    assert "4Gi" not in warning + why


@pytest.mark.timeout(900)
def test_container_that_starts_before_our_pod_loses_its_gpus_or_is_reported(node: OneNode) -> None:
    """The pod `older` has run since before the installation."""
    cluster, user = node.cluster, {"securityContext": {"runAsUser": 1000}}
    kubectl(cluster, "label", "node", NODE, f"{LABEL.partition('=')[0]}-")
    node.shell("kubectl wait --for=delete pod -n vgpu-manager -l app.kubernetes.io/component=node --timeout=3m")
    installed.apply(node, [_pod("early", _container(), nodeName=NODE), _pod("user", _container(**user), nodeName=NODE)])
    node.wait_ready("early", "user")
    assert _with_gpus(node, "early", "user", "older") == ["early", "user", "older"]

    cluster.containerd.restart()
    kubectl(cluster, "label", "node", NODE, LABEL)

    def have_restarted() -> bool:
        return all(_restarts(node, name) and is_ready(node.pods()[name]) for name in ("early", "user"))

    wait_until(have_restarted, "both containers have restarted", timeout_s=240)
    assert _with_gpus(node, "early", "user", "older") == ["older"]
    assert [_restarts(node, name) for name in ("early", "user", "older")] == [1, 1, 0]
    assert "gets none" not in _wait_for_output(node, "kubectl vgpu why older", "without a request and without limits")
    assert "default/early" not in _wait_for_output(node, "kubectl vgpu doctor", "default/older/main")


def _wait_for_output(node: OneNode, command: str, text: str) -> str:
    def read() -> str:
        return " ".join(node.shell(f"{command} || true").split())

    wait_until(lambda: text in read(), f"`{command}` prints {text}", timeout_s=120)
    return read()


def _name(node: OneNode, app: str) -> str:
    return node.pods()[app]["metadata"]["name"]


def _restarts(node: OneNode, name: str) -> int:
    return node.pods()[name]["status"]["containerStatuses"][0]["restartCount"]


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


def _container(name: str = "main", *, devices: str = "all", **fields: object) -> Object:
    """It has the variable that a CUDA image sets."""
    env = [{"name": "NVIDIA_VISIBLE_DEVICES", "value": devices}]
    return {"name": name, "image": IMAGE, "command": ["sleep", "infinity"], "env": env, **fields}


def _pod(name: str, *containers: Object, **spec: object) -> Object:
    spec |= {"runtimeClassName": "nvidia", "terminationGracePeriodSeconds": 1, "containers": containers}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


def _daemon_set(name: str, container: Object, **spec: object) -> Object:
    template = {"metadata": {"labels": {"app": name}}, "spec": _pod(name, container, **spec)["spec"]}
    spec = {"selector": {"matchLabels": {"app": name}}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": name}, "spec": spec}


def _llm() -> Object:
    return _pod("llm", _container(**SHARE), _container("sidecar"))


def _exporter() -> Object:
    volume = {"name": "sockets", "hostPath": {"path": "/var/lib/kubelet/pod-resources"}}
    return _pod("exporter", _container(volumeMounts=[{"name": "sockets", "mountPath": "/sockets"}]), volumes=[volume])
