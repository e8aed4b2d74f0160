"""What dra-plugin and the monitor report about dynamic instances. dra-plugin polls NVML only at its start."""

import asyncio
from collections.abc import Iterator
from typing import Any

import pynvml
import pytest

from vgpu_dra.claims.hardware.gpu_setup_client import SetupClient
from vgpu_gpus.inventory import MigDevice
from vgpu_simulator import polling
from vgpu_simulator.node.daemons import Daemon, make_monitor
from vgpu_state.errors import NotReady
from vgpu_state.ids import ClaimUid, GpuUuid
from vgpu_state.usage import decode_usage
from vgpu_testkit import gpu_setup
from vgpu_testkit.dra.bench import DraBench
from vgpu_testkit.node.mig_driver import MigDriver

GPU = GpuUuid("GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000")
CLAIM = ClaimUid("3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10")
XID_EVENT, HARMLESS_XID, CRITICAL_XID = 8, 13, 999
UP = 'vgpu_monitor_source_up{source="gpu_setup"}'


@pytest.fixture
async def running(bench: DraBench, setup: Daemon) -> DraBench:
    """Both services have registered for events, and would lose them if they registered again."""
    bench.dra.environment |= gpu_setup.peer_environment(bench.node)
    setup.start()
    await setup.ready()
    await bench.start()
    other = MigDriver(bench.node).gpus[7]
    bench.node.inject_event(other, XID_EVENT, HARMLESS_XID)

    async def is_listening() -> bool:
        return bool(gpu_setup.event_log(bench.node).gpus and (await bench.dra.debug("health"))["gpus"][other]["message"])

    await polling.until(is_listening)
    bench.node.fail("nvmlEventSetCreate", pynvml.NVML_ERROR_UNKNOWN)
    return bench


@pytest.fixture
def monitor(bench: DraBench) -> Iterator[Daemon]:
    options = {"VGPU_NODE_NAME": "node-a", "VGPU_USAGE_POLL": "0.05", **gpu_setup.peer_environment(bench.node)}
    monitor = make_monitor(bench.node, bench.dra, options)
    yield monitor
    monitor.kill()


async def create(client: SetupClient) -> MigDevice:
    return await asyncio.to_thread(client.ensure_instance, CLAIM, GPU, profile_id=14, start=2)


async def health_after_xid(bench: DraBench, device: MigDevice) -> Any:
    event = {"gpu": GPU, "type": XID_EVENT, "data": CRITICAL_XID, "gpu_instance": device.gpu_instance, "compute_instance": 0}
    bench.node.update_nvml(lambda state: state["events"].append({"id": state["events"][-1]["id"] + 1, **event}))

    async def is_heard() -> bool:
        health = await bench.dra.debug("health")
        return "xid=" in str([health["migs"], health["gpus"][GPU]["taints"]])

    await polling.until(is_heard)
    return await bench.dra.debug("health")


async def test_an_xid_of_a_new_instance_taints_it_and_not_its_gpu(running: DraBench, client: SetupClient) -> None:
    device = await create(client)

    health = await health_after_xid(running, device)

    assert {uuid: mig["taints"] for uuid, mig in health["migs"].items()} == {
        device.uuid: ["manager.nvidia.com/xid=999:NoSchedule"]
    }
    assert health["gpus"][GPU]["taints"] == []


async def test_a_late_xid_of_a_destroyed_instance_does_not_taint_its_gpu(running: DraBench, client: SetupClient) -> None:
    device = await create(client)
    await health_after_xid(running, device)
    await asyncio.to_thread(client.release, CLAIM)
    before = await running.dra.metrics()

    await health_after_xid(running, device)

    async def is_counted() -> bool:
        now = await running.dra.metrics()
        return any(now[name] > before.get(name, 0) for name in now if name.startswith("vgpu_dra_health_events_total"))

    await polling.until(is_counted)
    assert (await running.dra.debug("health"))["gpus"][GPU]["taints"] == []


async def until_metric(monitor: Daemon, prefix: str, values: list[float]) -> None:
    async def holds() -> bool:
        return [value for name, value in (await monitor.metrics()).items() if name.startswith(prefix)] == values

    await polling.until(holds)


async def test_the_monitor_reports_instances_and_those_that_are_stuck(
    setup: Daemon, client: SetupClient, driver: MigDriver, monitor: Daemon
) -> None:
    monitor.start()
    await monitor.ready()
    await until_metric(monitor, UP, [0])
    setup.start()
    await setup.ready()
    await until_metric(monitor, UP, [1])
    await create(client)

    with driver.in_use(GPU, 2):
        with pytest.raises(NotReady):
            await asyncio.to_thread(client.release, CLAIM)
        await until_metric(monitor, "vgpu_gpu_stuck_mig_instances", [1, 0])

    async def has_one_instance() -> bool:
        gpus = decode_usage((await monitor.answer("/usage"))[1].encode()).gpus[:2]
        return [(gpu.mig_devices, gpu.mig_memory_bytes >> 20, gpu.memory_bytes >> 20) for gpu in gpus] == [
            (1, 20096, 81559),
            (0, 0, 81559),
        ]

    await polling.until(has_one_instance)
    await asyncio.to_thread(client.release, CLAIM)
    await until_metric(monitor, "vgpu_gpu_stuck_mig_instances", [0, 0])
