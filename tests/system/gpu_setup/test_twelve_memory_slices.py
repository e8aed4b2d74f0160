"""gpu-setup and dra-plugin on two RTX PRO 6000, whose MIG placements span twelve memory slices."""

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_dra.claims.hardware.gpu_setup_client import SetupClient
from vgpu_simulator.node.daemons import Daemon
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import ClaimUid, GpuUuid
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import DraBench, make_bench
from vgpu_testkit.node.mig_driver import MigDriver

A, B = (ClaimUid(f"3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e1{index}") for index in range(2))
ONE_G, ONE_G_GFX, TWO_G, FOUR_G = 14, 47, 5, 0


@pytest.fixture
def idle_bench(short_dir: Path, native: Path) -> Iterator[DraBench]:
    bench = make_bench(short_dir, native=native, fixture="rtx-pro-6000")
    yield bench
    bench.dra.kill()


def test_instances_are_created_beyond_the_eighth_memory_slice(setup: Daemon, client: SetupClient, driver: MigDriver) -> None:
    gpu = GpuUuid(driver.gpus[0])
    driver.create(gpu, ONE_G_GFX, 3)
    setup.start()
    asyncio.run(setup.ready())

    small = client.ensure_instance(A, gpu, profile_id=ONE_G, start=9)
    with pytest.raises(PreconditionFailed, match=r"2g\.48gb at memory slice 6 .* overlaps GPU instance 6 "):
        client.ensure_instance(B, gpu, profile_id=TWO_G, start=6)
    client.release(A)
    large = client.ensure_instance(B, gpu, profile_id=TWO_G, start=6)

    assert [(placement.profile, placement.slices) for placement in (small, large)] == [
        ("1g.24gb", range(9, 12)),
        ("2g.48gb", range(6, 12)),
    ]
    assert driver.placements(gpu) == [(ONE_G_GFX, 3), (TWO_G, 6)]


async def test_device_with_all_memory_slices_is_published_beside_another_gpu(bench: DraBench, server: ApiServer) -> None:
    bench.node.partition_gpu(MigDriver(bench.node).gpus[1], (FOUR_G, 0))

    await bench.start()
    await server.until(lambda: server.watches == 1)

    counter_sets, *others = (resource_slice["spec"] for resource_slice in server.slices)
    memory = {device["name"]: device["capacity"]["memory"]["value"] for spec in others for device in spec["devices"]}
    assert [len(counter_set["counters"]) for counter_set in counter_sets["sharedCounters"]] == [8, 12]
    assert memory == {"vgpu-0": "97250Mi", "gpu-0": "97887Mi", "gpu-1-mig-0-0-12": "95Gi"}
