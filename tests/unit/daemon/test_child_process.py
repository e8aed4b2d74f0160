"""A program that hangs is terminated, also where its parent may not signal it."""

import subprocess
import sys

import pytest

from vgpu_daemon.kernel.child_process import run_with_timeout
from vgpu_testkit.host.denied_calls import PYTHON_WITHOUT_SIGNALS

_PARENT = """
from vgpu_daemon.kernel.child_process import run_with_timeout
run_with_timeout(["/bin/sleep", "600"], env={}, timeout_s=0.01)
"""


def test_program_gets_its_input_and_returns_its_output() -> None:
    done = run_with_timeout(["/bin/sh", "-c", "cat; echo $WORD >&2; exit 3"], env={"WORD": "b"}, timeout_s=60, stdin="a")

    assert (done.returncode, done.stdout, done.stderr) == (3, "a", "b\n")


@pytest.mark.parametrize("python", [(sys.executable,), PYTHON_WITHOUT_SIGNALS], ids=["signals allowed", "signals denied"])
def test_program_that_hangs_times_out(python: tuple[str, ...]) -> None:
    parent = subprocess.run([*python, "-c", _PARENT], capture_output=True, text=True, check=False, timeout=60)

    assert parent.stderr.splitlines()[-1].startswith("subprocess.TimeoutExpired: ")
