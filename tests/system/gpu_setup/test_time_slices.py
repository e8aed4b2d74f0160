"""gpu-setup sets time slices with nvidia-smi, and restores them."""

import asyncio
from pathlib import Path

import pytest

from vgpu_dra.claims.hardware.gpu_setup_client import SetupClient
from vgpu_gpu_setup.journal import SetupJournal
from vgpu_gpu_setup.time_slices import TimeSlices
from vgpu_simulator.node.daemons import Daemon
from vgpu_state.errors import MalformedInput, NotReady, PreconditionFailed
from vgpu_state.ids import ClaimUid, GpuUuid
from vgpu_testkit.dra.bench import DraBench
from vgpu_testkit.node.mig_driver import MigDriver

MIG_GPU, GPU = (GpuUuid(f"GPU-5e5a3bb1-7d0c-4d58-9c1a-{index:012}") for index in (0, 2))
A, B = (ClaimUid(f"3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e1{index}") for index in range(2))


def restart(setup: Daemon) -> None:
    setup.kill()
    setup.start()
    asyncio.run(setup.ready())


@pytest.fixture(autouse=True)
def started(setup: Daemon) -> None:
    restart(setup)


@pytest.mark.parametrize("interval", ["Short", "Medium", "Long"])
def test_a_time_slice_holds_until_release(setup: Daemon, client: SetupClient, driver: MigDriver, interval: str) -> None:
    client.set_time_slice(A, GPU, interval)
    client.set_time_slice(A, GPU, interval)
    restart(setup)
    assert (driver.time_slice(GPU), client.claims()) == (interval, {A})

    client.release(A)

    assert (driver.time_slice(GPU), client.claims()) == ("Default", frozenset())


def test_the_default_needs_no_nvidia_smi(client: SetupClient, idle_bench: DraBench) -> None:
    idle_bench.node.smi.unlink()

    client.set_time_slice(A, GPU, "Default")

    assert client.claims() == frozenset()
    with pytest.raises(NotReady, match="no nvidia-smi under"):
        client.set_time_slice(A, GPU, "Long")


@pytest.mark.parametrize(
    ("gpu", "interval", "kind", "message"),
    [
        (GPU, "Short", PreconditionFailed, f"is set for claim {A}"),
        (MIG_GPU, "Short", PreconditionFailed, "nvidia-smi exited with 3"),
        (GPU, "long", MalformedInput, "expected one of Default, Short, Medium, Long"),
    ],
)
def test_an_impossible_time_slice_changes_nothing(
    client: SetupClient, driver: MigDriver, gpu: GpuUuid, interval: str, kind: type, message: str
) -> None:
    client.set_time_slice(A, GPU, "Long")

    with pytest.raises(kind, match=message):
        client.set_time_slice(B, gpu, interval)

    assert (driver.time_slice(GPU), client.claims()) == ("Long", {A})


def test_a_time_slice_is_set_again_after_a_reset_while_gpu_setup_was_down(
    setup: Daemon, client: SetupClient, driver: MigDriver
) -> None:
    client.set_time_slice(A, GPU, "Long")
    driver.reset(GPU)

    restart(setup)

    assert driver.time_slice(GPU) == "Long"


def test_a_time_slice_is_set_again_only_if_the_driver_was_reloaded_between_two_polls(
    driver: MigDriver, idle_bench: DraBench, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("VGPU_MOCK_PRIVILEGED", "1")
    time_slices = TimeSlices(SetupJournal(tmp_path, boot_id="boot"), idle_bench.node.driver_root)
    time_slices.set(A, GPU, "Long", driver_load=1)
    driver.reset(GPU)

    time_slices.reconcile(GPU, driver_load=1)
    with_same_driver = driver.time_slice(GPU)
    time_slices.reconcile(GPU, driver_load=2)

    assert (with_same_driver, driver.time_slice(GPU)) == ("Default", "Long")


def test_a_failed_restore_is_finished_by_a_poll(
    setup: Daemon, client: SetupClient, driver: MigDriver, idle_bench: DraBench
) -> None:
    client.set_time_slice(A, GPU, "Long")
    idle_bench.node.fail("compute-policy", 4)
    with pytest.raises(NotReady, match="to Default: nvidia-smi exited with 4"):
        client.release(A)
    idle_bench.node.heal()

    restart(setup)

    assert (driver.time_slice(GPU), client.claims()) == ("Default", frozenset())


def test_a_time_slice_stays_journaled_if_nvidia_smi_is_killed(
    client: SetupClient, driver: MigDriver, idle_bench: DraBench
) -> None:
    driver.kill_caller_of("compute-policy")

    with pytest.raises(NotReady, match="nvidia-smi exited with -9"):
        client.set_time_slice(A, GPU, "Long")

    assert client.claims() == {A}
