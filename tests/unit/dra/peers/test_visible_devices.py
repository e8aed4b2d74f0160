"""kubelet decides whether a container without a claim keeps the GPUs in its NVIDIA_VISIBLE_DEVICES."""

import time
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_daemon.grpc.client import PeerSocket
from vgpu_dra.events.recorder import NoRecorder
from vgpu_dra.partitions.pod_resources_client import PodResourcesClient
from vgpu_dra.peers.visible_devices import VisibleDevicesCheck
from vgpu_kube.kubelet.pod_resources import SOCKET
from vgpu_simulator.kubelet.claims import ClaimCache
from vgpu_simulator.kubelet.pod_resources import KubeletPod, PodResources
from vgpu_state.errors import NotReady
from vgpu_testkit.dra.values import POD
from vgpu_testkit.messages import Mentions

pytestmark = pytest.mark.usefixtures("virtual_time")

KNOWN = KubeletPod(namespace=POD.namespace, name=POD.name, containers={"main": ()}, init={"fetch": ()})
GPU = {"nvidia.com/gpu": ("GPU-2070c4d1",)}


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


@pytest.fixture
async def allows(short_dir: Path, kubelet: PodResources, events: Events):
    async with PeerSocket(str(short_dir / SOCKET), peer="kubelet", clock=time.monotonic) as peer:
        check = VisibleDevicesCheck(PodResourcesClient(peer, clock=time.monotonic), events)
        yield lambda container, devices, handler="nvidia", is_too_late=False: check.validate(
            POD, container, devices=devices, runtime_handler=handler, is_too_late=is_too_late
        )


async def test_pod_is_told_which_line_to_add(allows, events) -> None:
    assert not await allows("main", "0")
    assert events == [
        (
            "VgpuGpuNotRequested",
            "Warning",
            "container main has NVIDIA_VISIBLE_DEVICES=0 but requests no GPU, so it gets none; if it needs one, add "
            "`manager.nvidia.com/memory: 4Gi` to its resources.limits, with the size that it needs; otherwise set "
            "NVIDIA_VISIBLE_DEVICES=void in its env",
        )
    ]


async def test_running_container_under_the_default_runtime_is_told_of_its_next_start(allows, events) -> None:
    assert not await allows("main", "all", handler="", is_too_late=True)
    assert events == [("VgpuGpuNotRequested", "Normal", Mentions("from its next start on"))]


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
