"""A real device-plugin with as many replicas as kubelet can receive, and with more."""

from vgpu_proto import deviceplugin as api
from vgpu_simulator import polling
from vgpu_testkit.device.bench import GPU, DeviceBench
from vgpu_testkit.kubelet.device_manager import DeviceManager

KUBELET_LIMIT = 4_194_304
MOST = 8905
XID = 8


def configure(bench: DeviceBench, replicas: int) -> None:
    bench.configure(sharing={"timeSlicing": {"resources": [{"name": GPU, "replicas": replicas}]}})


def message_bytes(kubelet: DeviceManager) -> int:
    return api.ListAndWatchResponse(devices=kubelet.health[GPU].values()).ByteSize()


async def test_the_longest_list_is_served_also_when_a_gpu_fails(bench: DeviceBench, kubelet: DeviceManager) -> None:
    configure(bench, MOST)
    bench.plugin.start()
    await kubelet.has_healthy(GPU, 8 * MOST)

    devices, _ = await kubelet.allocate(GPU, 8)

    assert len({device_id.partition("::")[0] for device_id in devices}) == 8
    assert 0 <= KUBELET_LIMIT - message_bytes(kubelet) < message_bytes(kubelet) / MOST
    bench.node.inject_event("GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000002", XID, 79)
    await kubelet.has_healthy(GPU, 7 * MOST)
    assert message_bytes(kubelet) <= KUBELET_LIMIT


async def test_a_longer_list_makes_the_plugin_unready_until_it_is_corrected(bench: DeviceBench, kubelet: DeviceManager) -> None:
    bench.plugin.start()
    await bench.plugin.ready()

    for replicas in (MOST + 1, 10**12):
        configure(bench, replicas)

        async def is_reported(count: int = replicas) -> bool:
            return f"{count} replicas" in (await bench.plugin.answer("/readyz"))[1]

        await polling.until(is_reported)
        status, text = await bench.plugin.answer("/readyz")
        assert status == 503
        assert f"of 8 devices exceed the 4 MiB that kubelet accepts in a device list; set replicas to at most {MOST}" in text

    configure(bench, 2)
    await kubelet.has_healthy(GPU, 16)
    await bench.plugin.ready()
