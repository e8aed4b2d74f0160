"""How many NVML calls gpu-setup makes, and when it ends its session."""

from collections.abc import Callable
from pathlib import Path

import pynvml
import pytest

from vgpu_dra.claims.hardware.gpu_setup_client import SetupClient
from vgpu_gpus.setup.file import StatusFile
from vgpu_simulator.node import folders
from vgpu_simulator.node.daemons import Daemon
from vgpu_simulator.polling import wait_until
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import ClaimUid, GpuUuid
from vgpu_testkit import gpu_setup
from vgpu_testkit.dra.bench import DraBench
from vgpu_testkit.gpu_setup import restart
from vgpu_testkit.node.mig_driver import MigDriver
from vgpu_testkit.node.nvml_calls import NvmlCalls
from vgpu_testkit.zygote.daemon import ForkedDaemon

GPU, OTHER_GPU, WHOLE_GPU = (GpuUuid(f"GPU-5e5a3bb1-7d0c-4d58-9c1a-{index:012}") for index in range(3))
CLAIM = ClaimUid("3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10")
ONE_G, ONE_G_20GB, TWO_G = 19, 15, 14
INIT, SHUTDOWN, ONCE_PER_POLL = "nvmlInitWithFlags", "nvmlShutdown", "nvmlGetExcludedDeviceCount"

Profiles = Callable[[GpuUuid], list[str] | None]


@pytest.fixture
def calls(setup: Daemon, short_dir: Path) -> NvmlCalls:
    calls = NvmlCalls(short_dir / "calls")
    setup.environment |= calls.environment
    return calls


@pytest.fixture
def polls_often(setup: Daemon) -> None:
    setup.environment["VGPU_USAGE_POLL"] = "0.05"


@pytest.fixture
def profiles(idle_bench: DraBench) -> Profiles:
    """Those of a GPU's published MIG devices. None if it has no entry."""
    file = StatusFile(gpu_setup.directory(idle_bench.node), proc_root=idle_bench.host.proc_root)
    return lambda uuid: (gpu := file.gpu(uuid)) and [mig.profile for mig in gpu.devices]


def fill(bench: DraBench, driver: MigDriver) -> None:
    """55 instances, which leave the last placement of the first GPU free."""
    for gpu in driver.gpus:
        bench.node.partition_gpu(gpu, *((ONE_G, start) for start in range(6 if gpu == GPU else 7)))


def next_poll(calls: NvmlCalls) -> list[str]:
    """The calls of all threads during one whole period of the poll, from after this call."""
    first = len(calls.names())
    wait_until(lambda: calls.names()[first:].count(ONCE_PER_POLL) >= 3, "two polls have ended")
    names = calls.names()[first:]
    _, begin, end, *_ = (index for index, name in enumerate(names) if name == ONCE_PER_POLL)
    return names[begin:end]


@pytest.mark.usefixtures("polls_often")
def test_a_poll_of_an_unchanged_node_is_cheap(setup: Daemon, idle_bench: DraBench, driver: MigDriver, calls: NvmlCalls) -> None:
    fill(idle_bench, driver)
    restart(setup)

    with driver.in_use(GPU, 0):
        poll = next_poll(calls)

    assert len(poll) <= 200
    assert {INIT, SHUTDOWN, "nvmlDeviceGetHandleByUUID", "nvmlDeviceGetMigDeviceHandleByIndex"}.isdisjoint(poll)


def test_the_last_instance_of_a_gpu_fits_the_deadline_at_50_ms_per_call(
    setup: Daemon, client: SetupClient, idle_bench: DraBench, driver: MigDriver, calls: NvmlCalls
) -> None:
    fill(idle_bench, driver)
    restart(setup)
    wait_until(lambda: "nvmlEventSetWait_v2" in calls.names()[-1:], "the listener waits")
    first = len(calls.names())

    client.ensure_instance(CLAIM, GPU, profile_id=ONE_G, start=6)

    made = [name for name in calls.names()[first:] if "Event" not in name]
    assert len(made) <= 140  # 7 of 10 s
    assert {INIT, "nvmlDeviceGetHandleByUUID"}.isdisjoint(made)


@pytest.mark.usefixtures("polls_often")
def test_an_administrators_changes_are_published(
    setup: Daemon, idle_bench: DraBench, driver: MigDriver, profiles: Profiles
) -> None:
    restart(setup)

    driver.create(GPU, TWO_G, 0)
    wait_until(lambda: profiles(GPU) == ["2g.20gb"], "the new instance is published")
    driver.destroy(GPU, 0)
    wait_until(lambda: profiles(GPU) == [], "the instance is gone")
    idle_bench.node.partition_gpu(WHOLE_GPU, (ONE_G, 0))
    wait_until(lambda: profiles(WHOLE_GPU) == ["1g.10gb"], "MIG mode is published")
    wait_until(lambda: WHOLE_GPU in gpu_setup.event_log(idle_bench.node).gpus, "its events are relayed")
    idle_bench.node.unite_gpu(WHOLE_GPU)
    wait_until(lambda: profiles(WHOLE_GPU) is None, "the GPU is whole")

    assert profiles(OTHER_GPU) == []


