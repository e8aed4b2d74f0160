"""A resource stays registered, whatever happens to its socket."""

import asyncio
import os
from pathlib import Path

import pytest

from vgpu_device.kubelet.device_list import DeviceList, ListedDevice
from vgpu_device.kubelet.plugin_service import PluginService
from vgpu_device.kubelet.resource_socket import ResourceSocket
from vgpu_device.offer import ResourceAllocator
from vgpu_testkit.kubelet.device_manager import DeviceManager
from vgpu_testkit.virtual_time import VirtualTime

pytestmark = pytest.mark.usefixtures("virtual_time")

GPU = "nvidia.com/gpu"


def _with_one_gpu(kubelet: DeviceManager) -> ResourceSocket:
    devices = DeviceList()
    devices.become((ListedDevice(device_id="GPU-0", is_healthy=True, numa_node=None),))
    service = PluginService(GPU, devices, lambda: ResourceAllocator(None, GPU, claimed=frozenset))
    return ResourceSocket(GPU, service, devices, kubelet.directory)


async def test_previous_socket_is_removed_after_another_registration(short_dir: Path, virtual_time: VirtualTime) -> None:
    """When the old instance exits, kubelet 1.36 also disconnects from the new one, whose socket still exists."""
    async with DeviceManager(short_dir, release="1.36").running() as kubelet, asyncio.TaskGroup() as running:
        old = running.create_task(_with_one_gpu(kubelet).serve())
        await kubelet.has_healthy(GPU, 1)
        successor = _with_one_gpu(kubelet)
        new = running.create_task(successor.serve())
        await kubelet.until(lambda: kubelet.messages[GPU] == 2)

        old.cancel()
        await kubelet.until(lambda: kubelet.messages[GPU] == 3)
        await virtual_time.advance(60)

        assert list(kubelet.directory.glob("vgpu-*.sock")) == kubelet.endpoints(GPU) == [successor.path]
        assert kubelet.registrations == [GPU] * 3
        new.cancel()


async def test_socket_that_kubelet_removes_immediately_is_recreated(short_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """kubelet removes all sockets when it starts, also one that was made a moment ago."""
    rename, removed = os.rename, list[str]()

    def rename_and_remove(source: str, target: Path) -> None:
        rename(source, target)
        if not removed:
            removed.append(target.name)
            target.unlink()

    async with DeviceManager(short_dir).running() as kubelet:
        monkeypatch.setattr(os, "rename", rename_and_remove)
        async with asyncio.TaskGroup() as running:
            serving = running.create_task(_with_one_gpu(kubelet).serve())
            await kubelet.has_healthy(GPU, 1)
            serving.cancel()
    assert removed


@pytest.mark.parametrize("outage_s", [pytest.param(0.1, id="control"), 45.1, 200.1])
async def test_resource_is_registered_within_a_second_of_kubelets_return(short_dir, virtual_time, outage_s) -> None:
    async with asyncio.TaskGroup() as running:
        async with DeviceManager(short_dir).running() as kubelet:
            serving = running.create_task(_with_one_gpu(kubelet).serve())
            await kubelet.has_healthy(GPU, 1)
        await virtual_time.advance(outage_s)

        async with DeviceManager(short_dir).running() as kubelet:
            back_s = virtual_time.now_s
            await kubelet.has_healthy(GPU, 1)

            assert virtual_time.since(back_s) == 0.4
            serving.cancel()
