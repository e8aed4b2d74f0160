"""The stand-in for nvidia-cuda-mps-control answers as the real program does.

Each expected text is what the program of driver 550.163.01 answered on a machine without a GPU.
"""

import os
import select
import signal
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from vgpu_daemon.kernel import syscalls

MISSING = (1, "", "Cannot find MPS control daemon process\n")


@dataclass(frozen=True)
class Control:
    program: Path
    pipes: Path

    def run(self, *arguments: str, words: str = "") -> tuple[int, str, str]:
        env = {"CUDA_MPS_PIPE_DIRECTORY": str(self.pipes), "CUDA_MPS_LOG_DIRECTORY": str(self.pipes.with_name("log"))}
        done = subprocess.run([self.program, *arguments], env=env, input=words, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout, done.stderr

    def kill(self) -> None:
        """Kills the daemon, and waits for its end."""
        daemon = syscalls.pidfd_open(int((self.pipes / "nvidia-cuda-mps-control.pid").read_text()))
        syscalls.pidfd_send_signal(daemon, signal.SIGKILL)
        select.select([daemon], [], [])
        os.close(daemon)


@pytest.fixture
def control(short_dir: Path, native: Path) -> Iterator[Control]:
    control = Control(native / "nvidia-cuda-mps-control", short_dir / "pipe")
    yield control
    control.run(words="quit -t 0\n")


@pytest.mark.parametrize(
    ("words", "answer"),
    [
        ("get_default_active_thread_percentage\n", "100.0\n"),
        ("get_default_active_thread_percentage", "100.0\n"),
        ("set_default_active_thread_percentage 25\n", "25.0\n"),
        ("set_default_active_thread_percentage 101\n", "100.0\n"),
        ("set_default_active_thread_percentage x\n", "100.0\n"),
        ("set_default_device_pinned_mem_limit 0 20389M\nget_default_device_pinned_mem_limit 0\n", "19G\n"),
        ("set_default_device_pinned_mem_limit 1 512M\nget_default_device_pinned_mem_limit 1\n", "512M\n"),
        ("set_default_device_pinned_mem_limit GPU-1 1G\nget_default_device_pinned_mem_limit GPU-1\n", ""),
        ("get_server_list\n", ""),
        ("get_client_list 1\n", "Server 1 not found\n"),
        ("bogus x\n", 'Unknown command "bogus"\n'),
        ("\n", 'Unknown command ""\n'),
        ("", ""),
    ],
)
def test_a_command_is_answered(control: Control, words: str, answer: str) -> None:
    assert control.run("-d") == (0, "", "")

    assert control.run(words=words) == (0, answer, "")


def test_a_directory_has_one_daemon(control: Control) -> None:
    control.run("-d")

    assert control.run("-d") == (1, "An instance of this daemon is already running\n", "")


def test_a_daemon_that_was_killed_is_not_found_and_bars_no_other(control: Control) -> None:
    assert control.run(words="get_server_list\n") == MISSING
    control.run("-d")
    control.kill()

    assert control.run(words="get_server_list\n") == MISSING
    assert control.run("-d") == (0, "", "")


def test_quit_ends_the_daemon_before_it_returns(control: Control) -> None:
    control.run("-d")

    assert control.run(words="quit\n") == (0, "", "")
    assert control.run(words="quit\n") == MISSING