def test_a_successor_with_the_same_instance_id_is_noticed(
    setup: Daemon, client: SetupClient, driver: MigDriver, profiles: Profiles
) -> None:
    before = driver.create(GPU, TWO_G, 0)
    restart(setup)
    driver.destroy(GPU, 0)
    after = driver.create(GPU, ONE_G_20GB, 0)

    with pytest.raises(PreconditionFailed, match="does not own"):
        client.ensure_instance(CLAIM, GPU, profile_id=ONE_G, start=0)

    assert (after.gpu_instance, profiles(GPU)) == (before.gpu_instance, ["1g.20gb"])


@pytest.mark.usefixtures("polls_often")
def test_only_the_handles_of_an_administrators_instance_end_the_session(
    setup: Daemon, client: SetupClient, idle_bench: DraBench, driver: MigDriver, calls: NvmlCalls
) -> None:
    restart(setup)
    client.ensure_instance(CLAIM, GPU, profile_id=ONE_G, start=0)
    next_poll(calls)
    assert SHUTDOWN not in calls.names()

    driver.create(OTHER_GPU, TWO_G, 0)
    wait_until(lambda: SHUTDOWN in calls.names(), "the session has ended")
    idle_bench.node.inject_event(OTHER_GPU, 8, 119)

    wait_until(lambda: gpu_setup.event_log(idle_bench.node).events, "the new session gets events")
    assert SHUTDOWN not in next_poll(calls)


@pytest.mark.usefixtures("polls_often")
def test_an_instance_that_nvml_lists_after_its_directory_appeared_ends_the_session(setup, driver, calls, monkeypatch) -> None:
    restart(setup)
    next_poll(calls)
    publish = folders._publish

    def publish_after_a_poll(*arguments):
        assert SHUTDOWN not in next_poll(calls)
        publish(*arguments)

    monkeypatch.setattr(folders, "_publish", publish_after_a_poll)

    driver.create(OTHER_GPU, TWO_G, 0)
    next_poll(calls)

    assert calls.names().count(SHUTDOWN) == 1


@pytest.mark.usefixtures("polls_often")
def test_the_session_ends_with_the_driver_and_events_resume_with_the_next(
    setup: Daemon, idle_bench: DraBench, calls: NvmlCalls, native: Path
) -> None:
    restart(setup)

    idle_bench.node.unload_driver()
    wait_until(lambda: SHUTDOWN in calls.names(), "the session has ended")
    idle_bench.node.load_driver("580.65.06", native=native)
    idle_bench.node.inject_event(GPU, 8, 119)

    wait_until(lambda: gpu_setup.event_log(idle_bench.node).events, "the XID is relayed")
    assert [(event.gpu, event.code) for event in gpu_setup.event_log(idle_bench.node).events] == [(GPU, 119)]


@pytest.mark.usefixtures("polls_often")
def test_a_lost_gpu_is_listened_to_again_when_it_is_back(setup: Daemon, idle_bench: DraBench) -> None:
    restart(setup)

    wait_until(lambda: GPU in gpu_setup.event_log(idle_bench.node).gpus, "gpu-setup listens")
    all_gpus = gpu_setup.event_log(idle_bench.node).gpus

    idle_bench.node.lose_gpu(GPU)
    wait_until(lambda: gpu_setup.event_log(idle_bench.node).gpus == all_gpus - {GPU}, "only the other GPUs are left")
    idle_bench.node.heal()

    wait_until(lambda: gpu_setup.event_log(idle_bench.node).gpus == all_gpus, "all are back")


@pytest.mark.usefixtures("polls_often")
def test_a_session_ends_that_only_remembers_the_gpus(setup: Daemon, idle_bench: DraBench, calls: NvmlCalls) -> None:
    restart(setup)

    idle_bench.node.fail("nvmlDeviceGetMemoryInfo_v2", pynvml.NVML_ERROR_GPU_IS_LOST)
    wait_until(lambda: SHUTDOWN in calls.names(), "the session has ended")
    idle_bench.node.heal()

    assert INIT not in next_poll(calls)


def test_a_slow_poll_publishes_each_gpu(setup: ForkedDaemon, idle_bench: DraBench, profiles: Profiles) -> None:
    setup.timers |= {"vgpu_gpu_setup.operations:_WRITE_S": 0.0}
    fault = {"function": "nvmlDeviceGetMigMode", "gpu": OTHER_GPU, "hang": True}
    idle_bench.node.update_nvml(lambda state: state["faults"].append(fault))

    setup.start()

    wait_until(lambda: profiles(GPU) == [], "the first GPU is published")
    assert profiles(OTHER_GPU) is None
