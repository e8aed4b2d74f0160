"""gpu-setup creates and destroys MIG instances in the mock NVML, through crashes, errors, resets and reboots."""

import asyncio
import errno
import stat
import subprocess
import sys
from itertools import count
from pathlib import Path

import pytest

from vgpu_daemon import run
from vgpu_daemon.shutdown_barrier import Barrier
from vgpu_dra.claims.hardware.gpu_setup_client import SetupClient
from vgpu_gpus.setup.file import StatusFile
from vgpu_gpus.setup.status import GpuStatus
from vgpu_simulator.node.daemons import Daemon
from vgpu_state.errors import MalformedInput, NotReady, PreconditionFailed
from vgpu_state.ids import ClaimUid, GpuUuid
from vgpu_testkit import gpu_setup
from vgpu_testkit.dra.bench import DraBench
from vgpu_testkit.faults.crash_control import CrashControl
from vgpu_testkit.gpu_setup import outcome, restart
from vgpu_testkit.node.mig_driver import UNPRIVILEGED, MigDriver

GPU, OTHER_GPU, WHOLE_GPU = (GpuUuid(f"GPU-5e5a3bb1-7d0c-4d58-9c1a-{index:012}") for index in range(3))
A, B = (ClaimUid(f"3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e1{index}") for index in range(2))
ONE_G, ONE_G_20GB, TWO_G, THREE_G = 19, 15, 14, 9


def published(bench: DraBench) -> GpuStatus:
    found = StatusFile(gpu_setup.directory(bench.node), proc_root=bench.host.proc_root).gpu(GPU)
    assert found is not None
    return found


def test_an_instance_exists_from_ensure_until_release(
    setup: Daemon, client: SetupClient, driver: MigDriver, idle_bench: DraBench
) -> None:
    restart(setup)

    device = client.ensure_instance(A, GPU, profile_id=THREE_G, start=4)
    [created] = driver.instances()

    assert (device.profile, device.start, device.size, device.uuid, device.owner) == ("3g.40gb", 4, 4, created.uuid, A)
    assert (published(idle_bench).devices, published(idle_bench).blocked_slices) == ((device,), frozenset())
    assert (client.ensure_instance(A, GPU, profile_id=THREE_G, start=4), driver.instances()) == (device, [created])
    client.ensure_instance(A, OTHER_GPU, profile_id=ONE_G, start=6)
    client.ensure_instance(B, GPU, profile_id=ONE_G, start=0)
    assert client.claims() == {A, B}

    client.release(A)
    client.release(A)

    assert (driver.placements(), client.claims()) == ([(ONE_G, 0)], {B})
    assert [mig.owner for mig in published(idle_bench).devices] == [B]


def test_each_placement_becomes_the_device_that_it_describes(setup: Daemon, client: SetupClient, idle_bench: DraBench) -> None:
    restart(setup)
    placements = published(idle_bench).placements
    last = {placement.profile: placement for placement in placements}

    assert len(placements) == 25
    assert sorted(last) == ["1g.10gb", "1g.10gb+me", "1g.20gb", "2g.20gb", "3g.40gb", "4g.40gb", "7g.80gb"]
    assert last["1g.20gb"].multiprocessors == 26
    for placement in last.values():
        device = client.ensure_instance(A, GPU, profile_id=placement.profile_id, start=placement.start)
        client.release(A)
        assert [name for name in placement.__slots__ if getattr(device, name) != getattr(placement, name)] == []


