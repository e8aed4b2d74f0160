"""Claims on a GPU that NVML has lost are rejected by name. All other claims keep working, even after dra-plugin restarts."""

import json

import pytest
from grpclib.const import Status
from grpclib.exceptions import GRPCError

from vgpu_simulator import polling
from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_testkit.dra.bench import Container, DraBench, half_a_gpu

WELL = half_a_gpu("well", device="vgpu-5", uid="11111111-0f8a-4f57-9d0e-6a6d1b2c7e10")
LOST = half_a_gpu("lost", device="vgpu-2", uid="22222222-0f8a-4f57-9d0e-6a6d1b2c7e10")


async def until_lost(bench: DraBench, uuid: str) -> None:
    async def is_lost() -> bool:
        return uuid in (await bench.dra.debug("state"))["lost_gpus"]

    await polling.until(is_lost)


@pytest.fixture
async def lost_uuid(bench: DraBench) -> str:
    """Prepares both claims, then loses the GPU of LOST and restarts dra-plugin."""
    for manifest in (WELL, LOST):
        manifest.write(bench.claims)
    await bench.start()
    await bench.prepare(WELL, LOST)
    uuid: str = json.loads(bench.node.nvml_state.read_text())["gpus"][2]["uuid"]
    bench.node.lose_gpu(uuid)
    bench.dra.kill()
    await bench.start()
    return uuid


@pytest.mark.usefixtures("lost_uuid")
async def test_claims_of_the_other_gpus_are_prepared_and_their_containers_start(bench: DraBench) -> None:
    await bench.prepare(WELL)

    answer = await bench.ensure(WELL, Container())

    assert answer.partition == Container().partition
    assert (await bench.dra.debug("state"))["unreadable_gpus"] == ["GPU at NVML index 2: GPU is lost"]
    assert (await bench.dra.metrics())["vgpu_dra_unreadable_gpus"] == 1


async def test_claim_of_the_lost_gpu_is_rejected_by_its_name(bench: DraBench, lost_uuid: str) -> None:
    with pytest.raises(GRPCError, match=f"GPU {lost_uuid} of request gpu is no longer"):
        await bench.ensure(LOST, Container())

    with pytest.raises(KubeletRefusal, match=r"device vgpu-2 .* vgpu-0, vgpu-1, vgpu-3"):
        await bench.prepare(LOST)


async def test_what_is_prepared_on_a_gpu_outlives_its_loss_and_nothing_new_begins_there(bench: DraBench) -> None:
    bench.dra.environment["VGPU_GPU_POLL"] = "0.05"
    later = half_a_gpu("later", device="vgpu-2", uid="33333333-0f8a-4f57-9d0e-6a6d1b2c7e10")
    for manifest in (LOST, later):
        manifest.write(bench.claims)
    await bench.start()
    devices = await bench.prepare(LOST)
    held = await bench.ensure(LOST, Container())
    uuid: str = json.loads(bench.node.nvml_state.read_text())["gpus"][2]["uuid"]
    bench.node.lose_gpu(uuid)
    await until_lost(bench, uuid)

    with pytest.raises(KubeletRefusal, match=f"GPU {uuid} of request gpu is lost: NVML cannot reach it now"):
        await bench.prepare(later)
    with pytest.raises(GRPCError, match=f"GPU {uuid} of request gpu is lost") as rejection:
        await bench.ensure(LOST, Container().again())
    assert rejection.value.status is Status.UNAVAILABLE
    assert await bench.prepare(LOST) == devices
    assert await bench.ensure(LOST, Container()) == held

    bench.node.heal()
    await until_lost_no_more(bench)
    assert len(await bench.prepare(later)) == 1


async def until_lost_no_more(bench: DraBench) -> None:
    async def is_back() -> bool:
        return not (await bench.dra.debug("state"))["lost_gpus"]

    await polling.until(is_back)
