"""The monitor on a GB10, for which NVML reports no memory size."""

import json

from vgpu_simulator import polling
from vgpu_simulator.node.daemons import Daemon
from vgpu_simulator.node.folders import FIXTURES
from vgpu_state.usage import PhysicalGpuUsage, decode_usage
from vgpu_testkit.dra.bench import DraBench

GB10 = json.loads((FIXTURES / "gb10x1.json").read_text())["gpus"]


async def test_a_gb10_has_all_readings_but_memory(bench: DraBench, monitor: Daemon) -> None:
    bench.node.update_nvml(lambda state: state.update(gpus=GB10))
    monitor.start()
    await monitor.ready()
    gpus: list[PhysicalGpuUsage] = []

    async def is_reported() -> bool:
        _, document = await monitor.answer("/usage")
        gpus[:] = decode_usage(document.encode()).gpus
        return bool(gpus)

    await polling.until(is_reported)

    (gpu,) = gpus
    assert (gpu.model, gpu.temperature_celsius, gpu.power_watts, gpu.compute_used_percent) == ("NVIDIA GB10", 40, 4, 0)
    assert (gpu.memory_bytes, gpu.memory_used_bytes) == (0, None)
