"""The node's labels follow what device-plugin advertises."""

from pathlib import Path

from vgpu_simulator import polling
from vgpu_testkit.api.environment import cluster_environment
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.device.bench import GPU, DeviceBench
from vgpu_testkit.kubelet.device_manager import DeviceManager


async def test_labels_are_there_until_the_last_plugin_ends(bench: DeviceBench, kubelet: DeviceManager) -> None:
    file = bench.node.root / "features.d/gfd"
    file.parent.mkdir()
    bench.plugin.environment["VGPU_LABELS"] = str(file)
    bench.plugin.start()
    await kubelet.has_healthy(GPU, 8)

    async def is_written() -> bool:
        return file.exists()

    await polling.until(is_written)
    labels = file.read_text().splitlines()
    assert "nvidia.com/gpu.count=8" in labels
    assert "nvidia.com/gpu.product=NVIDIA-H100-80GB-HBM3" in labels

    first = file.stat().st_ino

    async def is_rewritten() -> bool:
        return file.stat().st_ino != first

    predecessor = bench.plugin.succeed()
    await polling.until(is_rewritten)
    predecessor.stop()
    assert file.exists()

    bench.plugin.stop()
    assert not file.exists()


async def test_labels_follow_a_new_configuration(bench: DeviceBench, kubelet: DeviceManager, tmp_path: Path) -> None:
    server = ApiServer(node="node-a")
    async with server.serve() as address:
        bench.plugin.environment |= {"VGPU_LABELS": "node"} | cluster_environment(tmp_path, address, node="node-a")
        bench.plugin.start()
        await server.until(lambda: server.nodes.labels.get("nvidia.com/gpu.replicas") == "1")

        bench.configure(sharing={"timeSlicing": {"resources": [{"name": GPU, "replicas": 4}]}})
        await kubelet.has_healthy(GPU, 32)

        await server.until(lambda: server.nodes.labels["nvidia.com/gpu.replicas"] == "4")
        assert (await bench.plugin.debug("state"))["labels_fault"] is None