@pytest.mark.parametrize(
    ("gpu", "profile_id", "start", "kind", "message"),
    [
        (GPU, TWO_G, 0, PreconditionFailed, "2g.20gb at memory slice 0 .* overlaps GPU instance 8, which gpu-setup does not own"),
        (GPU, ONE_G, 1, PreconditionFailed, "which gpu-setup does not own"),
        (GPU, ONE_G, 6, PreconditionFailed, f"overlaps GPU instance 13 of claim {A}"),
        (GPU, TWO_G, 1, PreconditionFailed, "has no placement of MIG profile 14 at memory slice 1"),
        (WHOLE_GPU, ONE_G, 0, PreconditionFailed, "is not in MIG mode"),
        (GPU[:-2] + "99", ONE_G, 0, NotReady, "NVML does not find GPU"),
        ("gpu-0", ONE_G, 0, MalformedInput, "gpu-0"),
    ],
)
def test_an_impossible_request_changes_nothing(
    setup: Daemon, client: SetupClient, driver: MigDriver, gpu: GpuUuid, profile_id: int, start: int, kind: type, message: str
) -> None:
    restart(setup)
    driver.create(GPU, ONE_G, 1)
    client.ensure_instance(A, GPU, profile_id=ONE_G, start=6)
    before = driver.instances()

    with pytest.raises(kind, match=message):
        client.ensure_instance(B, gpu, profile_id=profile_id, start=start)

    assert client.claims() == {A}
    client.release(B)
    assert driver.instances() == before


@pytest.mark.parametrize("has_compute_instance", [True, False])
@pytest.mark.parametrize("event", ["destroyed", "reset", "reboot"])
def test_an_administrators_instance_in_the_place_of_ours_is_never_destroyed(
    setup: Daemon, client: SetupClient, driver: MigDriver, idle_bench: DraBench, event: str, has_compute_instance: bool
) -> None:
    restart(setup)
    ours = client.ensure_instance(A, GPU, profile_id=TWO_G, start=2)
    if event == "destroyed":
        driver.destroy(GPU, 2)
    else:
        driver.reset(keeps_uuids=True)
    theirs = driver.create(GPU, TWO_G, 2, has_compute_instance=has_compute_instance)
    if event == "reboot":
        idle_bench.host.boot("22222222-2222-4222-8222-222222222222")
        restart(setup)

    client.release(A)

    assert (theirs.gpu_instance, theirs.uuid or ours.uuid) == (ours.gpu_instance, ours.uuid)
    assert (driver.instances(), client.claims()) == ([theirs], frozenset())
    assert [mig.owner for mig in published(idle_bench).devices] == [None] * has_compute_instance
    assert published(idle_bench).blocked_slices == {2, 3}


@pytest.mark.parametrize("is_reboot", [False, True])
def test_an_instance_is_created_again_after_a_reset(
    setup: Daemon, client: SetupClient, driver: MigDriver, idle_bench: DraBench, is_reboot: bool
) -> None:
    restart(setup)
    first = client.ensure_instance(A, GPU, profile_id=TWO_G, start=2)
    driver.reset()
    if is_reboot:
        idle_bench.host.boot("22222222-2222-4222-8222-222222222222")
        restart(setup)

    second = client.ensure_instance(A, GPU, profile_id=TWO_G, start=2)

    assert [instance.uuid for instance in driver.instances()] == [second.uuid] != [first.uuid]


def test_an_instance_in_use_blocks_its_slices_until_a_poll_destroys_it(
    setup: Daemon, client: SetupClient, driver: MigDriver, idle_bench: DraBench
) -> None:
    restart(setup)
    client.ensure_instance(A, GPU, profile_id=TWO_G, start=2)

    with driver.in_use(GPU, 2):
        with pytest.raises(NotReady, match=r"cannot destroy GPU instance 4 .* stop the processes that use it"):
            client.release(A)
        with pytest.raises(NotReady, match=f"of claim {A}, which could not be destroyed yet"):
            client.ensure_instance(B, GPU, profile_id=ONE_G, start=3)
        stuck = published(idle_bench)
    restart(setup)

    assert (stuck.blocked_slices, stuck.stuck_instances) == ({2, 3}, 1)
    assert (driver.instances(), client.claims(), published(idle_bench).stuck_instances) == ([], frozenset(), 0)


def test_a_claim_that_is_prepared_again_keeps_its_busy_instance(setup: Daemon, client: SetupClient, driver: MigDriver) -> None:
    restart(setup)
    client.ensure_instance(A, GPU, profile_id=TWO_G, start=2)
    before = driver.instances()

    with driver.in_use(GPU, 2):
        assert outcome(lambda: client.release(A)) == "NotReady"
        client.ensure_instance(A, GPU, profile_id=TWO_G, start=2)
    restart(setup)

    assert driver.instances() == before


