"""Beside NVIDIA's real runtime and device plugin, no order of restarts stops or reports a container that has requested its GPU.

Our services and the plugin run as processes, so that each part can start while kubelet or the API server is down.
"""

from collections.abc import Iterator
from contextlib import ExitStack
from itertools import permutations
from pathlib import Path

import pytest

from vgpu_daemon import sockets
from vgpu_kube import fields
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu import gpu_host
from vgpu_simulator.cluster.vgpu.rollout import PLAYGROUND, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.one_node.node import install_toolkit, started_cluster
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.vgpu.nvidia_plugin import GPU, PluginProcess, wait_allocatable
from vgpu_testkit.cluster.vgpu.services import VgpuCluster, installed
from vgpu_testkit.containerd.vgpu_node import IMAGE

_API_SERVER, _PLUGIN = "kube-apiserver", "nvidia-device-plugin"
_PARTS = ("kubelet", "containerd", _API_SERVER, _PLUGIN)  # in the order in which k3s restarts them
_ENTITLED = ("job/main", "override/main", "init/first", "sidecar/first")
_ALL = [{"name": "NVIDIA_VISIBLE_DEVICES", "value": "all"}]
_COUNT_DRIVER_MOUNTS = "grep -c libnvidia-ml /proc/self/mountinfo"


@pytest.fixture(scope="module")
def site(containerd_program: Path, native: Path) -> Iterator[tuple[VgpuCluster, PluginProcess]]:
    """The entitled containers run."""
    with ExitStack() as stack:
        cluster = stack.enter_context(started_cluster(containerd_program, {}))
        vgpu = stack.enter_context(installed(cluster, native, fixture="rtx2070x1"))
        stack.enter_context(gpu_host.furnished(cluster.machine, vgpu.stack.node))
        install_toolkit(cluster)
        kubectl(cluster, "apply", "-f", str(PLAYGROUND / "runtime-class.yaml"))
        plugin = stack.enter_context(PluginProcess(cluster, time_slices=len(_ENTITLED)))
        plugin.start()
        wait_allocatable(cluster, cluster.node_name, str(len(_ENTITLED)))
        _start_entitled_containers(cluster)
        stack.callback(lambda: cluster.pid(_API_SERVER) or cluster.restart(_API_SERVER))
        yield vgpu, plugin


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("parts", [_PARTS, _PARTS[:-1]], ids=["beside the plugin", "with the plugin gone"])
def test_restarts_in_any_order_take_gpus_only_from_containers_without_a_request(site, parts) -> None:
    vgpu, plugin = site
    cluster, instances = vgpu.cluster, _running_instances(vgpu.cluster)

    for order in permutations(parts):
        assert _restart_in_order(vgpu, plugin, order) == {name: {"allowed"} for name in _ENTITLED}, order

    _check_containers_without_a_request(vgpu, f"-{len(parts)}")
    assert [name for name in _ENTITLED if _has_gpu(cluster, name)] == list(_ENTITLED)
    assert instances.items() <= _running_instances(cluster).items()
    assert _reported_pods(cluster, "VgpuGpu").isdisjoint(name.partition("/")[0] for name in _ENTITLED)


def _start_entitled_containers(cluster: Cluster) -> None:
    """The init container never exits. `override` replaces the plugin's value of the variable."""
    request = {"resources": {"limits": {GPU: 1}}}
    _create(cluster, "job", _container(**request), restartPolicy="Never")
    _create(cluster, "override", _container(env=_ALL, **request))
    _create(cluster, "init", _container(), initContainers=[_container("first", **request)])
    _create(cluster, "sidecar", _container(), initContainers=[_container("first", restartPolicy="Always", **request)])
    _wait_running(cluster, *_ENTITLED, "sidecar/main")


