"""A node whose disk is full or read-only gets no new GPU pods, says why, and recovers by itself. Needs root."""

from collections.abc import Iterator

import pytest

from vgpu_simulator import polling
from vgpu_simulator.node.daemons import read_page
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import DraBench
from vgpu_testkit.faults.small_disk import SmallDisk, small_disk

pytestmark = pytest.mark.privileged

KEY = "manager.nvidia.com/disk-unwritable"
GPUS = sorted(f"{kind}-{minor}" for kind in ("gpu", "vgpu") for minor in range(8))


@pytest.fixture
def disk(idle_bench: DraBench, request: pytest.FixtureRequest) -> Iterator[SmallDisk]:
    idle_bench.dra.environment["VGPU_GPU_POLL"] = "0.05"
    with small_disk(getattr(idle_bench.node, getattr(request, "param", "manager_dir"))) as mounted:
        yield mounted
        idle_bench.dra.kill()


def taints(server: ApiServer) -> dict[str, list[tuple[str, str, str]]]:
    devices = [device for resource_slice in server.slices for device in resource_slice["spec"].get("devices", [])]
    return {device["name"]: [(t["key"], t["value"], t["effect"]) for t in device.get("taints", [])] for device in devices}


def notes(server: ApiServer) -> list[str]:
    return [event["message"] for event in server.events.of("Node") if event["reason"] == "VgpuDiskUnwritable"]


@pytest.mark.parametrize("of", ["blocks", "inodes"])
@pytest.mark.parametrize("disk", ["manager_dir", "cdi_dir"], indirect=True)
async def test_devices_are_tainted_while_it_is_full(idle_bench: DraBench, server: ApiServer, disk: SmallDisk, of: str) -> None:
    await idle_bench.start()
    await server.until(lambda: taints(server) == {name: [] for name in GPUS})

    with disk.full(of):
        await server.until(lambda: taints(server) == {name: [(KEY, "ENOSPC", "NoSchedule")] for name in GPUS})
        await server.until(lambda: notes(server) != [])
        metrics = (await read_page(idle_bench.dra.debug_socket, "/metrics"))[1]

    assert notes(server) == [
        f"cannot write to {disk.root}: ENOSPC (No space left on device); the node accepts no new GPU pods until its file system "
        "is writable and has free blocks and inodes"
    ]
    assert f'\nvgpu_dra_tainted_gpus{{effect="NoSchedule",key="{KEY}"}} 8.0\n' in metrics
    await server.until(lambda: taints(server) == {name: [] for name in GPUS})


@pytest.mark.parametrize("disk", ["cdi_dir"], indirect=True)  # the writer lock keeps the state directory from being remounted
async def test_read_only_disk_taints_the_first_slices(idle_bench: DraBench, server: ApiServer, disk: SmallDisk) -> None:
    idle_bench.dra.environment |= {"VGPU_GPU_POLL": "600", "VGPU_ADMIN_DEVICE": "true"}

    with disk.read_only():
        await idle_bench.start()
        await server.until(lambda: server.watches == 1 and notes(server) != [])

    assert taints(server) == {name: [(KEY, "EROFS", "NoSchedule")] for name in (*GPUS, "admin")}
    assert notes(server)[0].startswith(f"cannot write to {disk.root}: EROFS (Read-only file system);")


async def test_cluster_without_device_taints_loses_the_devices(idle_bench: DraBench, server: ApiServer, disk: SmallDisk) -> None:
    server.gates.device_taints = False
    await idle_bench.start()
    await server.until(lambda: sorted(taints(server)) == GPUS)

    with disk.full():
        await server.until(lambda: taints(server) == {} and notes(server) != [])

    await server.until(lambda: sorted(taints(server)) == GPUS)


async def test_start_without_inodes_is_completed_later(idle_bench: DraBench, server: ApiServer, disk: SmallDisk) -> None:
    await idle_bench.start()
    idle_bench.dra.kill()
    idle_bench.host.boot("22222222-2222-4222-8222-222222222222")
    boot = disk.root / "boot-id"

    async def is_complete() -> bool:
        return boot.exists()

    with disk.full("inodes"):
        await idle_bench.start()
        assert not boot.exists()

    await polling.until(is_complete)
    assert boot.read_text() == "22222222-2222-4222-8222-222222222222"
