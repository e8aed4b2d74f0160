"""What kubelet is told of the devices, and what containers get for them, by a real device-plugin."""

import asyncio
import json
from pathlib import Path

import pytest
from grpclib.client import Channel
from grpclib.config import Configuration
from grpclib.const import Cardinality

from vgpu_proto import deviceplugin as api
from vgpu_simulator import polling
from vgpu_simulator.polling import PATIENCE_S
from vgpu_testkit.device.bench import GPU, DeviceBench
from vgpu_testkit.dra.calls import call
from vgpu_testkit.kubelet.device_manager import AdmissionFailed, DeviceManager
from vgpu_testkit.node.topologies import HGX_H100
from vgpu_testkit.zygote import timers

XID = 8
GPUS = [f"GPU-5e5a3bb1-7d0c-4d58-9c1a-{number:012}" for number in range(8)]
MIG_1G = (19, 0)
_LEAST_WINDOW = 65535


async def start(bench: DeviceBench, kubelet: DeviceManager, *, devices: int = 8, resource: str = GPU) -> None:
    bench.plugin.start()
    await kubelet.has_healthy(resource, devices)


async def test_a_container_gets_its_gpus_by_cdi(bench: DeviceBench, kubelet: DeviceManager) -> None:
    await start(bench, kubelet)

    devices, answer = await kubelet.allocate(GPU, 2)

    assert [device.name for device in answer.cdi_devices] == [
        f"k8s.device-plugin.nvidia.com/gpu={uuid}" for uuid in sorted(devices)
    ]
    (file,) = bench.node.cdi_dir.iterdir()
    defined = {device["name"] for device in json.loads(file.read_bytes())["devices"]}
    assert devices <= defined


async def test_the_gpus_of_one_container_are_close_to_each_other(bench: DeviceBench, kubelet: DeviceManager) -> None:
    """The node has two sockets with four GPUs each."""
    bench.node.update_nvml(HGX_H100.connect)
    await start(bench, kubelet)
    await kubelet.allocate(GPU, 1)

    devices, _ = await kubelet.allocate(GPU, 4)

    assert devices == set(GPUS[4:])


async def test_gpu_with_an_error_gets_no_new_pods(bench: DeviceBench, kubelet: DeviceManager) -> None:
    await start(bench, kubelet)

    bench.node.inject_event(GPUS[2], XID, 79)
    await kubelet.has_healthy(GPU, 7)

    assert kubelet.health[GPU][GPUS[2]].health == "Unhealthy"
    assert kubelet.capacity(GPU) == 8


async def test_no_pod_gets_a_gpu_while_nvml_hangs(bench: DeviceBench, kubelet: DeviceManager) -> None:
    """The same holds for claims. A broken GPU often makes the driver hang, and must not come back by that."""
    bench.plugin.environment["VGPU_GPU_POLL"] = "0.05"
    bench.plugin.timers[timers.NVML_DEADLINE] = 0.5
    await start(bench, kubelet)
    bench.node.break_gpu(GPUS[2])
    await kubelet.has_healthy(GPU, 7)

    bench.node.hang("*")

    await kubelet.has_healthy(GPU, 0)


async def test_gpus_are_advertised_before_nvml_reports_their_topology(bench: DeviceBench, kubelet: DeviceManager) -> None:
    bench.node.hang("nvmlDeviceGetTopologyCommonAncestor")
    bench.plugin.timers[timers.TOPOLOGY_DEADLINE] = 0.01

    await start(bench, kubelet)

    bench.configure(sharing={"timeSlicing": {"resources": [{"name": GPU, "replicas": 2}]}})
    await kubelet.has_healthy(GPU, 16)


async def test_gpus_are_advertised_when_the_driver_is_loaded_late(
    bench: DeviceBench, kubelet: DeviceManager, native: Path
) -> None:
    bench.plugin.environment["VGPU_GPU_POLL"] = "0.05"
    bench.node.unload_driver()
    bench.plugin.start()
    await bench.plugin.ready(path="/debug/state")

    async def has_found_no_driver() -> bool:
        return bool((await bench.plugin.debug("state"))["gpu_fault"] == "NVML error: Driver Not Loaded")

    await polling.until(has_found_no_driver)

    bench.node.load_driver("550.90.07", native=native)

    await kubelet.has_healthy(GPU, 8)


async def test_replicas_of_a_gpu_become_unhealthy_together(bench: DeviceBench, kubelet: DeviceManager) -> None:
    bench.configure(sharing={"timeSlicing": {"resources": [{"name": GPU, "replicas": 4}]}})
    await start(bench, kubelet, devices=32)
    before = kubelet.messages[GPU]

    bench.node.inject_event(GPUS[2], XID, 79)
    await kubelet.has_healthy(GPU, 28)

    assert kubelet.messages[GPU] == before + 1


async def test_a_container_may_have_one_replica_if_the_settings_say_so(bench: DeviceBench, kubelet: DeviceManager) -> None:
    sharing = {"failRequestsGreaterThanOne": True, "resources": [{"name": GPU, "replicas": 4}]}
    bench.configure(sharing={"timeSlicing": sharing})
    await start(bench, kubelet, devices=32)

    await kubelet.allocate(GPU, 1)
    with pytest.raises(AdmissionFailed, match=r"requests 2 of nvidia\.com/gpu, but the maximum is 1"):
        await kubelet.allocate(GPU, 2)


