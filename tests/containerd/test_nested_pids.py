"""A node that runs in a PID namespace of its own, as on Talos with workload isolation, has shares only if their limits hold."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

_CASES = Path(__file__).with_name("nested_pids_cases.py")


@pytest.mark.timeout(300)
def test_cases_pass_in_a_nested_pid_namespace(native: Path, tmp_path: Path) -> None:
    """The shell is the namespace's first process, and reaps the runtime's orphans."""
    namespace = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child", "bash", "-c", '"$@"; exit', "init"]
    cases = [
        sys.executable,
        "-m",
        "pytest",
        "-q",
        "-m",
        "containerd",
        "-k",
        "[2] or event or update",
        f"--basetemp={tmp_path}/cases",
        _CASES,
    ]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}

    done = subprocess.run([*namespace, *cases], env=environment, capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stdout + done.stderr
    assert "4 passed" in done.stdout
