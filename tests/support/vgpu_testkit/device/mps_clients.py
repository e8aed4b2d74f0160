"""Tests of what a client that runs as root can do to a writable pipe directory. They run with each control program.

A module that imports them provides the fixture `pod`, a started `MpsPod`.
"""

import os
import socket
from pathlib import Path

import pytest

from vgpu_gpus.mps import paths
from vgpu_simulator.polling import until
from vgpu_state.durable import replace_file_unsynced
from vgpu_state.objects.sharing import DaemonPlan, encode_plans
from vgpu_testkit.device.mps import H100, is_running
from vgpu_testkit.device.mps_signals import signalled

CLAIM, RESOURCE, OTHER = "dra/5f0c-0", "nvidia.com/gpu", "dra/7a1d-0"
FILES = ("control", "control_privileged", "log", "nvidia-cuda-mps-control.pid", "control_lock")
both_kinds = pytest.mark.parametrize("name", [CLAIM, RESOURCE])


async def eventually(is_so):
    async def check():
        return is_so()

    await until(check)


async def plan(pod, name, gpu=0):
    """Starts a daemon as dra-plugin or device-plugin does, and returns its PID."""
    content = encode_plans({name: DaemonPlan(gpus=(H100[gpu],), memory_mib=(0,), thread_percent=50)})
    if name == RESOURCE:
        replace_file_unsynced(paths.plans(pod.root), content, mode=0o644)
    else:
        (pod.root / "dra/.new").mkdir(parents=True)
        (pod.root / "dra/.new/plan.json").write_bytes(content)
        (pod.root / "dra/.new").rename(pod.root / name)
    await eventually(lambda: pod.inside.has_marker(name))
    return pod.inside.pid(name)


async def withdraw(pod, name):
    if name == RESOURCE:
        replace_file_unsynced(paths.plans(pod.root), encode_plans({}), mode=0o644)
    else:
        (pod.root / name / "plan.json").unlink()
    await eventually(lambda: not (paths.record(pod.root, name) if name == RESOURCE else pod.root / name).exists())


async def successor(pod, name, pid):
    await eventually(lambda: pod.inside.pid(name) not in (pid, None) and pod.inside.has_marker(name))
    return pod.inside.pid(name)


def replace_with(pipes, file, make):
    (pipes / file).unlink(missing_ok=True)
    make(pipes / file)


class Signals:
    @pytest.mark.parametrize(
        ("case", "targets"),
        [
            ("lock_without_a_process", ["daemon"]),
            ("lock_of_another_process", ["daemon"]),
            ("pid_reused_after_the_search", []),
            ("pid_reused_before_the_signal", ["exited"]),
        ],
    )
    def test_only_the_daemon_is_signalled(self, driver_root, short_dir, case, targets):
        found = signalled(case, root=short_dir, driver_root=driver_root)

        assert found == targets, found


class Files:
    @both_kinds
    async def test_restarted_daemon_writes_through_no_link(self, pod, name):
        pid, pipes, outside = await plan(pod, name), paths.pipes(pod.inside.root, name), pod.root / "outside"
        outside.write_text("of the node")
        outside.chmod(0o600)

        with pod.paused():
            for file in ("log", "nvidia-cuda-mps-control.pid"):
                replace_with(pipes, file, lambda path: path.symlink_to(outside))
            (pipes / "control_lock").unlink()
        await successor(pod, name, pid)

        assert (outside.read_text(), outside.stat().st_mode & 0o777) == ("of the node", 0o600)

    @both_kinds
    async def test_daemon_follows_no_link_that_appears_later(self, pod, name):
        """A client can race the daemon's start, and each new server opens files by name."""
        view = Path(f"/proc/{await plan(pod, name)}/root")

        for directory in (paths.pipes(Path(f"{view}{pod.root}"), name), view / "dev/shm"):
            (directory / "file").touch()
            (directory / "link").symlink_to("file")
            with pytest.raises(OSError, match="Too many levels of symbolic links"):
                (directory / "link").read_bytes()
            assert os.statvfs(directory).f_flag & os.ST_NODEV

    @both_kinds
    @pytest.mark.parametrize("make", [os.mkfifo, lambda path: (path / "full").mkdir(parents=True)], ids=["FIFO", "directory"])
    async def test_daemon_returns_whatever_replaces_its_files(self, pod, name, make):
        pid, pipes = await plan(pod, name), paths.pipes(pod.inside.root, name)

        with pod.paused():
            for file in FILES:
                replace_with(pipes, file, make)
            pipes.chmod(0o777)
        await successor(pod, name, pid)

        assert (is_running(pid), pod.ask(name, "get_default_active_thread_percentage")) == (False, ["50.0"])
        assert pipes.stat().st_mode & 0o777 == 0o755

    @both_kinds
    async def test_each_deleted_lock_replaces_the_daemon_instead_of_adding_one(self, pod, name):
        pids = [await plan(pod, name)]

        for _ in range(2):
            (paths.pipes(pod.inside.root, name) / "control_lock").unlink()
            pids.append(await successor(pod, name, pids[-1]))

        assert [is_running(pid) for pid in pids] == [False, False, True]

    @both_kinds
    async def test_quit_does_not_reach_the_daemon_that_the_sockets_link_to(self, pod, name):
        pid, other = await plan(pod, name), await plan(pod, OTHER, gpu=1)

        with pod.paused():
            for file in FILES[:2]:
                target = paths.pipes(pod.root, OTHER) / file
                replace_with(paths.pipes(pod.inside.root, name), file, lambda path, target=target: path.symlink_to(target))
        await withdraw(pod, name)

        assert (is_running(pid), is_running(other), pod.inside.exclusive_gpus()) == (False, True, [1])

    @both_kinds
    async def test_socket_of_a_client_gets_no_command_and_the_daemon_returns(self, pod, name):
        pid, pipes = await plan(pod, name), paths.pipes(pod.inside.root, name)

        with socket.socket(socket.AF_UNIX) as listener:
            with pod.paused():
                replace_with(pipes, "control", lambda path: listener.bind(str(path)))
                listener.listen()
            await successor(pod, name, pid)

            listener.setblocking(False)
            with listener.accept()[0] as connection:
                assert connection.recv(100) == b""

    async def test_claim_is_removed_whatever_its_clients_left(self, pod):
        await plan(pod, CLAIM)
        (pod.root / "outside").mkdir()
        (pod.root / "outside/file").touch()
        for directory in (pod.inside.root / CLAIM / "pipe", pod.inside.root / CLAIM / "shm"):
            (directory / "link").symlink_to(pod.root / "outside")
            os.mkfifo(directory / "fifo")
            (directory / "/".join("d" * 200)).mkdir(parents=True)

        await withdraw(pod, CLAIM)

        assert (pod.daemons(), os.listdir(pod.root / "outside")) == ([], ["file"])
