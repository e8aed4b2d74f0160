"""A control daemon's life: started with its limits, found again, changed, ended. After any kill the next attempt succeeds."""

import os
import signal
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_daemon.kernel import syscalls
from vgpu_device.mps.plans import plan_daemons
from vgpu_device.settings.values import GPU
from vgpu_gpus.mps import paths
from vgpu_gpus.mps.control_program import ControlProgram
from vgpu_mps.control_daemon import ControlDaemon
from vgpu_state.errors import NotReady, PreconditionFailed
from vgpu_state.objects.sharing import DaemonPlan
from vgpu_testkit.device.mps import H100, MpsNode, device, is_running, shared
from vgpu_testkit.host.opened import watch_opens

NO_PERMISSION, UNKNOWN = 4, 999


def plan(*gpus: int, replicas: int = 4) -> DaemonPlan:
    return plan_daemons([shared(*map(device, gpus), replicas=replicas)])[GPU]


def test_a_daemon_serves_its_gpus_alone_and_with_limits(mps: MpsNode) -> None:
    mps.daemon().ensure(plan(1, 3))

    assert mps.ask("get_default_active_thread_percentage") == ["25.0"]
    assert mps.ask("get_default_device_pinned_mem_limit 0", "get_default_device_pinned_mem_limit 1") == ["19G", "19G"]
    assert mps.ask("get_default_device_pinned_mem_limit 2") == []
    environment = Path(f"/proc/{mps.pid()}/environ").read_text().split("\0")
    assert f"CUDA_VISIBLE_DEVICES={H100[1]},{H100[3]}" in environment
    assert mps.exclusive_gpus() == [1, 3]
    assert mps.has_marker()
    with mps.client() as is_served:
        assert is_served


