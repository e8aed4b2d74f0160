"""The utilization file, which running containers have mapped, across restarts of the monitor."""

import os
import stat
from pathlib import Path

from vgpu_monitor.shared_loads import open_file
from vgpu_state.files import sm_util


def test_restart_continues_in_the_file_that_containers_have_open(tmp_path: Path) -> None:
    os.close(open_file(tmp_path))

    with (tmp_path / sm_util.NAME).open("rb") as of_container, open(open_file(tmp_path), "wb", buffering=0) as restarted:
        restarted.write(b"new")

        assert of_container.read(3) == b"new"


def test_file_of_another_size_is_replaced_by_one_that_every_user_can_read(tmp_path: Path) -> None:
    path = tmp_path / sm_util.NAME
    path.write_bytes(b"old")

    with path.open("rb") as of_container:
        os.close(open_file(tmp_path))

        assert of_container.read() == b"old"
    assert (path.stat().st_size, stat.S_IMODE(path.stat().st_mode)) == (sm_util.FILE_BYTES, 0o644)
