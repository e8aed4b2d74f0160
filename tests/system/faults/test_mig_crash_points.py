"""dra-plugin or gpu-setup is killed at each step of a claim with dynamic MIG devices. No instance is left behind."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from pathlib import Path

import pytest

from vgpu_simulator.kubelet.values import CallFailed
from vgpu_simulator.node.daemons import Daemon
from vgpu_simulator.node.manifests import Manifest
from vgpu_simulator.polling import PATIENCE_S
from vgpu_testkit import gpu_setup
from vgpu_testkit.dra.bench import DraBench
from vgpu_testkit.faults import trees
from vgpu_testkit.faults.crash_control import CrashControl
from vgpu_testkit.mig_bench import MigBench

FOREIGN, OURS = "gpu-0-mig-19-6-1", ["gpu-0-mig-14-0-2", "gpu-1-mig-9-4-4"]
Step = Callable[[Manifest], Awaitable[str]]


@pytest.fixture
async def mig(bench: DraBench, control: CrashControl, native: Path) -> AsyncIterator[MigBench]:
    """gpu-setup polls only at its start, so that its calls are the same in each round."""
    node = MigBench(bench, native=native, poll_s=600)
    node.driver.create(node.gpus[0], 19, 6)
    yield node
    node.kill()


async def until_killed(daemon: Daemon, step: Step, claim: Manifest) -> None:
    with suppress(CallFailed):
        await step(claim)
    assert daemon.process is not None
    assert await asyncio.to_thread(daemon.process.wait, PATIENCE_S) == -9


async def check_ends_clean(mig: MigBench, claim: Manifest, *, prepares_again: bool) -> None:
    """Restarts what was killed. kubelet then either wants the claim or has lost its pod."""
    await mig.start()
    if prepares_again:
        assert (await mig.prepare(claim), mig.reachable(claim)) == ("", OURS)
        assert sorted(mig.devices()) == sorted([FOREIGN, *OURS])
    assert await mig.unprepare(claim) == ""
    await mig.until_devices([FOREIGN])
    await mig.bench.until_trash_is_empty()
    assert (mig.bench.claim_dir(claim).exists(), mig.bench.cdi_devices(claim)) == (False, [])


@pytest.mark.parametrize("prepares_again", [True, False], ids=["then-prepare", "then-unprepare"])
@pytest.mark.parametrize("operation", ["prepare", "unprepare"])
@pytest.mark.parametrize("victim", ["dra-plugin", "gpu-setup"])
async def test_killed_before_any_file_system_call(
    mig: MigBench, control: CrashControl, short_dir: Path, victim: str, operation: str, prepares_again: bool
) -> None:
    daemon, claim, foreign = mig.bench.dra, mig.claim("two", *OURS), mig.driver.instances()
    if victim == "gpu-setup":
        daemon, control = mig.setup, CrashControl(short_dir / "setup-control")
        daemon.environment |= control.variables([gpu_setup.directory(mig.bench.node)])
    step: Step = getattr(mig, operation)
    await mig.start()

    async def arrange() -> None:
        assert operation == "prepare" or await mig.prepare(claim) == ""

    await arrange()
    control.count()
    assert await step(claim) == ""
    await mig.bench.until_trash_is_empty()
    calls = control.disarm()
    await check_ends_clean(mig, claim, prepares_again=False)

    assert len(calls) >= 6
    for number, call in enumerate(calls, start=1):
        print(f"before call {number} of {len(calls)}: {call.name} {call.path}")
        await arrange()
        control.kill_before(number)
        await until_killed(daemon, step, claim)
        control.disarm()
        assert trees.halves(*mig.bench.roots) == []
        await check_ends_clean(mig, claim, prepares_again=prepares_again)
    assert mig.driver.instances() == foreign


@pytest.mark.parametrize("prepares_again", [True, False], ids=["then-prepare", "then-unprepare"])
async def test_gpu_setup_killed_before_any_nvml_call_that_changes_the_gpu(mig: MigBench, prepares_again: bool) -> None:
    claim, foreign = mig.claim("two", *OURS), mig.driver.instances()
    await mig.start()
    for step, function in (
        (mig.prepare, "nvmlDeviceCreateGpuInstanceWithPlacement"),
        (mig.prepare, "nvmlGpuInstanceGetInfo"),
        (mig.prepare, "nvmlGpuInstanceCreateComputeInstance"),
        (mig.unprepare, "nvmlComputeInstanceDestroy"),
        (mig.unprepare, "nvmlGpuInstanceDestroy"),
    ):
        print(f"before {function}")
        assert step == mig.prepare or await mig.prepare(claim) == ""
        mig.driver.kill_caller_of(function)
        await until_killed(mig.setup, step, claim)
        mig.bench.node.heal()
        await check_ends_clean(mig, claim, prepares_again=prepares_again)
    assert mig.driver.instances() == foreign
