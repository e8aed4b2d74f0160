"""A container without a claim loses the GPUs in its NVIDIA_VISIBLE_DEVICES only on proof that it has requested none."""

import asyncio
import os
import signal
import subprocess
import time
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest
from kubernetes_asyncio import client

from vgpu_daemon.grpc.client import PeerSocket
from vgpu_daemon.kernel import syscalls
from vgpu_daemon.kernel.boottime import boottime_s
from vgpu_dra.claims.api import ApiNodeObjects
from vgpu_dra.events.recorder import NoRecorder
from vgpu_dra.partitions.pod_resources_client import PodResourcesClient
from vgpu_dra.peers.installation import Installation
from vgpu_dra.peers.unchecked_containers import UncheckedContainers
from vgpu_dra.peers.visible_devices import NamedGpus, VisibleDevicesCheck
from vgpu_kube.connection import KubeApi
from vgpu_kube.kubelet.pod_resources import SOCKET
from vgpu_simulator.kubelet.claims import ClaimCache
from vgpu_simulator.kubelet.pod_resources import KubeletPod, PodResources
from vgpu_state.errors import NotReady
from vgpu_state.objects.unrequested import Verdict
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.tree import DraTree
from vgpu_testkit.dra.values import OTHER_POD, POD, RUNTIME_ID
from vgpu_testkit.messages import Mentions

pytestmark = pytest.mark.usefixtures("virtual_time")

KNOWN = KubeletPod(namespace=POD.namespace, name=POD.name, containers={"main": ()}, init={"fetch": ()}, sidecars={"proxy": ()})
GPU = {"nvidia.com/gpu": ("GPU-2070c4d1",)}
NAMED = NamedGpus(pod=POD, container="main", devices="all", runtime_handler="nvidia")


def pod_document(*, gpus: str = "0", uid: str = POD.uid, restart: str = "Always") -> dict:
    """The pod `KNOWN`. Each of its containers requests that many GPUs."""
    main, fetch, proxy = (
        {"name": name, "resources": {"limits": {"nvidia.com/gpu": gpus}}} for name in ("main", "fetch", "proxy")
    )
    spec = {"restartPolicy": restart, "containers": [main], "initContainers": [proxy | {"restartPolicy": "Always"}, fetch]}
    return {"metadata": {"namespace": POD.namespace, "name": POD.name, "uid": uid}, "spec": spec}


class Events(NoRecorder, list):
    def pod(self, pod, reason, note, severity=None) -> None:
        self.append((reason, severity, note))


@pytest.fixture
def events() -> Events:
    return Events()


@pytest.fixture
async def kubelet(short_dir: Path) -> AsyncIterator[PodResources]:
    """It has just started, and knows no pod."""
    kubelet = PodResources(short_dir, ClaimCache(), release="1.37")
    await kubelet.start()
    yield kubelet
    await kubelet.stop()


@pytest.fixture
def api() -> ApiServer:
    """The node's device plugin is gone."""
    server = ApiServer(node="node-a")
    server.nodes.capacity["nvidia.com/gpu"] = "0"
    server.pods.put(pod_document())
    return server


class Container:
    """A real process in the folders that stand for /proc and the cgroups."""

    def __init__(self, root: Path, process: subprocess.Popen) -> None:
        self.node, self.process = DraTree(root=root), process
        self.node.run_container(RUNTIME_ID, POD, [process.pid])
        self.installation = Installation(root)
        self.set_ages(container_s=30, driver_s=86400)

    def set_ages(self, *, container_s: float, driver_s: float) -> None:
        ticks = int((boottime_s() - container_s) * os.sysconf("SC_CLK_TCK"))
        (self.node.proc / f"{self.process.pid}/stat").write_text(f"{self.process.pid} (main) S {'0 ' * 18}{ticks} 0\n")
        self.installation.since_s = boottime_s() - driver_s

    def end(self) -> int:
        """Terminates the process, and returns the signal that reached it first."""
        self.process.terminate()
        return -self.process.wait()


@pytest.fixture
def container(tmp_path: Path) -> Iterator[Container]:
    with subprocess.Popen(["sleep", "infinity"]) as process:
        yield Container(tmp_path, process)
        process.kill()