async def test_a_new_configuration_disturbs_only_what_it_changes(bench: DeviceBench, kubelet: DeviceManager) -> None:
    bench.node.partition_gpu(GPUS[0], MIG_1G)
    bench.configure(flags={"migStrategy": "mixed"})
    await start(bench, kubelet, devices=7)
    await kubelet.has_healthy("nvidia.com/mig-1g.10gb", 1)

    sharing = {"timeSlicing": {"resources": [{"name": "nvidia.com/mig-1g.10gb", "replicas": 3}]}}
    bench.configure(flags={"migStrategy": "mixed"}, sharing=sharing)
    await kubelet.has_healthy("nvidia.com/mig-1g.10gb", 3)

    assert sorted(kubelet.registrations) == ["nvidia.com/gpu", "nvidia.com/mig-1g.10gb"]


async def test_a_wrong_configuration_leaves_the_one_before_in_force(bench: DeviceBench, kubelet: DeviceManager) -> None:
    await start(bench, kubelet)

    bench.config.write_text("version: v1\nflags:\n  migStrategy: most\n")
    async with asyncio.timeout(PATIENCE_S):
        while (await bench.plugin.metrics())["vgpu_device_plugin_settings_fault"] == 0:
            await asyncio.sleep(0.1)

    fault = (await bench.plugin.debug("state"))["settings_fault"]
    assert "line 3" in fault
    assert "migStrategy" in fault
    assert kubelet.allocatable(GPU) == 8


async def test_a_configuration_that_was_never_right_shows_in_the_metrics(bench: DeviceBench) -> None:
    bench.config.write_text("version: v1\nflags:\n  migStrategy: most\n")

    async def is_told() -> bool:
        return bench.plugin.debug_socket.exists() and (await bench.plugin.metrics())["vgpu_device_plugin_settings_fault"] == 1

    bench.plugin.start()
    await polling.until(is_told)


async def test_resource_that_is_no_longer_advertised_loses_its_devices_immediately(
    bench: DeviceBench, kubelet: DeviceManager
) -> None:
    bench.node.partition_gpu(GPUS[0], MIG_1G)
    bench.configure(flags={"migStrategy": "mixed"})
    await start(bench, kubelet, devices=1, resource="nvidia.com/mig-1g.10gb")

    bench.configure(flags={"migStrategy": "none"})

    await kubelet.until(lambda: kubelet.capacity("nvidia.com/mig-1g.10gb") == 0)
    await kubelet.has_healthy(GPU, 8)


async def test_garbage_ends_its_call_and_nothing_else(bench: DeviceBench, kubelet: DeviceManager) -> None:
    await start(bench, kubelet)
    (socket,) = kubelet.endpoints(GPU)
    unknown = api.AllocateRequest(container_requests=[api.ContainerAllocateRequest(devices_ids=["GPU-0", "x" * 5000])])
    nothing = api.AllocateRequest(container_requests=[api.ContainerAllocateRequest()])

    for request, words in ((unknown, "no longer has device"), (nothing, "lists no device")):
        with pytest.raises(Exception, match=words):
            await call(socket, "/v1beta1.DevicePlugin/Allocate", request, api.AllocateResponse)
    for size in (-1, 0, 9, 2**31 - 1):
        asked = api.ContainerPreferredAllocationRequest(available_deviceIDs=GPUS, allocation_size=size)
        request = api.PreferredAllocationRequest(container_requests=[asked])
        found = await call(socket, "/v1beta1.DevicePlugin/GetPreferredAllocation", request, api.PreferredAllocationResponse)
        assert isinstance(found, api.PreferredAllocationResponse)
        assert found.container_responses[0].deviceIDs == []

    assert kubelet.allocatable(GPU) == 8


async def test_stream_that_is_never_read_delays_no_other_client(bench: DeviceBench, kubelet: DeviceManager) -> None:
    """800 devices are more than fits between two messages, so the second one has no room."""
    bench.configure(sharing={"timeSlicing": {"resources": [{"name": GPU, "replicas": 100}]}})
    await start(bench, kubelet, devices=800)
    (socket,) = kubelet.endpoints(GPU)
    least = Configuration(http2_connection_window_size=_LEAST_WINDOW, http2_stream_window_size=_LEAST_WINDOW)
    channel = Channel(path=str(socket), config=least)
    async with channel.request(
        "/v1beta1.DevicePlugin/ListAndWatch", Cardinality.UNARY_STREAM, api.Empty, api.ListAndWatchResponse
    ) as silent:
        await silent.send_message(api.Empty(), end=True)

        for healthy, uuid in ((700, GPUS[2]), (600, GPUS[3]), (500, GPUS[4])):
            bench.node.inject_event(uuid, XID, 79)
            await kubelet.has_healthy(GPU, healthy)
        await kubelet.allocate(GPU, 1)
        await silent.cancel()
    channel.close()

    assert bench.plugin.stop() == 0
