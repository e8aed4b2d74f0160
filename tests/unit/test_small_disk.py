"""The test kit's full disk stays full."""

import os
import tempfile

import pytest

from vgpu_simulator.polling import wait_until
from vgpu_testkit.faults.small_disk import small_disk

pytestmark = pytest.mark.privileged


@pytest.mark.parametrize(("of", "field"), [("blocks", "f_bfree"), ("inodes", "f_ffree")])
def test_space_of_an_unnamed_file_is_taken_when_it_is_closed(tmp_path, of, field):
    with small_disk(tmp_path / "disk") as disk, tempfile.TemporaryFile(dir=disk.root, buffering=0) as unnamed:
        unnamed.write(bytes(16 << 10))

        with disk.full(of):
            unnamed.close()
            wait_until(lambda: getattr(os.statvfs(disk.root), field) == 0, "the disk is full again")

        assert getattr(os.statvfs(disk.root), field) == {"blocks": 1024, "inodes": 399}[of]