@pytest.fixture
async def validate(short_dir: Path, kubelet: PodResources, api: ApiServer, events: Events, container: Container):
    async with PeerSocket(str(short_dir / SOCKET), peer="kubelet", clock=time.monotonic) as peer, api.serve() as address:

        async def connect():
            return client.ApiClient(client.Configuration(host=address))

        connection, unchecked = KubeApi(connect), UncheckedContainers(container.node.procfs, container.installation)
        objects = ApiNodeObjects(connection, "node-a")
        check = VisibleDevicesCheck(PodResourcesClient(peer, clock=time.monotonic), objects, events, unchecked)
        yield lambda **fields: check.validate(replace(NAMED, **fields))
        await connection.close()


@pytest.fixture
def allows(validate):
    async def is_allowed(container: str, devices: str) -> bool:
        return await validate(container=container, devices=devices) is Verdict.ALLOWED

    return is_allowed


async def test_pod_is_told_which_line_to_add(allows, events) -> None:
    assert not await allows("main", "0")
    assert events == [
        (
            "VgpuGpuNotRequested",
            "Warning",
            "container main has NVIDIA_VISIBLE_DEVICES=0 but requests no GPU, so it gets none; to run on a GPU, add "
            "`manager.nvidia.com/memory: 4Gi` to its resources.limits, with the size that it needs; to monitor the GPUs, "
            "mount the hostPath /var/lib/kubelet/pod-resources into it, because a share sees only its own usage; otherwise set "
            "NVIDIA_VISIBLE_DEVICES=void in its env",
        )
    ]


async def test_exporter_is_not_told_to_take_a_share(validate, events) -> None:
    await validate(only_monitors=True)

    ((_, _, note),) = events
    assert ("/var/lib/kubelet/pod-resources" in note, "4Gi" in note) == (True, False)


async def test_container_that_has_just_started_with_gpus_is_stopped(validate, container, events) -> None:
    assert await validate(created_as=RUNTIME_ID, runtime_handler="") is Verdict.DENIED
    assert container.end() == signal.SIGKILL
    assert events == [("VgpuGpuNotRequested", "Warning", Mentions("was stopped", "next instance gets none"))]


@pytest.mark.parametrize(
    ("container_s", "driver_s", "cause"), [(90, 30, "older than this driver's installation"), (700, 86400, "has run too long")]
)
async def test_container_with_work_to_lose_keeps_its_gpus(validate, container, events, container_s, driver_s, cause) -> None:
    container.set_ages(container_s=container_s, driver_s=driver_s)

    assert await validate(created_as=RUNTIME_ID) is Verdict.KEPT
    assert container.end() == signal.SIGTERM
    assert events == [("VgpuGpuWithoutRequest", "Warning", Mentions(f"main (ID {RUNTIME_ID[:13]}) has the GPUs", cause))]


async def test_container_that_cannot_be_stopped_is_reported_as_having_gpus(validate, events, monkeypatch) -> None:
    monkeypatch.setattr(syscalls, "pidfd_send_signal", Mock(side_effect=PermissionError))

    assert await validate(created_as=RUNTIME_ID) is Verdict.KEPT
    assert events == [("VgpuGpuWithoutRequest", "Warning", Mentions("lacks permission to stop it", "AppArmor"))]


@pytest.mark.parametrize("name", ["main", "fetch", "proxy"])
@pytest.mark.parametrize("state", ["has just started", "has lost its devices", "is stopped", "hangs"])
async def test_container_with_a_request_is_neither_stopped_nor_reported_whatever_kubelet_does(
    validate, container, kubelet, api, events, name, state
) -> None:
    api.pods.put(pod_document(gpus="1"))
    kubelet.is_hung = state == "hangs"
    if state == "has lost its devices":
        kubelet.note(KNOWN)
    elif state == "is stopped":
        await kubelet.stop()

    assert await validate(container=name, created_as=RUNTIME_ID) is Verdict.ALLOWED
    assert (container.end(), events) == (signal.SIGTERM, [])