def _restart_in_order(vgpu: VgpuCluster, plugin: PluginProcess, order: tuple[str, ...]) -> dict[str, set[str]]:
    """Returns dra-plugin's verdicts on the entitled containers. The API server and the plugin are down until their turn."""
    cluster = vgpu.cluster
    pods = {pod["metadata"]["uid"]: pod["metadata"]["name"] for pod in cluster.api.get(PODS)["items"]}
    earlier = len(_read_checks(vgpu))

    def verdicts(name: str) -> set[str]:
        decided = (check for check in _read_checks(vgpu)[earlier:] if "status" in check)
        return {check["status"] for check in decided if f"{pods[check['pod_uid']]}/{check['container']}" == name}

    cluster.kill(_API_SERVER)
    plugin.stop()
    for part in order:
        if part == _PLUGIN:
            plugin.start()
        else:
            cluster.restart(part)
        if part == "kubelet":  # It fails such pods itself if it cannot list their containers before it opens this socket.
            wait_until(lambda: sockets.has_listener(cluster.kubelet_root / "device-plugins/kubelet.sock"), "kubelet has started")
        elif part == "containerd":
            wait_until(lambda: _read_checks(vgpu)[earlier:], f"dra-plugin checks the containers in {order}")
    wait_until(lambda: all(map(verdicts, _ENTITLED)), "dra-plugin has a verdict on each container")
    return {name: verdicts(name) for name in _ENTITLED}


def _check_containers_without_a_request(vgpu: VgpuCluster, suffix: str) -> None:
    """Starts `early` and `once` while nri-plugin is down, and then `new`, whose init container fails if it has a GPU."""
    cluster, (early, once, new) = vgpu.cluster, (f"{name}{suffix}" for name in ("early", "once", "new"))
    vgpu.stack.nri.kill()
    _create(cluster, early, _container(env=_ALL))
    _create(cluster, once, _container(env=_ALL), restartPolicy="Never")
    first = _wait_running(cluster, f"{early}/main", f"{once}/main")[f"{early}/main"]

    vgpu.stack.nri.start()
    wait_until(lambda: _running_instances(cluster).get(f"{early}/main", first) != first, f"{early} has restarted")
    init = _container("first", env=_ALL, command=["/bin/sh", "-c", f"! {_COUNT_DRIVER_MOUNTS}"])
    _create(cluster, new, _container(env=_ALL), initContainers=[init], restartPolicy="Never")
    _wait_running(cluster, f"{new}/main")

    assert [name for name in (early, once, new) if _has_gpu(cluster, f"{name}/main")] == [once]
    wait_until(lambda: once in _reported_pods(cluster, "VgpuGpuWithoutRequest"), f"{once} is reported")


def _read_checks(vgpu: VgpuCluster) -> list[Object]:
    return [entry for entry in vgpu.stack.dra.entries() if entry["event"].startswith("check_devices")]


def _reported_pods(cluster: Cluster, reason_prefix: str) -> set[str]:
    events = cluster.api.get("/api/v1/namespaces/default/events")["items"]
    return {event["involvedObject"]["name"] for event in events if event["reason"].startswith(reason_prefix)}


def _has_gpu(cluster: Cluster, name: str) -> bool:
    pod, container = name.split("/")
    return int(kubectl(cluster, "exec", pod, "-c", container, "--", "/bin/sh", "-c", f"{_COUNT_DRIVER_MOUNTS} || true")) > 0


def _wait_running(cluster: Cluster, *names: str) -> dict[str, str]:
    wait_until(lambda: _running_instances(cluster).keys() >= set(names), f"{names} run", timeout_s=180)
    return _running_instances(cluster)


def _running_instances(cluster: Cluster) -> dict[str, str]:
    """The IDs of the running containers, by POD/CONTAINER."""
    return {
        f"{pod['metadata']['name']}/{status['name']}": status["containerID"]
        for pod in cluster.api.get(PODS)["items"]
        for status in fields.container_statuses(pod)
        if "running" in status["state"]
    }


def _container(name: str = "main", **more: object) -> Object:
    return {"name": name, "image": IMAGE, "command": ["/bin/sleep", "86400"], **more}


def _create(cluster: Cluster, name: str, main: Object, **spec: object) -> None:
    spec |= {"runtimeClassName": "nvidia", "nodeName": cluster.node_name, "containers": [main]}
    cluster.api.create(PODS, {"metadata": {"name": name}, "spec": spec})
