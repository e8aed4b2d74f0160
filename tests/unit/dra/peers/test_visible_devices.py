"""kubelet decides whether a container without a claim keeps the GPUs in its NVIDIA_VISIBLE_DEVICES."""

import os
import signal
import subprocess
import time
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from vgpu_daemon.grpc.client import PeerSocket
from vgpu_daemon.kernel import syscalls
from vgpu_daemon.kernel.boottime import boottime_s
from vgpu_dra.events.recorder import NoRecorder
from vgpu_dra.partitions.pod_resources_client import PodResourcesClient
from vgpu_dra.peers.unchecked_containers import UncheckedContainers
from vgpu_dra.peers.visible_devices import NamedGpus, VisibleDevicesCheck
from vgpu_kube.kubelet.pod_resources import SOCKET
from vgpu_simulator.kubelet.claims import ClaimCache
from vgpu_simulator.kubelet.pod_resources import KubeletPod, PodResources
from vgpu_state.errors import NotReady
from vgpu_state.objects.unrequested import Verdict
from vgpu_testkit.dra.tree import DraTree
from vgpu_testkit.dra.values import POD, RUNTIME_ID
from vgpu_testkit.messages import Mentions

pytestmark = pytest.mark.usefixtures("virtual_time")

KNOWN = KubeletPod(namespace=POD.namespace, name=POD.name, containers={"main": ()}, init={"fetch": ()})
GPU = {"nvidia.com/gpu": ("GPU-2070c4d1",)}
NAMED = NamedGpus(pod=POD, container="main", devices="all", runtime_handler="nvidia")


class Events(NoRecorder, list):
    def pod(self, pod, reason, note, severity=None) -> None:
        self.append((reason, severity, note))


@pytest.fixture
def events() -> Events:
    return Events()


@pytest.fixture
async def kubelet(short_dir: Path) -> AsyncIterator[PodResources]:
    kubelet = PodResources(short_dir, ClaimCache(), release="1.37")
    kubelet.note(KNOWN)
    await kubelet.start()
    yield kubelet
    await kubelet.stop()


class Container:
    """A real process in the folders that stand for /proc and the cgroups."""

    def __init__(self, root: Path, process: subprocess.Popen) -> None:
        self.node, self.process = DraTree(root=root), process
        self.node.run_container(RUNTIME_ID, POD, [process.pid])
        self.first_file = root / "first"
        self.first_file.touch()
        self.set_ages(container_s=30, driver_s=86400)

    def set_ages(self, *, container_s: float, driver_s: float) -> None:
        ticks = int((boottime_s() - container_s) * os.sysconf("SC_CLK_TCK"))
        (self.node.proc / f"{self.process.pid}/stat").write_text(f"{self.process.pid} (main) S {'0 ' * 18}{ticks} 0\n")
        os.utime(self.first_file, (0, time.time() - driver_s))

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
async def validate(short_dir: Path, kubelet: PodResources, events: Events, container: Container):
    async with PeerSocket(str(short_dir / SOCKET), peer="kubelet", clock=time.monotonic) as peer:
        unchecked = UncheckedContainers(container.node.procfs, first_file=container.first_file)
        check = VisibleDevicesCheck(PodResourcesClient(peer, clock=time.monotonic), events, unchecked)
        yield lambda **fields: check.validate(replace(NAMED, **fields))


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
    assert events == [("VgpuGpuWithoutRequest", "Warning", Mentions("lacks permission to stop it"))]


async def test_init_container_that_may_have_a_request_is_not_stopped(validate, container, kubelet) -> None:
    kubelet.allocatable = GPU

    assert await validate(container="fetch", created_as=RUNTIME_ID) is Verdict.KEPT
    assert container.end() == signal.SIGTERM


async def test_container_with_the_gpu_of_a_device_plugin_is_not_stopped(validate, container, kubelet) -> None:
    kubelet.note(replace(KNOWN, plugin_devices=GPU))

    assert await validate(created_as=RUNTIME_ID) is Verdict.ALLOWED
    assert container.end() == signal.SIGTERM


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


@pytest.mark.parametrize(("advertised", "allowed"), [({}, [False, False]), (GPU, [True, False])])
async def test_init_container_keeps_only_what_a_device_plugin_may_have_written(allows, kubelet, advertised, allowed) -> None:
    kubelet.allocatable = advertised

    assert [await allows("fetch", devices) for devices in ("GPU-2070c4d1", "all")] == allowed


async def test_nothing_is_decided_without_kubelet(allows, kubelet, events) -> None:
    await kubelet.stop()

    with pytest.raises(NotReady):
        await allows("main", "all")
    assert events == []
