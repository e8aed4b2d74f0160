"""Files in directories where a tenant may write."""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from vgpu_daemon.kernel.tenant_files import open_regular
from vgpu_testkit.host.opened import watch_opens


def test_regular_file_is_opened_to_be_read(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"content")
    place = os.open(tmp_path, os.O_PATH)

    for fd in (open_regular(tmp_path / "file"), open_regular("file", place=place)):
        with open(fd, "rb") as file:
            assert file.read() == b"content"
    os.close(place)


@pytest.mark.parametrize("make", [os.mkfifo, os.mkdir, lambda path: os.symlink("other", path)])
def test_other_file_types_are_rejected_without_being_opened(tmp_path: Path, make: Callable[[Path], None]) -> None:
    (tmp_path / "other").touch()
    make(tmp_path / "file")

    with watch_opens(tmp_path / "file") as is_opened:
        with pytest.raises(OSError, match="not a regular file"):
            open_regular(tmp_path / "file")

        assert not is_opened()
