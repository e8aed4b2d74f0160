"""When the taint of an unwritable disk begins and ends, and how often it is reported."""

import os
from collections.abc import Iterator
from pathlib import PurePath

import pytest
from structlog.testing import capture_logs

from vgpu_daemon import run
from vgpu_daemon.workers import Workers
from vgpu_dra.health.disk_watch import DiskWatch


@pytest.fixture
def told() -> list[str]:
    return []


@pytest.fixture
def watch(tmp_path, told) -> Iterator[DiskWatch]:
    with capture_logs():  # `full_disk` also limits the file that has the test's output
        yield DiskWatch({tmp_path: PurePath("/state")}, Workers(), on_change=lambda: told.append("change"), on_fault=told.append)


async def test_taint_ends_only_after_three_good_polls_in_a_row(watch, told, full_disk, tmp_path) -> None:
    tainted = []
    for is_full in (False, True, False, False, True, False, False, False, False):
        with full_disk(0 if is_full else 1 << 30):
            await watch.poll()
        tainted.append(watch.taint is not None)

    assert tainted == [False, True, True, True, True, True, True, False, False]
    assert [message[:30] for message in told] == ["cannot write to /state: EFBIG ", "change", "change"]
    assert list(tmp_path.iterdir()) == []


async def test_lasting_fault_is_reported_again_before_its_event_expires(watch, told, full_disk) -> None:
    with full_disk(0):
        for _ in range(121):
            await watch.poll()

    assert [message[:6] for message in told] == ["cannot", "change", "cannot", "cannot"]


@pytest.mark.parametrize(
    ("blocks", "inodes", "free_inodes", "is_writable", "noticed_s"),
    [
        pytest.param(10**6, 10**6, 10**6, True, 300, id="a fault that only a write shows"),
        pytest.param(10**6, 0, 0, True, 300, id="the same on btrfs"),
        pytest.param(4095, 10**6, 10**6, True, 10, id="few blocks"),
        pytest.param(10**6, 10**6, 1023, True, 10, id="few inodes"),
        pytest.param(10**6, 10**6, 10**6, False, 10, id="read-only"),
    ],
)
async def test_files_are_written_rarely_while_the_disk_has_room(
    virtual_time, watch, full_disk, monkeypatch, blocks, inodes, free_inodes, is_writable, noticed_s
) -> None:
    space = os.statvfs_result((4096, 4096, 10**7, 10**7, blocks, inodes, free_inodes, free_inodes, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda _: space)
    monkeypatch.setattr(os, "access", lambda *_: is_writable)
    tainted = []

    async with run.background_tasks({"disk": watch.serve(every_s=10, on_recovery=lambda: None)}):
        for seconds, free_bytes in ((noticed_s - 1, 0), (2, 0), (30, 1 << 30)):
            with full_disk(free_bytes):
                await virtual_time.advance(seconds)
            tainted.append(watch.taint is not None)

    assert tainted == [False, True, False]


async def test_removed_directory_is_reported_at_the_next_poll(virtual_time, watch, tmp_path) -> None:
    tmp_path.rmdir()

    async with run.background_tasks({"disk": watch.serve(every_s=10, on_recovery=lambda: None)}):
        await virtual_time.advance(11)

    assert watch.taint.value == "ENOENT"
