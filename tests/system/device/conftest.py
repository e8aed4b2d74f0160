"""A fake node with one real device-plugin process per test."""

from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_testkit.device.bench import DeviceBench, make_device_bench
from vgpu_testkit.kubelet.device_manager import DeviceManager
from vgpu_testkit.zygote.daemon import forked


@pytest.fixture
def bench(short_dir: Path, native: Path) -> Iterator[DeviceBench]:
    """A node on which neither device-plugin nor kubelet runs."""
    bench = make_device_bench(short_dir, native=native)
    bench = replace(bench, plugin=forked(bench.plugin, native=native))
    bench.plugin.environment["VGPU_GPU_POLL"] = "600"  # no health check ends a fault
    yield bench
    bench.plugin.kill()


@pytest.fixture
async def kubelet(bench: DeviceBench) -> AsyncIterator[DeviceManager]:
    """The kubelet of the node, running."""
    async with DeviceManager(bench.node.kubelet_dir).running() as kubelet:
        yield kubelet
