"""Claims whose devices are set up at Prepare are released on a full disk, and on a full /run. Needs root."""

import asyncio
import errno
from collections.abc import AsyncIterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path

import pytest

from vgpu_simulator import polling
from vgpu_simulator.kubelet.values import CallFailed
from vgpu_simulator.node.manifests import Manifest, whole
from vgpu_testkit import gpu_setup
from vgpu_testkit.device.mps import H100, MpsPod
from vgpu_testkit.dra.bench import DraBench, half_a_gpu
from vgpu_testkit.faults.crash_control import CrashControl
from vgpu_testkit.faults.small_disk import SmallDisk, small_disk
from vgpu_testkit.mig_bench import MigBench
from vgpu_testkit.sharing import config, mps, time_slicing

pytestmark = pytest.mark.privileged

INSTANCE = "gpu-0-mig-14-0-2"
DYNAMIC = Manifest(name="dynamic", shares=(whole("gpu", INSTANCE),), uid="11111111-0f8a-4f57-9d0e-6a6d1b2c7e10")
SLICED = Manifest(name="sliced", shares=(whole("gpu", "gpu-2"),), config=(config(time_slicing("Long")),))
WITNESS = half_a_gpu()
CLAIMS = (
    DYNAMIC,
    SLICED,
    Manifest(name="mps", shares=(whole("gpu", "gpu-3"),), config=(config(mps()),)),
    Manifest(name="whole", shares=(whole("gpu", "gpu-4"),)),
    Manifest(name="static", shares=(whole("gpu", "gpu-1-mig-19-6-1"),)),
    Manifest(name="admin", shares=(whole("gpus", "admin", has_admin_access=True),)),
    WITNESS,
)
STATIC = ["gpu-1-mig-19-6-1"]


@dataclass
class Node:
    mig: MigBench
    pod: MpsPod
    state_disk: SmallDisk
    run_disks: list[SmallDisk]

    def devices(self) -> tuple[list[str], str, list[int]]:
        """The MIG instances, the time slice of GPU 2, and the GPUs in exclusive mode."""
        return sorted(self.mig.devices()), self.mig.driver.time_slice(H100[2]), self.pod.inside.exclusive_gpus()


@pytest.fixture
async def node(bench: DraBench, native: Path, short_dir: Path) -> AsyncIterator[Node]:
    with ExitStack() as stack:
        directories = (bench.node.manager_dir, bench.node.cdi_dir, gpu_setup.directory(bench.node), short_dir / "m")
        state_disk, *run_disks = (stack.enter_context(small_disk(directory)) for directory in directories)
        mig, pod = MigBench(bench, native=native, poll_s=600), MpsPod(bench.node, short_dir / "m/mps")
        stack.callback(pod.power_off)
        stack.callback(mig.kill)
        mig.driver.create(mig.gpus[1], 19, 6)
        bench.dra.environment |= {"VGPU_MPS_DIR": str(pod.root), "VGPU_HOST_MPS_DIR": "/run/nvidia/mps"}
        for claim in CLAIMS:
            claim.write(bench.claims)
        yield Node(mig, pod, state_disk, run_disks)


@pytest.mark.parametrize("of", ["blocks", "inodes"])
@pytest.mark.parametrize("place", ["state directory", "/run"])
async def test_every_kind_of_claim_is_unprepared(node: Node, place: str, of: str) -> None:
    bench = node.mig.bench
    await node.pod.start()
    await node.mig.start()
    await bench.prepare(*CLAIMS)
    assert node.devices() == ([INSTANCE, *STATIC], "Long", [3])

    with ExitStack() as full:
        disks = node.run_disks if place == "/run" else [node.state_disk]
        for disk in disks:
            full.enter_context(disk.full(of))
        errors = {claim.name: error for claim in CLAIMS if (error := await node.mig.unprepare(claim))}

        assert errors == {}
        assert node.devices() == (STATIC, "Default", [])
        assert [claim.name for claim in CLAIMS if bench.claim_dir(claim).exists() or bench.cdi_devices(claim)] == []

    await bench.prepare(*CLAIMS)
    assert node.devices() == ([INSTANCE, *STATIC], "Long", [3])


async def test_claims_are_unprepared_over_quota_where_no_write_succeeds(node: Node, control: CrashControl) -> None:
    await node.mig.start()
    await node.mig.bench.prepare(DYNAMIC, SLICED)

    control.fail_from(1, errno.EDQUOT)

    assert [await node.mig.unprepare(claim) for claim in (DYNAMIC, SLICED)] == ["", ""]
    assert node.devices() == (STATIC, "Default", [])


@pytest.mark.parametrize("of", ["blocks", "inodes"])
async def test_restart_does_not_set_up_a_half_released_claim_again(node: Node, control: CrashControl, of: str) -> None:
    mig, bench, interrupted = node.mig, node.mig.bench, []
    await mig.start()

    for number in count(1):
        await bench.prepare(DYNAMIC, WITNESS)
        await bench.until_trash_is_empty()
        with node.state_disk.full(of):
            control.kill_before(number)
            with suppress(CallFailed):
                await mig.unprepare(DYNAMIC)
            if not bench.claim_dir(DYNAMIC).exists():
                break
            await polling.until(lambda: asyncio.to_thread(lambda: bench.dra.has_ended))
            control.disarm()
            interrupted.append(sorted(mig.devices()))
            await restart_and_restore(mig)

            assert sorted(mig.devices()) == interrupted[-1], number
            assert (await mig.unprepare(DYNAMIC), mig.devices()) == ("", STATIC), number
            await bench.unprepare(WITNESS)

    assert (interrupted[0], interrupted[-1]) == ([INSTANCE, *STATIC], STATIC)


async def restart_and_restore(mig: MigBench) -> None:
    """Returns when dra-plugin has restored all claims. WITNESS is the last, and has lost its CDI spec."""
    (mig.bench.node.cdi_dir / "k8s.manager.nvidia.com-claim_shared.vgpu.json").unlink()
    await mig.start()
    await polling.until(lambda: asyncio.to_thread(lambda: bool(mig.bench.cdi_devices(WITNESS))))


async def test_gpu_setup_saves_a_release_once_there_is_space(node: Node) -> None:
    mig, journal = node.mig, gpu_setup.directory(node.mig.bench.node) / "journal.json"
    mig.setup.environment["VGPU_USAGE_POLL"] = "0.05"
    await mig.start()
    await mig.bench.prepare(SLICED)

    with node.run_disks[1].full():
        assert await mig.unprepare(SLICED) == ""
        assert SLICED.uid in journal.read_text()

    await polling.until(lambda: asyncio.to_thread(lambda: SLICED.uid not in journal.read_text()))


async def test_release_that_gpu_setup_forgot_in_a_crash_is_repeated(node: Node) -> None:
    mig = node.mig
    await mig.start()
    await mig.bench.prepare(DYNAMIC, SLICED)

    with node.run_disks[1].full():
        await mig.bench.unprepare(DYNAMIC, SLICED)
        mig.kill()
        mig.setup.start()
        await polling.until(lambda: asyncio.to_thread(lambda: node.devices()[1] == "Long"))
        mig.bench.dra.timers["vgpu_dra.claims.upkeep:Housekeeping.serve.every_s"] = 0.05
        await mig.bench.start()

        await polling.until(lambda: asyncio.to_thread(lambda: node.devices() == (STATIC, "Default", [])))