def test_release_on_a_lost_gpu_succeeds_and_is_finished_later(
    setup: Daemon, client: SetupClient, driver: MigDriver, idle_bench: DraBench
) -> None:
    restart(setup)
    client.ensure_instance(A, GPU, profile_id=TWO_G, start=2)
    idle_bench.node.lose_gpu(GPU)

    client.release(A)
    assert driver.placements() == [(TWO_G, 2)]
    idle_bench.node.heal()
    restart(setup)

    assert (driver.instances(), client.claims()) == ([], frozenset())


@pytest.mark.parametrize("error", [None, errno.ENOSPC], ids=["killed", "full disk"])
def test_a_failure_at_any_file_call_leaves_no_instance_behind(
    setup: Daemon, client: SetupClient, driver: MigDriver, idle_bench: DraBench, short_dir: Path, error: int | None
) -> None:
    control = CrashControl(short_dir / "control")
    setup.environment |= control.variables([idle_bench.node.run_dir])
    theirs = driver.create(GPU, ONE_G, 0, has_compute_instance=False)
    restart(setup)

    for number in count(1):
        control.kill_before(number) if error is None else control.fail(number, error)
        outcome(lambda: (client.ensure_instance(A, GPU, profile_id=TWO_G, start=2), client.release(A)))
        if len(control.disarm()) < number:
            break
        restart(setup)
        client.release(A)
        assert (driver.instances(), client.claims()) == ([theirs], frozenset()), number

    assert number > 10


@pytest.mark.parametrize(
    ("function", "left"),
    [
        ("nvmlDeviceCreateGpuInstanceWithPlacement", []),
        ("nvmlGpuInstanceGetInfo", [False]),
        ("nvmlGpuInstanceCreateComputeInstance", [False]),
        ("nvmlDeviceGetAttributes_v2", [True]),
        ("nvmlComputeInstanceDestroy", [True]),
        ("nvmlGpuInstanceDestroy", [False]),
    ],
)
def test_a_kill_at_an_nvml_call_leaves_no_instance_behind(
    setup: Daemon, client: SetupClient, driver: MigDriver, idle_bench: DraBench, function: str, left: list[bool]
) -> None:
    restart(setup)
    driver.kill_caller_of(function)

    assert outcome(lambda: (client.ensure_instance(A, GPU, profile_id=TWO_G, start=2), client.release(A))) == "NotReady"
    assert [instance.uuid is not None for instance in driver.instances()] == left
    idle_bench.node.heal()
    restart(setup)

    assert client.ensure_instance(A, GPU, profile_id=TWO_G, start=2).profile == "2g.20gb"
    client.release(A)
    assert driver.instances() == []


@pytest.mark.parametrize(("profile_id", "has_compute_instance"), [(TWO_G, True), (ONE_G_20GB, False)])
def test_an_administrators_instance_is_kept_after_a_crash_before_our_creation(
    setup: Daemon, client: SetupClient, driver: MigDriver, idle_bench: DraBench, profile_id: int, has_compute_instance: bool
) -> None:
    restart(setup)
    driver.kill_caller_of("nvmlDeviceCreateGpuInstanceWithPlacement")
    assert outcome(lambda: client.ensure_instance(A, GPU, profile_id=TWO_G, start=2)) == "NotReady"
    idle_bench.node.heal()
    theirs = driver.create(GPU, profile_id, 2, has_compute_instance=has_compute_instance)

    restart(setup)
    client.release(A)

    assert (driver.instances(), published(idle_bench).blocked_slices) == ([theirs], {2, 3})


def test_an_instance_that_cannot_be_marked_is_destroyed_at_once(
    setup: Daemon, client: SetupClient, driver: MigDriver, idle_bench: DraBench
) -> None:
    (idle_bench.host.proc_root / "driver").unlink()
    restart(setup)

    with pytest.raises(NotReady, match=r"cannot change the mode of .*/gpu0/mig/gi4: No such file .* privileged container"):
        client.ensure_instance(A, GPU, profile_id=TWO_G, start=2)

    assert (driver.instances(), client.claims()) == ([], frozenset())


