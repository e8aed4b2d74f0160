"""When the taint of an unwritable disk begins and ends, and how often it is reported."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import PurePath

import pytest
from structlog.testing import capture_logs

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