def test_nvml_is_initialized_before_the_daemon_starts(mps: MpsNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A confined daemon cannot create /dev/nvidia-uvm, which NVML's initialization does."""
    monkeypatch.setenv("VGPU_MOCK_NVML_CALLS", str(calls := tmp_path / "calls"))
    calls.touch()
    before_start: list[str] = []

    class ObservedDaemon(ControlDaemon):
        def start(self, plan: DaemonPlan) -> None:
            before_start.extend(calls.read_text().split())
            super().start(plan)

    ObservedDaemon(GPU, root=mps.root, program=mps.program, library=mps.library).ensure(plan(0))

    assert "nvmlInitWithFlags" in before_start


def test_a_daemon_goes_on_when_its_starter_was_killed(mps: MpsNode) -> None:
    mps.daemon().ensure(plan(0, 1))
    first = mps.pid()

    assert mps.daemon().serves(plan(0, 1))
    mps.daemon().ensure(plan(0, 1))

    assert mps.pid() == first


def test_new_limits_reach_the_running_server_and_its_clients_stay(mps: MpsNode) -> None:
    mps.daemon().ensure(plan(0, replicas=4))
    first = mps.pid()

    with mps.client():
        mps.daemon().ensure(plan(0, replicas=10))
        (server,) = mps.ask("get_server_list")

        assert mps.pid() == first
        assert mps.ask("get_default_active_thread_percentage") == ["10.0"]
        assert mps.ask(f"get_active_thread_percentage {server}") == ["10.0"]
        assert mps.ask(f"get_device_pinned_mem_limit {server} 0") == ["7G"]
        assert mps.ask(f"get_client_list {server}") == [str(os.getpid())]


def test_a_daemon_with_other_gpus_is_replaced_after_its_last_client(mps: MpsNode) -> None:
    daemon = mps.daemon()
    daemon.ensure(plan(0, 1))
    first = mps.pid()

    with mps.client(), pytest.raises(PreconditionFailed, match=r"^1 processes still use the MPS daemon of nvidia.com/gpu"):
        daemon.ensure(plan(1, 2))
    assert (mps.pid(), mps.has_marker(), mps.exclusive_gpus()) == (first, False, [0, 1])

    daemon.ensure(plan(1, 2))
    assert mps.pid() not in (first, None)
    assert mps.exclusive_gpus() == [1, 2]


def test_a_killed_daemon_does_not_serve_and_is_started_again(mps: MpsNode) -> None:
    daemon = mps.daemon()
    daemon.ensure(plan(0))
    mps.kill()

    assert not daemon.serves(plan(0))
    daemon.ensure(plan(0))

    assert daemon.serves(plan(0))
    assert mps.ask("get_default_active_thread_percentage") == ["25.0"]


def test_exited_daemon_leaves_the_gpus_open_to_all_processes(mps: MpsNode) -> None:
    mps.daemon().ensure(plan(0, 1))

    mps.daemon().end(clients_have_s=1)

    assert (mps.pid(), mps.has_marker(), mps.exclusive_gpus()) == (None, False, [])


def test_a_daemon_that_is_ended_does_not_wait_long_for_its_clients(mps: MpsNode) -> None:
    mps.daemon().ensure(plan(0))

    with mps.client():
        mps.daemon().end(clients_have_s=1)

    assert mps.pid() is None


def test_gpus_are_freed_if_the_daemon_was_killed_before(mps: MpsNode) -> None:
    mps.daemon().ensure(plan(0, 1))
    mps.kill()

    mps.daemon().release()

    assert mps.exclusive_gpus() == []


@pytest.mark.parametrize("file", ["control_lock", "control"])
@pytest.mark.parametrize("is_restarted", [False, True])
def test_no_process_outlives_a_daemon_whose_file_was_deleted(mps: MpsNode, file: str, is_restarted: bool) -> None:
    """A client that runs as root can delete the files in the pipe directory. A server that stays would occupy the GPU."""
    other = mps.daemon("nvidia.com/gpu.shared")
    other.ensure(plan(1))
    mps.daemon().ensure(plan(0))
    with mps.client():
        processes = [mps.pid(), int(*mps.ask("get_server_list"))]
    (paths.pipes(mps.root, GPU) / file).unlink()
    if is_restarted:
        with suppress(NotReady):
            mps.daemon().ensure(plan(0))

    mps.daemon().end(clients_have_s=1)

    assert [is_running(pid) for pid in processes] == [False, False]
    assert (other.serves(plan(1)), mps.exclusive_gpus()) == (True, [1])


def test_a_process_of_another_container_is_never_killed(mps: MpsNode, monkeypatch: pytest.MonkeyPatch) -> None:
    """The pod shares the host's PID namespace, and NVIDIA's own MPS pod uses the same paths."""
    mps.daemon().ensure(plan(0))
    pid = mps.pid()
    (paths.pipes(mps.root, GPU) / "control_lock").unlink()
    read_bytes = Path.read_bytes
    with monkeypatch.context() as patch:
        patch.setattr(
            Path, "read_bytes", lambda path: b"0::/other\n" if path == Path(f"/proc/{pid}/cgroup") else read_bytes(path)
        )

        mps.daemon().end(clients_have_s=1)

    assert is_running(pid)
    os.kill(pid, signal.SIGKILL)


def test_unrecorded_daemon_is_replaced(mps: MpsNode) -> None:
    mps.daemon().ensure(plan(0))
    first = mps.pid()
    paths.record(mps.root, GPU).write_text('{"nvidia.com/gpu": {"gp')

    mps.daemon().ensure(plan(0))

    assert mps.pid() not in (first, None)


def test_a_daemon_that_hangs_without_a_server_is_killed_after_three_questions(mps: MpsNode) -> None:
    mps.daemon().ensure(plan(0))
    daemon = replace(mps, program=ControlProgram(mps.node.driver_root, answer_s=0.1)).daemon()
    pid = mps.pid()
    assert pid
    os.kill(pid, signal.SIGSTOP)

    daemon.kill_if_unresponsive()
    daemon.kill_if_unresponsive()
    assert mps.pid() == pid
    daemon.kill_if_unresponsive()

    assert (mps.pid(), mps.has_marker()) == (None, False)


def test_a_daemon_that_hangs_keeps_its_clients_and_gets_new_pods_when_it_responds_again(mps: MpsNode) -> None:
    mps.daemon().ensure(plan(0))
    daemon = replace(mps, program=ControlProgram(mps.node.driver_root, answer_s=0.1)).daemon()
    with mps.client():
        (server,), pid = mps.ask("get_server_list"), mps.pid()
        assert pid
        os.kill(pid, signal.SIGSTOP)

        for _ in range(4):
            daemon.kill_if_unresponsive()
        assert (mps.pid(), is_running(int(server)), mps.has_marker()) == (pid, True, False)

        os.kill(pid, signal.SIGCONT)
        mps.daemon().ensure(plan(0))
        assert (mps.pid(), mps.ask("get_server_list"), mps.has_marker()) == (pid, [server], True)


def test_a_daemon_that_cannot_be_killed_gets_no_new_pods(mps: MpsNode, monkeypatch: pytest.MonkeyPatch) -> None:
    def deny(*_: int) -> None:
        raise PermissionError

    mps.daemon().ensure(plan(0))
    daemon = replace(mps, program=ControlProgram(mps.node.driver_root, answer_s=0.1)).daemon()
    pid = mps.pid()
    assert pid
    os.kill(pid, signal.SIGSTOP)
    daemon.kill_if_unresponsive()
    daemon.kill_if_unresponsive()

    with monkeypatch.context() as patched:
        patched.setattr(syscalls, "pidfd_send_signal", deny)
        daemon.kill_if_unresponsive()

    assert (mps.pid(), mps.has_marker()) == (pid, False)


def test_a_daemon_that_does_not_take_its_limits_does_not_count_as_ready(mps: MpsNode) -> None:
    mps.daemon().ensure(plan(0, replicas=4))
    pid = mps.pid()
    assert pid
    os.kill(pid, signal.SIGSTOP)

    with pytest.raises(NotReady, match=r"timed out after 0.1 s$"):
        replace(mps, program=ControlProgram(mps.node.driver_root, answer_s=0.1)).daemon().ensure(plan(0, replicas=10))

    assert not mps.has_marker()


def test_gpus_that_the_driver_does_not_free_are_freed_later(mps: MpsNode) -> None:
    mps.daemon().ensure(plan(0, 1))
    mps.node.fail("nvmlDeviceSetComputeMode", UNKNOWN)

    with pytest.raises(NotReady):
        mps.daemon().end(clients_have_s=1)
    assert (mps.pid(), mps.has_marker(), mps.exclusive_gpus()) == (None, False, [0, 1])

    mps.node.heal()
    mps.daemon().end(clients_have_s=1)
    assert mps.exclusive_gpus() == []


def test_a_long_log_is_cut_while_the_daemon_writes_it(mps: MpsNode) -> None:
    daemon = mps.daemon()
    daemon.ensure(plan(0))
    log = paths.logs(mps.root, GPU) / "control.log"
    with log.open("a") as file:
        file.write("x" * (2 << 20))

    daemon.kill_if_unresponsive()

    assert 0 < log.stat().st_size < 1000


def test_nothing_is_started_without_the_right_to_set_the_mode(mps: MpsNode) -> None:
    mps.node.fail("nvmlDeviceSetComputeMode", NO_PERMISSION)

    with pytest.raises(NotReady, match=r"that needs root with CAP_SYS_ADMIN$"):
        mps.daemon().ensure(plan(0))

    assert (mps.pid(), mps.has_marker()) == (None, False)


def test_what_a_client_puts_in_place_of_the_lock_is_not_opened(mps: MpsNode) -> None:
    lock = paths.pipes(mps.root, GPU) / "control_lock"
    lock.parent.mkdir(parents=True)
    os.mkfifo(lock)

    with watch_opens(lock) as is_opened:
        assert mps.pid() is None

        assert not is_opened()
