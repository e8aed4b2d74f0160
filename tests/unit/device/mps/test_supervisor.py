"""The daemons follow the plans: started, restarted with growing pauses, ended, and left alone if nothing changed for them."""

import asyncio
import errno

import pytest

from vgpu_device.mps.daemons import MpsDaemons
from vgpu_device.mps.plans import plan_daemons
from vgpu_device.settings.values import GPU
from vgpu_gpus.mps import paths
from vgpu_mps.control_daemon import ControlDaemon
from vgpu_mps.supervisor import POLL_S, Supervisor
from vgpu_simulator.polling import until
from vgpu_state.objects.sharing import encode_plans
from vgpu_testkit.device.mps import MpsNode, device, shared
from vgpu_testkit.host.runtimes import SHARED, FileLabels
from vgpu_testkit.virtual_time import VirtualTime

OTHER = "nvidia.com/gpu.shared"


class Clock:
    def __init__(self) -> None:
        self.now_s = 1000.0

    def __call__(self) -> float:
        return self.now_s


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def supervisor(mps: MpsNode, clock: Clock) -> Supervisor:
    return Supervisor(mps.root, mps.program, mps.library, clock=clock, resource_daemon=ControlDaemon)


@pytest.fixture
def daemons(mps: MpsNode) -> MpsDaemons:
    return MpsDaemons(mps.root, mps.program)


def test_a_change_of_one_resource_leaves_the_daemon_of_the_other_alone(
    mps: MpsNode, supervisor: Supervisor, daemons: MpsDaemons, clock: Clock
) -> None:
    daemons.ensure([shared(device(0)), shared(device(1), name=OTHER)])
    supervisor.poll()
    first, other = mps.pid(), mps.pid(OTHER)
    assert first
    assert other

    daemons.ensure([shared(device(0)), shared(device(2), name=OTHER)])
    clock.now_s += 60
    supervisor.poll()

    assert mps.pid() == first
    assert mps.pid(OTHER) not in (other, None)
    assert mps.exclusive_gpus() == [0, 2]


def test_a_resource_that_is_not_shared_any_more_loses_its_daemon(
    mps: MpsNode, supervisor: Supervisor, daemons: MpsDaemons, clock: Clock
) -> None:
    daemons.ensure([shared(device(0))])
    supervisor.poll()
    clock.now_s += 60

    daemons.ensure([])
    supervisor.poll()

    assert (mps.pid(), mps.exclusive_gpus()) == (None, [])


def test_a_renamed_resource_waits_for_the_clients_of_its_former_name(
    mps: MpsNode, supervisor: Supervisor, daemons: MpsDaemons, clock: Clock
) -> None:
    daemons.ensure([shared(device(0))])
    supervisor.poll()
    daemons.ensure([shared(device(0), name=OTHER)])

    with mps.client():
        clock.now_s += 60
        supervisor.poll()
        assert (mps.pid() is None, mps.pid(OTHER)) == (False, None)

    clock.now_s += 60
    supervisor.poll()
    assert (mps.pid(), mps.pid(OTHER) is None) == (None, False)


def test_a_daemon_that_dies_again_and_again_is_started_ever_more_rarely(
    mps: MpsNode, supervisor: Supervisor, daemons: MpsDaemons, clock: Clock
) -> None:
    daemons.ensure([shared(device(0))])
    pauses_s = []
    for _ in range(4):
        began_s = clock.now_s
        while mps.pid() is None:
            supervisor.poll()
            clock.now_s += 0.5
        pauses_s.append(clock.now_s - 0.5 - began_s)
        clock.now_s -= 0.5
        mps.kill()

    assert pauses_s == [0, 1, 2, 4]


def test_a_daemon_that_has_served_for_a_minute_is_started_again_at_once(
    mps: MpsNode, supervisor: Supervisor, daemons: MpsDaemons, clock: Clock
) -> None:
    daemons.ensure([shared(device(0))])
    supervisor.poll()
    clock.now_s += 60
    supervisor.poll()
    mps.kill()

    supervisor.poll()

    assert mps.pid()


