"""dra-plugin on a file system that is really full. Needs root, which may mount one."""

import asyncio
import fcntl
import os
import signal
import socket
import uuid
from collections.abc import Iterator
from dataclasses import replace

import pytest
from grpclib.const import Status
from grpclib.exceptions import GRPCError

from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_simulator.node.manifests import Consumer, PodManifest
from vgpu_state.files import pids, vgpu_config
from vgpu_testkit.dra.bench import Container, DraBench, half_a_gpu
from vgpu_testkit.dra.eager_operations import WITHOUT_NRI
from vgpu_testkit.dra.extensions import extension
from vgpu_testkit.faults import trees
from vgpu_testkit.faults.small_disk import SmallDisk, small_disk

pytestmark = pytest.mark.privileged

CONTAINER = Container()
PODS = tuple(
    PodManifest(name=claim, uid=CONTAINER.pod_uid, containers=(Consumer(name="train", uses={claim: ()}),))
    for claim in ("prepared", "refused")
)
PREPARED = replace(half_a_gpu("prepared", device="vgpu-1", uid="11111111-0f8a-4f57-9d0e-6a6d1b2c7e10"), reserved_for=PODS[:1])
REJECTED = replace(half_a_gpu("refused", device="vgpu-2", uid="22222222-0f8a-4f57-9d0e-6a6d1b2c7e10"), reserved_for=PODS[1:])

EXHAUSTED = pytest.mark.parametrize("of", ["blocks", "inodes"])


@pytest.fixture
def disk(bench: DraBench) -> Iterator[SmallDisk]:
    """The file system of the state directory."""
    with small_disk(bench.node.manager_dir) as mounted:
        yield mounted
        bench.dra.kill()


@pytest.fixture
async def small(bench: DraBench, disk: SmallDisk, request: pytest.FixtureRequest) -> DraBench:
    """PREPARED is prepared. A test's parameter are further variables of dra-plugin."""
    bench.dra.environment |= getattr(request, "param", {})
    for manifest in (PREPARED, REJECTED, *PODS):
        manifest.write(bench.claims)
    await bench.start()
    await bench.prepare(PREPARED)
    return bench


async def start_container(bench: DraBench) -> None:
    await bench.ensure(PREPARED, CONTAINER)
    bench.run(CONTAINER)
    await bench.record_start(CONTAINER)


def listed(bench: DraBench) -> tuple[int, ...]:
    (path,) = bench.claim_dir(PREPARED).glob("*/config/pids.config")
    return pids.decode_pids(path.read_bytes())


async def test_full_disk_fails_new_work_and_keeps_existing_state(small: DraBench, disk: SmallDisk) -> None:
    before = small.picture()

    with disk.full():
        with pytest.raises(KubeletRefusal, match=rf"{small.claim_dir(REJECTED)}\S*: ENOSPC \(No space left on device\)"):
            await small.prepare(REJECTED)
        with pytest.raises(GRPCError, match=r"config/vgpu.config: ENOSPC|binding.json: ENOSPC|_train: ENOSPC") as rejection:
            await small.ensure(PREPARED, CONTAINER)
        assert rejection.value.status is Status.INTERNAL
        assert trees.halves(*small.roots) == []
        await small.prepare(PREPARED)

    await small.until_trash_is_empty()
    assert small.picture() == before
    await small.prepare(REJECTED)
    await small.ensure(PREPARED, CONTAINER)


@EXHAUSTED
async def test_running_container_gets_new_pid_lists(small: DraBench, disk: SmallDisk, of: str) -> None:
    await start_container(small)

    with disk.full(of):
        for processes in (tuple(range(4_000_000, 4_000_500)), (77, 4_000_000), (5,), (5, 600)):
            assert await small.record_pids(PREPARED, CONTAINER, *processes)
            assert listed(small) == processes
        assert not await small.record_pids(PREPARED, CONTAINER, 5, 600)

    await small.record_pids(PREPARED, CONTAINER, 5, 601)
    assert (small.claim_dir(PREPARED) / CONTAINER.partition / "config/pids.config").read_bytes() == b"5\n601\n"


