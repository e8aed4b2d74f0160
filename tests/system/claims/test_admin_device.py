"""The device `admin` at a real dra-plugin: all GPUs of a busy node, for claims with adminAccess only."""

import uuid

from vgpu_simulator.node.manifests import Manifest, whole
from vgpu_testkit.dra.bench import DraBench, half_a_gpu, kubelet_claim

DCGM = Manifest(name="dcgm", shares=(whole("gpus", "admin", has_admin_access=True),))
BUSY = Manifest(name="busy", shares=(whole("whole", "gpu-2"), whole("slice", "gpu-3-mig-19-2-1")))
GPU = "GPU-5e5a3bb1-7d0c-4d58-9c1a-00000000000"


def nodes(bench: DraBench) -> set[str]:
    """The claim's device nodes, without those that every claim gets."""
    found = {node["path"] for device in bench.cdi_devices(DCGM) for node in device["containerEdits"]["deviceNodes"]}
    return found - {"/dev/nvidiactl", "/dev/nvidia-uvm", "/dev/nvidia-uvm-tools"}


async def test_gets_every_gpu_beside_other_claims_and_occupies_none(bench: DraBench) -> None:
    bench.node.partition_gpu(f"{GPU}3", (19, 2))
    for claim in (DCGM, BUSY, half_a_gpu()):
        claim.write(bench.claims)
    await bench.start()
    await bench.prepare(half_a_gpu())

    (device,) = await bench.prepare(DCGM)

    assert (device.device_name, device.request_names) == ("admin", ("gpus",))
    assert [name.rpartition("=")[2] for name in device.cdi_device_ids] == [f"{DCGM.uid}-gpus-admin-{n}" for n in range(8)]
    # The driver's minor 2 is mig/monitor. Minor 1, mig/config, would allow destroying instances.
    assert nodes(bench) == {*(f"/dev/nvidia{n}" for n in range(8)), "/dev/nvidia-caps/nvidia-cap2"}
    assert len(await bench.prepare(BUSY)) == 2
    assert await bench.prepare(DCGM) == [device]
    await bench.unprepare(DCGM)
    assert nodes(bench) == set()


async def test_is_rejected_without_admin_access(bench: DraBench) -> None:
    claim = Manifest(name="greedy", shares=(whole("gpus", "admin"),))
    claim.write(bench.claims)
    await bench.start()

    answer = (await bench.answers(kubelet_claim(claim)))[claim.uid]

    assert "requires adminAccess: true" in answer.error
    assert (bench.cdi_devices(claim), bench.claim_dir(claim).exists()) == ([], False)


async def test_has_only_our_gpus_and_follows_them_after_a_reboot(bench: DraBench) -> None:
    DCGM.write(bench.claims)
    bench.dra.environment |= {"VGPU_GPUS": "0,1", "VGPU_DEVICE_PLUGIN_GPUS": "1"}
    await bench.start()
    await bench.prepare(DCGM)
    assert {node for node in nodes(bench) if "cap" not in node} == {"/dev/nvidia0", "/dev/nvidia1"}
    bench.dra.kill()
    bench.host.boot(str(uuid.uuid4()))
    bench.dra.environment["VGPU_GPUS"] = "1,2,3"
    await bench.start()

    await bench.prepare(DCGM)

    assert {node for node in nodes(bench) if "cap" not in node} == {"/dev/nvidia1", "/dev/nvidia2", "/dev/nvidia3"}


async def test_quarantined_claim_blocks_no_gpu(bench: DraBench) -> None:
    for claim in (DCGM, half_a_gpu()):
        claim.write(bench.claims)
    await bench.start()
    await bench.prepare(DCGM)
    bench.dra.kill()
    (bench.claim_dir(DCGM) / "claim.json").write_text("{")
    await bench.start()

    assert [device.device_name for device in await bench.prepare(half_a_gpu())] == ["vgpu-5"]