def test_a_driver_upgrade_is_not_blocked_and_needs_no_restart(
    setup: Daemon, client: SetupClient, driver: MigDriver, idle_bench: DraBench, native: Path
) -> None:
    restart(setup)
    client.ensure_instance(A, GPU, profile_id=TWO_G, start=2)

    idle_bench.node.unload_driver()
    client.release(A)
    assert outcome(lambda: client.ensure_instance(B, GPU, profile_id=TWO_G, start=2)) == "NotReady"
    idle_bench.node.load_driver("580.65.06", native=native)

    assert client.ensure_instance(B, GPU, profile_id=TWO_G, start=2).owner == B
    assert (driver.placements(), client.claims()) == ([(TWO_G, 2)], {B})


async def test_after_sigterm_it_serves_until_dra_plugin_has_evicted_its_tenants(
    setup: Daemon, client: SetupClient, idle_bench: DraBench
) -> None:
    is_waiting, is_evicted = asyncio.Event(), asyncio.Event()

    async def evict() -> None:
        is_waiting.set()
        await is_evicted.wait()

    directory = idle_bench.node.run_dir / "partitions"
    directory.mkdir()
    async with run.background_tasks({"barrier": Barrier(evict).serve(directory)}):
        setup.start()
        await setup.ready()
        stopping = asyncio.create_task(asyncio.to_thread(setup.stop))
        await is_waiting.wait()

        assert await asyncio.to_thread(client.claims) == frozenset()
        is_evicted.set()
        assert await stopping == 0


def test_the_probe_reports_missing_privileges(setup: Daemon) -> None:
    def probe() -> tuple[int, str]:
        command = [sys.executable, "-m", "vgpu_gpu_setup.probe", "/readyz"]
        done = subprocess.run(command, env=setup.environment, capture_output=True, text=True, check=False)
        return done.returncode, done.stderr

    assert "gpu-setup does not respond on" in probe()[1]
    restart(setup)
    assert probe() == (0, "")
    setup.environment |= UNPRIVILEGED
    restart(setup, path="/livez")
    while "starting" in (result := probe())[1]:
        continue

    assert result[0] == 1
    assert "gpu-setup must run as root in a privileged container" in result[1]


def test_only_root_can_call_and_everyone_can_read_the_status(setup: Daemon, idle_bench: DraBench) -> None:
    restart(setup)

    modes = [(gpu_setup.directory(idle_bench.node) / name).stat().st_mode for name in ("gpu-setup.sock", "status/gpus.json")]

    assert list(map(stat.S_IMODE, modes)) == [0o600, 0o644]


def test_a_journal_of_schema_1_is_continued(setup: Daemon, client: SetupClient, driver: MigDriver, idle_bench: DraBench) -> None:
    driver.create(GPU, TWO_G, 2, has_compute_instance=False)
    gpu_setup.directory(idle_bench.node).mkdir()
    (gpu_setup.directory(idle_bench.node) / "journal.json").write_text(
        f"""{{"schema": 1, "boot_id": "11111111-1111-4111-8111-111111111111",
        "instances": [{{"claim": "{A}", "gpu": "{GPU}", "profile_id": 14, "start": 2,
                       "is_creating": true, "is_released": false}}],
        "time_slices": [{{"claim": "{B}", "gpu": "{WHOLE_GPU}", "interval": "Long", "is_released": false}}]}}"""
    )

    restart(setup)

    assert (driver.instances(), driver.time_slice(WHOLE_GPU), client.claims()) == ([], "Long", {B})


def test_a_call_without_gpu_setup_names_its_pod(client: SetupClient) -> None:
    with pytest.raises(NotReady, match=r"^gpu-setup is unavailable: .*; check the pod vgpu-gpu-setup on this node$"):
        client.claims()


def test_a_corrupt_journal_stops_the_start_with_advice(setup: Daemon, idle_bench: DraBench) -> None:
    restart(setup)
    setup.kill()
    (gpu_setup.directory(idle_bench.node) / "journal.json").write_text('{"schema": 2}')

    setup.start()

    assert setup.process is not None
    assert setup.process.wait(60) != 0
    assert "journal.json: expected an object with schema 1; run the version that wrote it" in setup.log_tail()