async def test_container_that_keeps_its_pid_list_locked_does_not_block_the_update(small: DraBench, disk: SmallDisk) -> None:
    await start_container(small)

    with disk.full(), (small.claim_dir(PREPARED) / CONTAINER.partition / "config/pids.config").open() as file:
        fcntl.flock(file, fcntl.LOCK_SH)
        await small.record_pids(PREPARED, CONTAINER, 7)

    assert listed(small) == (7,)


@EXHAUSTED
@pytest.mark.parametrize("is_from_0_2_0", [False, True])
@pytest.mark.parametrize("small", [WITHOUT_NRI], indirect=True, ids=["without NRI"])
async def test_first_process_of_a_running_container_registers(
    small: DraBench, disk: SmallDisk, of: str, is_from_0_2_0: bool
) -> None:
    if is_from_0_2_0:
        for spare in list(small.claim_dir(PREPARED).glob("*/.spare-*")):
            spare.unlink()
        await small.prepare(PREPARED)  # restores the files, as a start does
    small.create(PREPARED, CONTAINER)
    small.run(CONTAINER)

    with disk.full(of):
        await small.prepare(PREPARED)
        await small.register(PREPARED, CONTAINER)

        assert (listed(small), trees.halves(*small.roots)) == ((CONTAINER.pid,), [])
        small.dra.kill()
        await small.start()
        assert [partition["container_id"] for partition in await small.dra.debug("partitions")] == [CONTAINER.runtime_id]


@EXHAUSTED
@pytest.mark.parametrize("small", [{}, WITHOUT_NRI], indirect=True, ids=["with NRI", "without NRI"])
@pytest.mark.parametrize("event", ["nothing", "restart", "reboot"])
async def test_full_disk_still_lets_claims_go(small: DraBench, disk: SmallDisk, of: str, event: str) -> None:
    with disk.full(of):
        if event != "nothing":
            small.dra.kill()
            if event == "reboot":
                small.host.boot(str(uuid.uuid4()))
            await small.start()

        await small.unprepare(PREPARED)

        assert not small.claim_dir(PREPARED).exists()
        assert not small.cdi_devices(PREPARED)


async def test_second_start_after_a_reboot_on_a_full_disk_is_no_reboot(small: DraBench, disk: SmallDisk) -> None:
    """Only a reboot allows deleting a claim whose record is corrupt."""
    with disk.full():
        small.dra.kill()
        small.host.boot(str(uuid.uuid4()))
        await small.start()
    await small.prepare(PREPARED)
    small.dra.kill()
    (small.claim_dir(PREPARED) / "claim.json").write_text("{")

    await small.start()

    with pytest.raises(KubeletRefusal, match="is quarantined"):
        await small.prepare(PREPARED)


@EXHAUSTED
async def test_extension_of_a_running_container_is_unprepared(small: DraBench, disk: SmallDisk, of: str) -> None:
    more = extension(device="vgpu-1")
    more.write(small.claims)
    await start_container(small)
    await small.prepare(more)

    with disk.full(of):
        await small.unprepare(more)

    limits = vgpu_config.decode_limits((small.claim_dir(PREPARED) / CONTAINER.partition / "config/vgpu.config").read_bytes())
    assert (limits.slots[1].memory_bytes >> 30, small.claim_dir(more).exists()) == (8, False)


async def test_rolling_update_without_inodes_keeps_the_registration_socket(small: DraBench, disk: SmallDisk) -> None:
    await start_container(small)
    directory = os.open(small.claim_dir(PREPARED) / CONTAINER.partition / "registry", os.O_PATH)  # the path is too long

    with disk.full("inodes"), socket.socket(socket.AF_UNIX) as client:
        predecessor = small.dra.succeed()
        await small.dra.stands_by()
        await asyncio.to_thread(predecessor.end, signal.SIGTERM)
        await small.serving()

        assert client.connect_ex(f"/proc/self/fd/{directory}/socket.sock") == 0
        small.end(CONTAINER)
        await small.unprepare(PREPARED)
    os.close(directory)
