"""Only one service at a time allocates a GPU, even while it moves from dra-plugin to device-plugin with pods running."""

import json
import shutil
from pathlib import Path

from vgpu_gpus.setup import marks
from vgpu_state.files import records
from vgpu_testkit.device.bench import GPU, DeviceBench
from vgpu_testkit.dra.values import RECORD
from vgpu_testkit.kubelet.device_manager import DeviceManager
from vgpu_testkit.node.mig_driver import MigDriver

GPU5 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000005"


def write_claim(bench: DeviceBench) -> Path:
    """Leaves a claim on the node, as dra-plugin does. It has a share of GPU 5, and GPU 1. Returns its directory."""
    folder = bench.node.manager_dir / "claims" / RECORD.claim.uid
    folder.mkdir(parents=True)
    (folder / "claim.json").write_bytes(records.encode_record(RECORD))
    return folder


async def test_a_gpu_is_not_given_to_a_pod_before_its_claims_have_ended(bench: DeviceBench, kubelet: DeviceManager) -> None:
    claim = write_claim(bench)
    bench.plugin.start()
    await kubelet.has_healthy(GPU, 6)
    assert kubelet.health[GPU][GPU5].health == "Unhealthy"

    shutil.rmtree(claim)

    await kubelet.has_healthy(GPU, 8)


async def test_late_claim_withdraws_its_gpu_from_the_device_plugin(bench: DeviceBench, kubelet: DeviceManager) -> None:
    """dra-plugin may still have prepared it by the setting before."""
    bench.plugin.start()
    await kubelet.has_healthy(GPU, 8)

    write_claim(bench)

    await kubelet.has_healthy(GPU, 6)


async def test_the_operator_splits_the_gpus_of_a_node(bench: DeviceBench, kubelet: DeviceManager) -> None:
    bench.plugin.environment["VGPU_DEVICE_PLUGIN_GPUS"] = f"0,3,{GPU5}"
    bench.plugin.start()

    await kubelet.has_healthy(GPU, 3)

    assert sorted(uuid[-1] for uuid in kubelet.health[GPU]) == ["0", "3", "5"]
    owners = (await bench.plugin.debug("state"))["owners"]
    assert [owners[uuid] for uuid in sorted(owners)][:4] == ["device-plugin", "dra-plugin", "dra-plugin", "device-plugin"]


async def test_a_node_whose_last_gpu_has_moved_shows_none_at_once(bench: DeviceBench, kubelet: DeviceManager) -> None:
    """Otherwise kubelet would show the devices of an unserved resource for five more minutes."""
    bench.plugin.start()
    await kubelet.has_healthy(GPU, 8)

    predecessor = bench.plugin.succeed(VGPU_DEVICE_PLUGIN_GPUS="none")
    await kubelet.until(lambda: len(kubelet.registrations) == 2)
    predecessor.stop()

    await kubelet.until(lambda: kubelet.capacity(GPU) == 0)


async def test_mig_devices_of_a_gpu_with_dynamic_instances_are_not_opened(bench: DeviceBench, kubelet: DeviceManager) -> None:
    """An open handle could keep gpu-setup from destroying its instance. GPU 1 has moved to dra-plugin with static ones."""
    gpus = MigDriver(bench.node).gpus
    for gpu in gpus[:3]:
        bench.node.partition_gpu(gpu, (19, 0))
    for minor in (0, 2):
        marks.mark(bench.node.proc_root / f"driver/nvidia/capabilities/gpu{minor}/mig", 7)
    kill = {"function": "nvmlDeviceGetMigDeviceHandleByIndex", "gpu": gpus[2], "kill": True}
    bench.node.update_nvml(lambda state: state["faults"].append(kill))
    bench.configure(flags={"migStrategy": "mixed"})
    bench.plugin.environment["VGPU_DEVICE_PLUGIN_GPUS"] = "0"
    bench.plugin.start()

    await bench.plugin.ready()

    await kubelet.has_healthy("nvidia.com/mig-1g.10gb", 1)
    assert (await bench.plugin.debug("state"))["unreadable_gpus"] == []
    names = {device["name"] for spec in bench.node.cdi_dir.glob("*.json") for device in json.loads(spec.read_text())["devices"]}
    assert sorted(name for name in names if ":" in name) == ["0:0", "1:0"]
