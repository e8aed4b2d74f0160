"""A resource stays registered, whatever happens to its socket."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import pytest

from vgpu_device.kubelet.device_list import DeviceList, ListedDevice
from vgpu_device.kubelet.plugin_service import PluginService
from vgpu_device.kubelet.resource_socket import ResourceSocket
from vgpu_device.offer import ResourceAllocator
from vgpu_testkit.kubelet.device_manager import DeviceManager

pytestmark = pytest.mark.usefixtures("virtual_time")

GPU = "nvidia.com/gpu"


async def test_socket_that_kubelet_removes_immediately_is_recreated(short_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """kubelet removes all sockets when it starts, also one that was made a moment ago."""
    rename, removed = os.rename, list[str]()

    def rename_and_remove(source: str, target: Path) -> None:
        rename(source, target)
        if not removed:
            removed.append(target.name)
            target.unlink()

    devices = DeviceList()
    devices.become((ListedDevice(device_id="GPU-0", is_healthy=True, numa_node=None),))
    service = PluginService(GPU, devices, lambda: ResourceAllocator(None, GPU, claimed=frozenset))
    async with DeviceManager(short_dir).running() as kubelet:
        monkeypatch.setattr(os, "rename", rename_and_remove)
        async with asyncio.TaskGroup() as running:
            serving = running.create_task(ResourceSocket(GPU, service, devices, kubelet.directory).serve())
            await kubelet.has_healthy(GPU, 1)
            serving.cancel()
    assert removed
