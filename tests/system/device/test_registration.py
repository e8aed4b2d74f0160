"""kubelet has the node's GPUs whenever it can have them: whatever is restarted, killed or removed."""

import shutil
from pathlib import Path

import pytest

from vgpu_simulator import polling
from vgpu_testkit.device.bench import GPU, DeviceBench
from vgpu_testkit.kubelet.device_manager import DeviceManager


def sockets(bench: DeviceBench) -> list[Path]:
    """Those of device-plugins."""
    return sorted((bench.node.kubelet_dir / "device-plugins").glob("vgpu-*.sock"))


async def _says(bench: DeviceBench, words: str) -> bool:
    return bench.plugin.debug_socket.exists() and words in (await bench.plugin.answer("/readyz"))[1]


async def has_one_socket(bench: DeviceBench) -> None:
    """Returns when no socket of an earlier registration or of an earlier plugin is left."""

    async def holds() -> bool:
        return len(sockets(bench)) == 1

    await polling.until(holds)


async def test_kubelet_gets_all_gpus_and_a_stopped_plugin_leaves_no_socket(bench: DeviceBench, kubelet: DeviceManager) -> None:
    bench.plugin.start()
    await kubelet.has_healthy(GPU, 8)
    await bench.plugin.ready()

    assert bench.plugin.stop() == 0
    assert sockets(bench) == []
    await kubelet.until(lambda: kubelet.capacity(GPU) == 0)  # else the Node would show them for five minutes


async def test_a_plugin_is_ready_only_when_kubelet_has_its_gpus(bench: DeviceBench, kubelet: DeviceManager) -> None:
    """An update ends the pod before at that moment."""
    bench.plugin.start()

    await bench.plugin.ready()

    assert kubelet.allocatable(GPU) == 8


async def test_a_plugin_that_starts_first_registers_when_kubelet_comes(bench: DeviceBench) -> None:
    bench.plugin.start()
    await polling.until(lambda: _says(bench, "kubelet is unavailable"))

    async with DeviceManager(bench.node.kubelet_dir).running() as kubelet:
        await kubelet.has_healthy(GPU, 8)


async def test_kubelet_is_registered_with_again_after_its_restart(bench: DeviceBench, kubelet: DeviceManager) -> None:
    bench.plugin.start()
    await kubelet.has_healthy(GPU, 8)

    await kubelet.restart()

    await kubelet.has_healthy(GPU, 8)
    await has_one_socket(bench)


async def test_kubelet_is_left_alone_while_nothing_changes(bench: DeviceBench, kubelet: DeviceManager) -> None:
    bench.plugin.environment["VGPU_GPU_POLL"] = "0.05"
    bench.plugin.timers["vgpu_device.kubelet.resource_socket:_POLL_S"] = 0.05
    bench.plugin.start()
    await kubelet.has_healthy(GPU, 8)
    connections, messages = kubelet.connections, kubelet.messages[GPU]

    async def health_checks() -> float:
        return (await bench.plugin.metrics())["vgpu_device_plugin_gpu_looks_total"]

    async def has_checked_often() -> bool:
        return await health_checks() > before + 10  # the other periodic checks have the same interval

    before = await health_checks()
    await polling.until(has_checked_often)

    assert (kubelet.connections, kubelet.messages[GPU]) == (connections, messages)


async def test_kubelets_directory_may_be_removed_and_made_again(bench: DeviceBench) -> None:
    kubelet = DeviceManager(bench.node.kubelet_dir)
    async with kubelet.running():
        bench.plugin.start()
        await kubelet.has_healthy(GPU, 8)
    shutil.rmtree(kubelet.directory)

    async with kubelet.running():
        await kubelet.has_healthy(GPU, 8)


async def test_a_rejected_registration_is_repeated(bench: DeviceBench, kubelet: DeviceManager) -> None:
    kubelet.rejects_with = "too busy"
    bench.plugin.start()
    await polling.until(lambda: _says(bench, "kubelet rejected nvidia.com/gpu: too busy"))

    kubelet.rejects_with = ""

    await kubelet.has_healthy(GPU, 8)


@pytest.mark.parametrize("release", ["1.36", "1.37"])
async def test_an_update_leaves_kubelet_with_all_gpus(bench: DeviceBench, release: str) -> None:
    async with DeviceManager(bench.node.kubelet_dir, release=release).running() as kubelet:
        bench.plugin.start()
        await kubelet.has_healthy(GPU, 8)

        predecessor = bench.plugin.succeed()
        await kubelet.until(lambda: len(kubelet.registrations) == 2)
        predecessor.stop()
        await has_one_socket(bench)

        await kubelet.has_healthy(GPU, 8)


async def test_a_killed_plugin_is_replaced_and_its_socket_removed(bench: DeviceBench, kubelet: DeviceManager) -> None:
    bench.plugin.start()
    await kubelet.has_healthy(GPU, 8)
    devices, _ = await kubelet.allocate(GPU, 2)
    (left,) = sockets(bench)

    bench.plugin.kill()
    await kubelet.has_healthy(GPU, 0)
    bench.plugin.start()
    await kubelet.has_healthy(GPU, 8)

    others, _ = await kubelet.allocate(GPU, 6)
    assert devices & others == set()
    await has_one_socket(bench)
    assert not left.exists()
