"""With NVIDIA's real runtime, only a request gives a container a GPU, except to an agent of the node."""

import json
import re
from collections.abc import Iterator
from itertools import permutations
from pathlib import Path

import pytest

from vgpu_kube import fields
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster, is_ready
from vgpu_simulator.cluster.vgpu.rollout import LABEL, import_images, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit import manual, policies
from vgpu_testkit.cluster.one_node import installed
from vgpu_testkit.cluster.one_node.node import OneNode, running_node
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.shell import CommandFailed
from vgpu_testkit.cluster.vgpu.nvidia_plugin import GPU, PluginProcess, wait_allocatable
from vgpu_testkit.cluster.vgpu.releases import SIMULATED_NODE, Release
from vgpu_testkit.cluster.vgpu.webhook import converts_short_form
from vgpu_testkit.helm import CHART
from vgpu_testkit.messages import Mentions
from vgpu_testkit.used_machine.scene import IMAGE, NODE, RTX_2070, UsedMachine

SHARE = {"resources": {"limits": {"manager.nvidia.com/memory": "1Gi"}}}
_API_SERVER, _PLUGIN = "kube-apiserver", "nvidia-device-plugin"
_PARTS = ("kubelet", "containerd", _API_SERVER, _PLUGIN)  # in the order in which k3s restarts them
_ENTITLED = ("job/main", "override/main", "init/first", "sidecar/first")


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
    once = _pod("once", _container(), nodeName=NODE, restartPolicy="Never")
    installed.apply(node, [_pod("early", _container(), nodeName=NODE), _pod("user", _container(**user), nodeName=NODE), once])
    node.wait_ready("early", "user", "once")
    assert _with_gpus(node, "early", "user", "older") == ["early", "user", "older"]

    cluster.containerd.restart()
    kubectl(cluster, "label", "node", NODE, LABEL)

    def have_restarted() -> bool:
        return all(_restarts(node, name) and is_ready(node.pods()[name]) for name in ("early", "user"))

    wait_until(have_restarted, "both containers have restarted", timeout_s=240)
    _wait_for_output(node, "kubectl vgpu why once", "its pod might not recover")
    assert _with_gpus(node, "early", "user", "older", "once") == ["older", "once"]
    assert [_restarts(node, name) for name in ("early", "user", "older")] == [1, 1, 0]
    assert "gets none" not in _wait_for_output(node, "kubectl vgpu why older", "without a request and without limits")
    assert "default/early" not in _wait_for_output(node, "kubectl vgpu doctor", "default/older/main")


@pytest.mark.timeout(2400)
def test_restarts_in_any_order_stop_and_report_no_container_with_a_request(node: OneNode) -> None:
    """It comes last, because the device plugin's resource stays in the Node, and taints our GPU."""
    cluster = node.cluster
    with PluginProcess(cluster, time_slices=len(_ENTITLED)) as plugin:
        plugin.start()
        wait_allocatable(cluster, NODE, str(len(_ENTITLED)))
        installed.apply(node, _entitled_pods())
        wait_until(lambda: len(_running_instances(node)) == len(_ENTITLED), "the containers run", timeout_s=120)
        instances = _running_instances(node)

        for name, parts in (("beside-the-plugin", _PARTS), ("after-the-plugin", _PARTS[:-1])):
            for order in permutations(parts):
                assert _restart_in_order(cluster, plugin, order) == {entitled: {"allowed"} for entitled in _ENTITLED}, order
            installed.apply(
                node, [_pod(name, _container(), initContainers=[_without_gpu()], nodeName=NODE, restartPolicy="Never")]
            )
            node.wait_ready(name)
            assert _with_gpus(node, name, *_ENTITLED) == list(_ENTITLED)

    assert _running_instances(node) == instances
    events = cluster.api.get("/api/v1/namespaces/default/events")["items"]
    reported = {event["involvedObject"]["name"] for event in events if event["reason"].startswith("VgpuGpu")}
    assert reported.isdisjoint(name.partition("/")[0] for name in _ENTITLED)


def _entitled_pods() -> list[Object]:
    """The init container never exits. `override` replaces the plugin's value of the variable."""
    request = {"resources": {"limits": {GPU: 1}}}
    first, idle = _container("first", env=[], **request), _container(devices="void")
    return [
        _pod("job", _container(env=[], **request), restartPolicy="Never"),
        _pod("override", _container(**request)),
        _pod("init", idle, initContainers=[first]),
        _pod("sidecar", idle, initContainers=[first | {"restartPolicy": "Always"}]),
    ]


def _without_gpu() -> Object:
    """An init container that names GPUs without a request, and fails if it has one."""
    return _container("first", command=["sh", "-c", "! command -v nvidia-smi"])


def _restart_in_order(cluster: Cluster, plugin: PluginProcess, order: tuple[str, ...]) -> dict[str, set[str]]:
    """The API server and the plugin are down until their turn. Returns dra-plugin's verdicts on the entitled containers."""
    uids = {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in cluster.api.get(PODS)["items"]}
    earlier = len(_read_checks(cluster))

    def verdicts(name: str) -> set[str]:
        pod, container = name.split("/")
        checks = (check for check in _read_checks(cluster)[earlier:] if check["pod_uid"] == uids[pod])
        return {check["status"] for check in checks if check["container"] == container and "status" in check}

    cluster.kill(_API_SERVER)
    plugin.stop()
    for part in order:
        if part == _PLUGIN:
            plugin.start()
        else:
            cluster.restart(part)
        if part == "containerd":
            wait_until(lambda: _read_checks(cluster)[earlier:], "dra-plugin checks the running containers", timeout_s=120)
    wait_until(lambda: all(map(verdicts, _ENTITLED)), "dra-plugin has a verdict on each container", timeout_s=120)
    return {name: verdicts(name) for name in _ENTITLED}


def _read_checks(cluster: Cluster) -> list[Object]:
    """Reads dra-plugin's log from its file, which needs neither kubelet nor the API server."""
    (log,) = cluster.root.glob("pod-logs/vgpu-manager_*/dra-plugin/*.log")
    *lines, _incomplete = log.read_text().split("\n")
    return [json.loads(line[line.index("{") :]) for line in lines if '"check_devices' in line]


def _running_instances(node: OneNode) -> dict[str, str]:
    """The IDs of those entitled containers that run."""
    statuses = {
        f"{name}/{status['name']}": status for name, pod in node.pods().items() for status in fields.container_statuses(pod)
    }
    return {
        name: status["containerID"] for name, status in statuses.items() if name in _ENTITLED and "running" in status["state"]
    }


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


def _container(name: str = "main", *, devices: str = "all", **more: object) -> Object:
    """It has the variable that a CUDA image sets."""
    env = [{"name": "NVIDIA_VISIBLE_DEVICES", "value": devices}]
    return {"name": name, "image": IMAGE, "command": ["sleep", "infinity"], "env": env, **more}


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