def test_daemons_keep_running_while_the_plans_are_unreadable(mps: MpsNode, supervisor: Supervisor, daemons: MpsDaemons) -> None:
    daemons.ensure([shared(device(0))])
    supervisor.poll()

    paths.plans(mps.root).write_text('{"nvidia.com')
    supervisor.poll()
    paths.plans(mps.root).unlink()
    supervisor.poll()

    assert mps.pid()


async def test_failed_poll_does_not_terminate_the_process_and_its_daemons(
    mps: MpsNode, supervisor: Supervisor, virtual_time: VirtualTime
) -> None:
    stop = asyncio.Event()
    serving = asyncio.create_task(supervisor.serve(stop))
    impossible = encode_plans(plan_daemons([shared(device(0), name="nvidia.com/a\0")]))
    paths.plans(mps.root).write_bytes(impossible)
    await virtual_time.advance(POLL_S * 1.5)

    MpsDaemons(mps.root, mps.program).ensure([shared(device(0))])

    async def serves() -> bool:
        return mps.has_marker()

    await until(serves)
    stop.set()
    await serving
    assert (mps.pid(), mps.exclusive_gpus()) == (None, [])


def test_a_resource_without_a_working_daemon_does_not_concern_the_others(
    mps: MpsNode, supervisor: Supervisor, daemons: MpsDaemons
) -> None:
    (mps.root / GPU).mkdir(parents=True)
    paths.pipes(mps.root, GPU).write_text("in the way")
    daemons.ensure([shared(device(0)), shared(device(1), name=OTHER)])

    supervisor.poll()

    assert (mps.pid(), mps.pid(OTHER) is None) == (None, False)


def test_selinux_labels_of_what_clients_mount_come_back(
    mps: MpsNode, supervisor: Supervisor, daemons: MpsDaemons, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = "system_u:object_r:var_run_t:s0"
    labels = FileLabels(monkeypatch, host)
    pipes, shared_memory = paths.pipes(mps.root, GPU), paths.shared_memory(mps.root)
    shared_memory.mkdir()
    (shared_memory / "of-a-client").touch()
    daemons.ensure([shared(device(0))])
    supervisor.poll()
    assert (labels[pipes], labels[shared_memory]) == (SHARED, SHARED)

    labels.reset(host)
    for _ in range(10):
        supervisor.poll()

    assert [labels[path] for path in (pipes, pipes / "control", shared_memory)] == [SHARED] * 3
    assert [labels[path] for path in (mps.root, paths.record(mps.root, GPU), shared_memory / "of-a-client")] == [host] * 3


@pytest.mark.parametrize(("label", "attempts"), [(None, 0), ("system_u:object_r:any_t:s0", 0), ("system_u:object_r:run_t:s0", 1)])
def test_daemon_serves_where_no_selinux_label_can_be_set(
    mps: MpsNode, supervisor: Supervisor, monkeypatch: pytest.MonkeyPatch, label: str | None, attempts: int
) -> None:
    labels = FileLabels(monkeypatch, label)
    labels.error = errno.EINVAL
    MpsDaemons(mps.root, mps.program).ensure([shared(device(0))])

    supervisor.poll()

    assert (paths.marker(mps.root, GPU).exists(), labels.attempts) == (True, attempts)


def test_limits_that_a_root_client_has_changed_are_restored(mps: MpsNode, supervisor: Supervisor, daemons: MpsDaemons) -> None:
    daemons.ensure([shared(device(0))])
    supervisor.poll()
    with mps.client():
        (server,) = mps.ask("get_server_list")
        mps.ask(
            "set_default_active_thread_percentage 100",
            "set_default_device_pinned_mem_limit 0 1G",
            f"set_active_thread_percentage {server} 1",
            f"set_device_pinned_mem_limit {server} 0 79G",
        )

        for _ in range(10):
            supervisor.poll()

        assert mps.ask(
            "get_default_active_thread_percentage",
            "get_default_device_pinned_mem_limit 0",
            f"get_active_thread_percentage {server}",
            f"get_device_pinned_mem_limit {server} 0",
        ) == ["25.0", "19G", "25.0", "19G"]
