"""The process that starts a killed service again, as the images run it."""

import json
import os
import select
import signal
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_daemon.kernel import syscalls
from vgpu_simulator.node.daemons import kept_by
from vgpu_testkit.host.denied_calls import PYTHON_WITHOUT_SIGNALS

_AFTER_FORK = "IMPORT_AFTER_FORK = True"
_SERVICE = """
    import asyncio, os, sys
    from vgpu_daemon import run

    async def serve(stop):
        print(os.getpid(), *sys.argv[1:], flush=True)
        await stop.wait()
        print("stopped", flush=True)
        run.exit_now(3)

    def main():
        run.run(serve, prog="x")
"""


def _write_package(folder: Path, package: str, app: str) -> None:
    (folder / "kept").mkdir()
    (folder / "kept/__init__.py").write_text(package)
    (folder / "kept/app.py").write_text(textwrap.dedent(app))


@pytest.fixture(
    params=[((sys.executable,), ""), (PYTHON_WITHOUT_SIGNALS, ""), (PYTHON_WITHOUT_SIGNALS, _AFTER_FORK)],
    ids=["signals allowed", "signals denied", "signals denied, import after the fork"],
)
def keeper(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[subprocess.Popen[str]]:
    """Yields the supervisor of a service that prints its PID and options."""
    python, package = request.param
    _write_package(tmp_path, package, _SERVICE)
    environment = {**os.environ, "PYTHONPATH": str(tmp_path)}
    command = [*python, "-m", "vgpu_daemon.keeper", "kept", "--fast"]
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True, start_new_session=True) as process:
        yield process
        process.kill()


def _line(process: subprocess.Popen[str]) -> str:
    assert process.stdout is not None
    return process.stdout.readline().strip()


def test_killed_service_is_started_again_with_its_options_and_the_log_says_so(keeper: subprocess.Popen[str]) -> None:
    first, option = _line(keeper).split()
    os.kill(int(first), signal.SIGKILL)
    said = json.loads(_line(keeper))
    second = _line(keeper).split()

    assert (said["service"], said["event"], said["reason"]) == ("kept", "service killed, restarting", "SIGKILL")
    assert second[0] != first
    assert (option, second[1]) == ("--fast", "--fast")


def test_supervisor_exits_like_the_service_that_it_stopped(keeper: subprocess.Popen[str]) -> None:
    _line(keeper)
    keeper.terminate()
    assert (_line(keeper), keeper.wait(timeout=30)) == ("stopped", 3)


def test_service_that_is_killed_during_its_shutdown_resumes_it(tmp_path: Path) -> None:
    _write_package(tmp_path, "", _SERVICE.replace("run.exit_now(3)", "input()"))
    command = [sys.executable, "-m", "vgpu_daemon.keeper", "kept"]
    with subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as keeper:
        service = int(_line(keeper))
        keeper.terminate()
        assert _line(keeper) == "stopped"
        os.kill(service, signal.SIGKILL)
        # The input comes after the restart, because the killed service could still consume it.
        restart, _successor, resumed = _line(keeper), _line(keeper), _line(keeper)
        keeper.communicate("\n", timeout=30)

    assert (json.loads(restart)["reason"], resumed, keeper.returncode) == ("SIGKILL", "stopped", 0)


def test_service_exits_with_its_supervisor(keeper: subprocess.Popen[str]) -> None:
    service = int(_line(keeper).split()[0])
    watched = syscalls.pidfd_open(service)
    keeper.kill()
    ended, _, _ = select.select([watched], [], [], 30)
    os.close(watched)
    assert ended


def test_service_that_is_killed_three_times_in_ten_minutes_is_left_to_kubelet(keeper: subprocess.Popen[str]) -> None:
    for _ in range(2):
        os.kill(int(_line(keeper).split()[0]), signal.SIGKILL)
        assert "service killed, restarting" in _line(keeper)
    os.kill(int(_line(keeper).split()[0]), signal.SIGKILL)

    assert keeper.wait(timeout=30) == 137


def test_service_hears_ctrl_c_in_a_terminal_once(keeper: subprocess.Popen[str]) -> None:
    """The terminal sends it to the whole process group. The second signal would end the service at once."""
    _line(keeper)
    os.killpg(keeper.pid, signal.SIGINT)
    assert (_line(keeper), keeper.wait(timeout=30)) == ("stopped", 3)


def test_service_without_a_signal_handler_is_stopped_where_signals_are_denied(tmp_path: Path) -> None:
    (tmp_path / "kept").mkdir()
    (tmp_path / "kept/app.py").write_text("def main():\n    print('starting', flush=True)\n    input()\n")
    command = [*PYTHON_WITHOUT_SIGNALS, "-m", "vgpu_daemon.keeper", "kept"]
    with subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as keeper:
        _line(keeper)
        keeper.terminate()
        assert keeper.wait(timeout=30) == 143


@pytest.mark.privileged
@pytest.mark.parametrize("package", ["", _AFTER_FORK], ids=["before the fork", "after the fork"])
def test_first_process_of_a_container_is_stopped_during_the_import(tmp_path: Path, package: str) -> None:
    """The kernel discards a signal for PID 1 unless that process handles or blocks it."""
    _write_package(tmp_path, package, "import time\nprint('importing', flush=True)\nwhile True:\n    time.sleep(0.01)\n")
    command = ["unshare", "--pid", "--fork", "--kill-child", sys.executable, "-m", "vgpu_daemon.keeper", "kept"]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as container:
        try:
            assert _line(container) == "importing"
            os.kill(kept_by(container.pid), signal.SIGTERM)  # the supervisor, which is unshare's child
            assert container.wait(timeout=30) == 143
        finally:
            container.kill()


def test_supervisor_of_the_monitor_loads_neither_the_service_nor_its_libraries(tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text(
        "import os, sys\nos.register_at_fork(before=lambda: print(*sorted(sys.modules), flush=True))\n"
    )
    command = [sys.executable, "-m", "vgpu_daemon.keeper", "vgpu_monitor", "--help"]

    shown = subprocess.run(command, env={**os.environ, "PYTHONPATH": str(tmp_path)}, capture_output=True, text=True, check=True)

    at_fork, usage = shown.stdout.splitlines()[:2]
    assert {"asyncio", "structlog", "typing", "vgpu_monitor", "vgpu_monitor.app"} & set(at_fork.split()) == {"vgpu_monitor"}
    assert usage.startswith("usage: vgpu-monitor")


@pytest.mark.parametrize(("package", "imports"), [("", 1), (_AFTER_FORK, 3)], ids=["before the fork", "after the fork"])
def test_restart_imports_the_service_again_only_if_its_package_opts_in(tmp_path: Path, package: str, imports: int) -> None:
    _write_package(tmp_path, package, "import os\nprint('imported', flush=True)\ndef main():\n    os.kill(os.getpid(), 9)\n")

    shown = subprocess.run([sys.executable, "-m", "vgpu_daemon.keeper", "kept"], cwd=tmp_path, capture_output=True, text=True)

    assert (shown.stdout.count("imported"), shown.returncode) == (imports, 137)


@pytest.mark.parametrize("package", ["", _AFTER_FORK], ids=["before the fork", "after the fork"])
def test_service_that_cannot_be_imported_is_reported_once_and_not_restarted(tmp_path: Path, package: str) -> None:
    _write_package(tmp_path, package, "import missing_library\n")

    shown = subprocess.run([sys.executable, "-m", "vgpu_daemon.keeper", "kept"], cwd=tmp_path, capture_output=True, text=True)

    assert (shown.stderr.count("No module named 'missing_library'"), shown.returncode) == (1, 1)
