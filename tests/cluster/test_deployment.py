"""The product as a user installs it: by its manifests and images, updated, broken and repaired."""

import asyncio
import json
import os
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu import rollout
from vgpu_simulator.cluster.vgpu.rollout import PODS, kubectl
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.deployment import wait_for_stalled_standby
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.containerd.vgpu_node import Slice

_SERVICES = ("dra-plugin", "nri-plugin", "registry")
_SMALL = claim_spec(request("gpu", memory="8Gi", cores="30"))
_MOST_SMALL = 20  # so many fit on the node beside another one
_OF_SMALL = [Slice(memory_bytes=8 * GIB, cores_percent=30)]


def _registered(namespace: Namespace) -> str:
    """Runs a pod, and returns its name once its process has registered."""
    name = namespace.run(pod(namespace.template(_SMALL)))
    namespace.seen(name)
    return name


def _restarts(cluster: Cluster) -> dict[str, int]:
    (found,) = cluster.api.get(PODS)["items"]
    return {status["name"]: status["restartCount"] for status in found["status"]["containerStatuses"]}


def _of_kernel(pid: int) -> dict[str, str]:
    lines = (line.partition(":") for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return {name: value.strip() for name, _, value in lines}


def test_only_dra_plugin_has_a_capability_and_registry_is_a_user_of_its_own(vgpu: VgpuCluster) -> None:
    seen = {daemon.name: _of_kernel(daemon.pid) for daemon in vgpu.stack.daemons}

    assert {name: (status["Uid"].split()[0], int(status["CapEff"], 16)) for name, status in seen.items()} == {
        "dra-plugin": ("0", 1 << 5),  # CAP_KILL
        "nri-plugin": ("0", 0),
        "registry": ("61871", 0),
    }


@pytest.mark.parametrize("killed", _SERVICES)
def test_container_that_is_killed_is_started_again_alone(namespace: Namespace, killed: str) -> None:
    vgpu = namespace.vgpu
    lasting = _registered(namespace)
    before = _restarts(vgpu.cluster)
    daemon = next(daemon for daemon in vgpu.stack.daemons if daemon.name == killed)

    os.kill(daemon.pid, signal.SIGKILL)

    wait_until(lambda: _restarts(vgpu.cluster) == before | {killed: before[killed] + 1}, f"{killed} alone is started again")
    vgpu.settle()
    late = namespace.run(pod(namespace.template(_SMALL)))
    assert [list(namespace.slices_now(name).values()) for name in (lasting, late)] == [_OF_SMALL] * 2


@pytest.mark.parametrize("killed", _SERVICES)
def test_service_that_is_killed_is_there_again_before_kubelet_notices(namespace: Namespace, killed: str) -> None:
    vgpu = namespace.vgpu
    before = _restarts(vgpu.cluster)
    daemon = next(daemon for daemon in vgpu.stack.daemons if daemon.name == killed)
    first = daemon.kept_pid

    os.kill(first, signal.SIGKILL)

    late = namespace.run(pod(namespace.template(_SMALL)))
    assert list(namespace.slices_now(late).values()) == _OF_SMALL
    assert daemon.kept_pid != first
    assert _restarts(vgpu.cluster) == before


def test_update_that_cannot_start_disturbs_no_pod_and_is_rolled_back(namespace: Namespace) -> None:
    vgpu = namespace.vgpu
    cluster = vgpu.cluster
    lasting = _registered(namespace)
    (serving,) = cluster.api.get(PODS)["items"]

    kubectl(cluster, "set", "image", "daemonset/vgpu-manager", "-n", rollout.NAMESPACE, "dra-plugin=vgpu-dra-plugin:no-such-tag")
    wait_until(lambda: "no-such-tag" in json.dumps(_waiting(cluster)), "the new pod cannot get its image")
    late = namespace.run(pod(namespace.template(_SMALL)))
    assert serving["metadata"]["name"] in [pod["metadata"]["name"] for pod in cluster.api.get(PODS)["items"]]

    kubectl(cluster, "rollout", "undo", "daemonset/vgpu-manager", "-n", rollout.NAMESPACE)
    rollout.wait_rolled_out(cluster)
    vgpu.settle()
    assert [list(namespace.slices_now(name).values()) for name in (lasting, late)] == [_OF_SMALL] * 2


def _set_driver_root(cluster: Cluster, path: str) -> None:
    where = ("daemonset/vgpu-manager", "-n", rollout.NAMESPACE, "--containers=dra-plugin")
    kubectl(cluster, "set", "env", *where, f"VGPU_DRIVER_ROOT={path}")


def _readiness(cluster: Cluster) -> dict[str, bool]:
    """Whether each pod of the DaemonSet is Ready, by its name."""
    return {
        found["metadata"]["name"]: any(
            (condition["type"], condition["status"]) == ("Ready", "True") for condition in found["status"].get("conditions", ())
        )
        for found in cluster.api.get(PODS)["items"]
    }


def test_update_with_a_wrong_driver_root_stops_and_the_rollback_removes_its_standby(namespace: Namespace) -> None:
    cluster = namespace.vgpu.cluster
    lasting = _registered(namespace)
    (serving,) = _readiness(cluster)

    _set_driver_root(cluster, "/pool-config")
    standby = wait_for_stalled_standby(cluster, PODS, serving=serving)
    late = _registered(namespace)
    assert _readiness(cluster) == {serving: True, standby: False}

    kubectl(cluster, "rollout", "undo", "daemonset/vgpu-manager", "-n", rollout.NAMESPACE)
    rollout.wait_rolled_out(cluster)
    assert _readiness(cluster) == {serving: True}
    assert [list(namespace.slices_now(name).values()) for name in (lasting, late)] == [_OF_SMALL] * 2


def test_update_repairs_a_node_whose_pod_is_not_ready(namespace: Namespace) -> None:
    vgpu = namespace.vgpu
    cluster = vgpu.cluster
    lasting = _registered(namespace)
    (serving,) = _readiness(cluster)
    _set_driver_root(cluster, "/pool-config")
    broken = wait_for_stalled_standby(cluster, PODS, serving=serving)
    kubectl(cluster, "delete", "pod", "-n", rollout.NAMESPACE, serving)
    assert _readiness(cluster) == {broken: False}

    _set_driver_root(cluster, "/driver-root")

    rollout.wait_rolled_out(cluster)
    vgpu.settle()
    late = _registered(namespace)
    assert (broken in _readiness(cluster), list(_readiness(cluster).values())) == (False, [True])
    assert [list(namespace.slices_now(name).values()) for name in (lasting, late)] == [_OF_SMALL] * 2


def _waiting(cluster: Cluster) -> list[Object]:
    statuses = [pod["status"].get("containerStatuses", []) for pod in cluster.api.get(PODS)["items"]]
    return [container for status in statuses for container in status if "waiting" in container["state"]]


@pytest.fixture
def ending(namespace: Namespace) -> Iterator[Callable[[], bool]]:
    """Whether a pod that was told to end, and takes its time, is still there.

    containerd 2 lets a new plug-in wait for it, and then each new container too.
    """
    slow = _plain(SLEEP)  # the first process of a container ignores SIGTERM
    slow["spec"]["terminationGracePeriodSeconds"] = 600
    name = namespace.run(slow)
    processes = namespace.processes(name)
    namespace.delete(name)
    yield lambda: name in namespace.pods()
    for pid in processes:
        os.kill(pid, signal.SIGKILL)


def _plain(script: str) -> Object:
    document = pod({}, Box(script=script))
    del document["spec"]["resourceClaims"], document["spec"]["containers"][0]["resources"]
    return document


def test_update_replaces_the_pod_while_others_come_and_go(namespace: Namespace, ending: Callable[[], bool]) -> None:
    vgpu = namespace.vgpu
    lasting = _registered(namespace)
    (before,) = vgpu.cluster.api.get(PODS)["items"]

    kubectl(vgpu.cluster, "rollout", "restart", "daemonset/vgpu-manager", "-n", rollout.NAMESPACE)
    used, during = namespace.template(_SMALL), list[str]()
    while before["metadata"]["uid"] in [pod["metadata"]["uid"] for pod in vgpu.cluster.api.get(PODS)["items"]]:
        # One pod is starting at any time, however long the update takes.
        if len(during) < _MOST_SMALL and (not during or namespace.pod(during[-1])["status"]["phase"] != "Pending"):
            during.append(namespace.create(pod(used)))
        time.sleep(0.2)
    namespace.wait_running(*during)

    assert ending()
    rollout.wait_rolled_out(vgpu.cluster)
    vgpu.settle()
    assert [list(namespace.slices_now(name).values()) for name in (lasting, *during)] == [_OF_SMALL] * (1 + len(during))
    # kubelet found dra-plugin at each moment. If it does not, it tries the pod again only at its next sync.
    assert [line for name in during for line in namespace.story(name) if "FailedPrepareDynamicResources" in line] == []


def test_no_container_fails_or_waits_when_an_nri_plugin_is_killed(namespace: Namespace, ending: Callable[[], bool]) -> None:
    """The one that serves is killed, then the one that has taken over."""
    vgpu = namespace.vgpu
    names = []
    for _ in range(2):
        vgpu.settle()
        wait_until(lambda: asyncio.run(vgpu.stack.has_heir()), "the other nri-plugin can take over")
        serving = asyncio.run(vgpu.stack.nri.debug("session"))["pid"]
        os.kill(serving, signal.SIGKILL)
        names += [namespace.create(pod(namespace.template(_SMALL))), namespace.create(_plain(SLEEP))]
        namespace.wait_running(*names)

    assert ending()
    assert [list(namespace.slices_now(name).values()) for name in names[::2]] == [_OF_SMALL] * 2
