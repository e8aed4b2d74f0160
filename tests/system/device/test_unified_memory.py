"""device-plugin on a GB10, for which NVML reports no memory size."""

import json

from vgpu_simulator.node.folders import FIXTURES
from vgpu_testkit.device.bench import GPU, DeviceBench
from vgpu_testkit.kubelet.device_manager import DeviceManager

GB10 = json.loads((FIXTURES / "gb10x1.json").read_text())["gpus"]


async def test_a_gb10_is_advertised_whole_and_time_sliced(bench: DeviceBench, kubelet: DeviceManager) -> None:
    bench.node.update_nvml(lambda state: state.update(gpus=GB10))
    bench.plugin.start()
    await kubelet.has_healthy(GPU, 1)

    bench.configure(sharing={"timeSlicing": {"resources": [{"name": GPU, "replicas": 4}]}})
    await kubelet.has_healthy(GPU, 4)
    _, answer = await kubelet.allocate(GPU, 1)

    assert "k8s.device-plugin.nvidia.com/gpu=GPU-6b10c7e2-91d4-4a3f-8e57-000000000000" in [
        device.name for device in answer.cdi_devices
    ]