@pytest.mark.parametrize("answer", [0, 403, 404, 503, "another pod", "a timeout"])
async def test_container_is_neither_stopped_nor_reported_without_its_pods_spec(
    validate, container, kubelet, api, events, monkeypatch, answer
) -> None:
    kubelet.note(KNOWN)
    if answer == "another pod":
        api.pods.put(pod_document(uid=OTHER_POD.uid))
    elif answer == "a timeout":
        monkeypatch.setattr(KubeApi, "get_as", lambda *_: asyncio.Event().wait())
    else:
        api.fail_next("get pod", answer, times=2)

    with pytest.raises(NotReady, match=f"cannot determine whether container main of pod {POD} requests a GPU"):
        await validate(created_as=RUNTIME_ID)
    assert (container.end(), events) == (signal.SIGTERM, [])


async def test_pod_is_read_in_dra_plugins_own_name_where_impersonation_is_denied(validate, api) -> None:
    api.pods.put(pod_document(gpus="1"))
    api.fail_next("get pod", 403)

    assert await validate(created_as=RUNTIME_ID) is Verdict.ALLOWED
    assert [request.status for request in api.requests] == [403, 200]


async def test_container_that_would_not_restart_is_reported_instead(validate, container, api, events) -> None:
    api.pods.put(pod_document(restart="Never"))

    assert await validate(created_as=RUNTIME_ID, runtime_handler="") is Verdict.KEPT
    assert container.end() == signal.SIGTERM
    assert events == [("VgpuGpuWithoutRequest", "Warning", Mentions("its pod might not recover if it were stopped"))]


async def test_container_with_too_many_mounts_to_tell_goes_on(validate, container, events) -> None:
    (container.node.proc / f"{container.process.pid}/mountinfo").write_text("10 1 8:1 / / rw - ext4 /dev/sda1 rw\n" * 30_000)

    await validate(created_as=RUNTIME_ID)

    assert (container.end(), events) == (signal.SIGTERM, [])


async def test_container_with_the_gpu_of_a_device_plugin_needs_no_api_server(validate, container, kubelet, api) -> None:
    kubelet.note(replace(KNOWN, plugin_devices=GPU))

    assert await validate(created_as=RUNTIME_ID) is Verdict.ALLOWED
    assert (container.end(), api.requests) == (signal.SIGTERM, [])


async def test_cuda_image_under_another_runtime_goes_on(validate, container, events) -> None:
    (container.node.proc / f"{container.process.pid}/mountinfo").write_text("10 1 8:1 / / rw - ext4 /dev/sda1 rw\n")

    assert await validate(created_as=RUNTIME_ID, runtime_handler="") is Verdict.DENIED
    assert container.end() == signal.SIGTERM
    assert events == [("VgpuGpuNotRequested", "Normal", Mentions("so it gets none"))]


async def test_container_that_has_exited_needs_neither_kubelet_nor_an_event(validate, container, kubelet, events) -> None:
    container.node.end_container(RUNTIME_ID, POD)
    await kubelet.stop()

    assert (await validate(created_as=RUNTIME_ID), events) == (Verdict.DENIED, [])


@pytest.mark.parametrize(("devices", "is_allowed"), [(GPU, True), ({"example.com/fuse": ("0",)}, False)])
async def test_only_a_gpu_of_a_device_plugin_is_a_request(allows, kubelet, events, devices, is_allowed) -> None:
    kubelet.note(replace(KNOWN, plugin_devices=devices))

    assert (await allows("main", "all"), bool(events)) == (is_allowed, not is_allowed)


@pytest.mark.parametrize(("gpus", "is_allowed"), [("1", True), ("0", False)])
async def test_new_init_container_keeps_its_gpus_if_it_has_a_request(allows, kubelet, api, gpus, is_allowed) -> None:
    kubelet.note(KNOWN)
    api.pods.put(pod_document(gpus=gpus))

    assert [await allows("fetch", devices) for devices in ("GPU-2070c4d1", "all")] == [is_allowed] * 2


@pytest.mark.parametrize("capacity", [{}, {"example.com/gpu": "1"}])
async def test_request_for_a_resource_that_the_node_lacks_gives_a_new_init_container_no_gpu(allows, api, capacity) -> None:
    api.nodes.capacity = capacity
    api.pods.put(pod_document(gpus="1"))

    assert not await allows("fetch", "all")


async def test_new_container_is_not_denied_its_gpus_while_kubelet_and_the_api_server_are_silent(allows, api, events) -> None:
    api.fail_next("get", 503)

    with pytest.raises(NotReady):
        await allows("main", "all")
    assert events == []
