"""The health stream to kubelet: it reports each device, as a pod's status would show it."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from vgpu_simulator import polling
from vgpu_simulator.kubelet.kubelet import Kubelet
from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_simulator.polling import PATIENCE_S
from vgpu_testkit.dra.bench import DRIVER, DraBench, half_a_gpu, make_kubelet
from vgpu_testkit.zygote import timers

XID = 8
GPU2 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000002"
HALF = half_a_gpu(device="vgpu-5")


@pytest.fixture
def poll_s() -> str:
    return "0.05"


@pytest.fixture(params=["1.36", "1.37"])
async def kubelet(idle_bench: DraBench, poll_s: str, request: pytest.FixtureRequest) -> AsyncIterator[Kubelet]:
    """Yields a kubelet that has received dra-plugin's devices, in each version of the service. All are healthy."""
    idle_bench.dra.timers[timers.DRAIN] = timers.NEVER_S
    idle_bench.dra.environment |= {"VGPU_GPU_POLL": poll_s, "VGPU_NODE_NAME": "node-a"}
    async with make_kubelet(idle_bench.node, release=request.param) as kubelet:
        idle_bench.kubelet = kubelet
        await idle_bench.start()
        await until_said(kubelet, "vgpu-2", "HEALTHY")
        yield kubelet
        idle_bench.dra.kill()


async def until_said(kubelet: Kubelet, device: str, word: str) -> None:
    await kubelet.until(lambda: kubelet.health(DRIVER).get(("node-a", device)) == word)


def message(kubelet: Kubelet, device: str) -> str:
    return kubelet.health_reports(DRIVER)["node-a", device].message


async def test_every_device_of_a_gpu_shares_its_health(kubelet: Kubelet, idle_bench: DraBench) -> None:
    idle_bench.node.break_gpu(GPU2)

    await until_said(kubelet, "vgpu-2", "UNHEALTHY")

    health = kubelet.health(DRIVER)
    assert {device for (_, device), word in health.items() if word == "UNHEALTHY"} == {"vgpu-2", "gpu-2"}
    assert message(kubelet, "vgpu-2") == "XID 79 was reported, which requires a reboot or repair"
    idle_bench.node.reset_gpu(GPU2)
    await until_said(kubelet, "vgpu-2", "HEALTHY")
    assert message(kubelet, "vgpu-2") == ""
    assert kubelet.health_attempts(DRIVER) == 1


@pytest.mark.parametrize("poll_s", ["600"])  # three health checks would end the message
async def test_what_an_application_causes_is_told_and_no_illness(kubelet: Kubelet, idle_bench: DraBench) -> None:
    idle_bench.node.inject_event(GPU2, XID, 31)

    await kubelet.until(lambda: message(kubelet, "vgpu-2") != "")

    assert message(kubelet, "vgpu-2") == "XID 31 was reported, which is not critical"
    assert kubelet.health(DRIVER)["node-a", "vgpu-2"] == "HEALTHY"


async def test_hung_nvml_makes_every_device_unknown_until_it_responds_again(kubelet: Kubelet, idle_bench: DraBench) -> None:
    await idle_bench.dra.set_timers({timers.NVML_DEADLINE: 0.2})
    looks = (await idle_bench.dra.metrics())["vgpu_dra_gpu_looks_total"]

    async def has_new_deadline() -> bool:
        return (await idle_bench.dra.metrics())["vgpu_dra_gpu_looks_total"] > looks

    await polling.until(has_new_deadline)
    idle_bench.node.hang("*")

    await until_said(kubelet, "vgpu-2", "UNKNOWN")

    assert message(kubelet, "vgpu-2") == "NVML is not responding"
    HALF.write(idle_bench.claims)
    assert len(await idle_bench.prepare(HALF)) == 1
    await idle_bench.dra.set_timers({timers.NVML_DEADLINE: timers.NEVER_S})
    idle_bench.node.heal()
    await until_said(kubelet, "vgpu-2", "HEALTHY")


async def test_stop_waits_for_no_stream(kubelet: Kubelet, idle_bench: DraBench) -> None:
    """The drain has no deadline here, so a stop that waited for the stream would never end."""
    assert await asyncio.to_thread(idle_bench.dra.stop) == 0


async def test_many_streams_leave_room_for_prepare(kubelet: Kubelet, idle_bench: DraBench) -> None:
    streams = [idle_bench.watch_health() for _ in range(17)]
    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        reading = [group.create_task(anext(stream)) for stream in streams[:15]]
    assert all(len(task.result()) == 16 for task in reading)

    with pytest.raises(KubeletRefusal, match="16 health streams are already open"):
        await anext(streams[15])
    HALF.write(idle_bench.claims)
    assert len(await idle_bench.prepare(HALF)) == 1

    for stream in streams:
        await stream.aclose()

    async def is_free_again() -> bool:
        stream = idle_bench.watch_health()
        try:
            return bool(await anext(stream))
        except KubeletRefusal:
            return False
        finally:
            await stream.aclose()

    await polling.until(is_free_again)
