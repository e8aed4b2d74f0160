"""The memory that MPS shares with its clients is a file system of its own."""

import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.privileged

SCENARIO = """
import os, sys
from pathlib import Path
from vgpu_mps.shared_memory import ensure_mounted
root, own = Path(sys.argv[1]), Path(sys.argv[2])
ensure_mounted(root, own=own)
(root / "shm/file").touch()
ensure_mounted(root, own=own)
print(os.path.ismount(root / "shm"), os.listdir(own))
"""


def test_it_is_mounted_once_and_is_also_the_containers_own(tmp_path: Path) -> None:
    own = tmp_path / "own"
    own.mkdir()
    command = ["unshare", "--map-root-user", "--mount", sys.executable, "-c", SCENARIO, str(tmp_path), str(own)]

    assert subprocess.run(command, capture_output=True, text=True, check=True).stdout == "True ['file']\n"


def test_a_process_without_the_right_says_what_the_container_needs(tmp_path: Path) -> None:
    command = ["unshare", "--user", sys.executable, "-c", SCENARIO, str(tmp_path), str(tmp_path)]

    done = subprocess.run(command, capture_output=True, text=True, check=False)

    assert done.stderr.splitlines()[-1] == (
        f"vgpu_daemon.run.StartFailed: cannot mount tmpfs at {tmp_path}/shm: Operation not permitted; the container must be "
        "privileged, and have the MPS root mounted with mountPropagation: Bidirectional"
    )
