"""The settings in force while the configuration file changes in every way in which people and programs change it."""

import asyncio
import os
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from vgpu_device.settings.parse import parse_settings
from vgpu_device.settings.reload import SettingsFile
from vgpu_device.settings.values import MigStrategy

pytestmark = pytest.mark.usefixtures("virtual_time")


class Kept:
    """A SettingsFile that has read its file, and how often it said that the settings changed."""

    def __init__(self, path: Path) -> None:
        self.changes = 0
        self.file = SettingsFile(path, partial(parse_settings, [], {}), on_change=self._count)
        self.file.load()

    def _count(self) -> None:
        self.changes += 1

    @property
    def strategy(self) -> MigStrategy | None:
        return self.file.settings and self.file.settings.mig_strategy

    def look_twice(self) -> None:
        self.file.poll()
        self.file.poll()


def write(path: Path, strategy: str) -> Path:
    path.write_text(f"flags:\n  migStrategy: {strategy}\n")
    return path


def test_a_file_that_is_edited_in_place_is_taken_up(tmp_path: Path) -> None:
    path = write(tmp_path / "config.yaml", "mixed")
    kept = Kept(path)
    assert (kept.strategy, kept.changes) == (MigStrategy.MIXED, 1)

    write(path, "single")
    kept.look_twice()

    assert (kept.strategy, kept.changes) == (MigStrategy.SINGLE, 2)


def test_file_that_is_half_written_during_a_poll_is_not_applied(tmp_path: Path) -> None:
    path = write(tmp_path / "config.yaml", "mixed")
    kept = Kept(path)

    path.write_text("")
    kept.file.poll()
    write(path, "single")
    kept.file.poll()
    assert (kept.strategy, kept.changes) == (MigStrategy.MIXED, 1)

    kept.file.poll()
    assert (kept.strategy, kept.changes) == (MigStrategy.SINGLE, 2)


def test_a_config_map_that_changes_its_link_to_the_data_is_taken_up(tmp_path: Path) -> None:
    for revision, strategy in (("..1", "mixed"), ("..2", "single")):
        (tmp_path / revision).mkdir()
        write(tmp_path / revision / "config.yaml", strategy)
    (tmp_path / "..data").symlink_to("..1")
    (tmp_path / "config.yaml").symlink_to("..data/config.yaml")
    kept = Kept(tmp_path / "config.yaml")

    (tmp_path / "..data_tmp").symlink_to("..2")
    os.rename(tmp_path / "..data_tmp", tmp_path / "..data")
    kept.look_twice()

    assert (kept.strategy, kept.changes) == (MigStrategy.SINGLE, 2)


def test_symlink_that_config_manager_recreates_is_applied_without_a_fault(tmp_path: Path) -> None:
    first, second = write(tmp_path / "first", "mixed"), write(tmp_path / "second", "single")
    link = tmp_path / "config.yaml"
    link.symlink_to(first)
    kept = Kept(link)

    link.unlink()
    kept.file.poll()
    assert kept.file.fault is None
    link.symlink_to(second)
    kept.look_twice()

    assert (kept.strategy, kept.file.fault) == (MigStrategy.SINGLE, None)


def test_a_file_with_other_bytes_and_the_same_settings_changes_nothing(tmp_path: Path) -> None:
    path = write(tmp_path / "config.yaml", "mixed")
    kept = Kept(path)

    path.write_text("# by hand\nflags: {migStrategy: mixed, colour: blue}\n")
    kept.look_twice()

    assert kept.changes == 1
    assert kept.file.warnings == ("line 2, flags.colour: unknown key, ignored",)


def test_a_bad_file_leaves_the_last_good_one_in_force_and_is_logged_once(tmp_path: Path) -> None:
    path = write(tmp_path / "config.yaml", "mixed")
    with capture_logs() as logs:
        kept = Kept(path)
        write(path, "all")
        kept.look_twice()
        kept.file.load()
        assert kept.file.fault == (
            f"configuration file {path}: line 2, flags.migStrategy: found 'all'; expected none, single or mixed"
        )
        assert (kept.strategy, kept.changes) == (MigStrategy.MIXED, 1)

        write(path, "mixed")
        kept.look_twice()
        assert (kept.file.fault, kept.changes) == (None, 1)

    assert [entry["event"] for entry in logs] == [
        "configuration file loaded",
        "failed to load configuration file",
        "configuration file loaded",
    ]


def test_a_warning_is_logged_once(tmp_path: Path) -> None:
    path = tmp_path / "config.yaml"
    path.write_text("colour: blue\n")
    with capture_logs() as logs:
        kept = Kept(path)
        path.write_text("colour: blue\nflags: {migStrategy: mixed}\n")
        kept.look_twice()

    assert [entry["reason"] for entry in logs if entry["log_level"] == "warning"] == ["line 1, colour: unknown key, ignored"]


def test_a_file_that_is_missing_at_first_is_waited_for_and_one_that_goes_stays_in_force(tmp_path: Path) -> None:
    path = tmp_path / "config.yaml"
    kept = Kept(path)
    assert (kept.strategy, kept.changes) == (None, 0)
    assert kept.file.fault == f"configuration file {path}: cannot be read: No such file or directory"

    write(path, "single")
    kept.look_twice()
    assert (kept.strategy, kept.file.fault) == (MigStrategy.SINGLE, None)

    path.unlink()
    kept.look_twice()
    assert (kept.strategy, kept.changes) == (MigStrategy.SINGLE, 1)
    assert kept.file.fault == f"configuration file {path}: cannot be read: No such file or directory"


async def test_file_is_polled_repeatedly(tmp_path: Path) -> None:
    path = write(tmp_path / "config.yaml", "mixed")
    kept = Kept(path)
    task = asyncio.create_task(kept.file.serve(every_s=0.01))

    write(path, "single")
    async with asyncio.timeout(10):
        while kept.changes < 2:
            await asyncio.sleep(0.01)

    task.cancel()
    with suppress(asyncio.CancelledError):
        await task


def test_sighup_takes_a_change_up_at_once(tmp_path: Path) -> None:
    kept = Kept(write(tmp_path / "config.yaml", "mixed"))
    write(tmp_path / "config.yaml", "single")
    kept.file.load()

    assert (kept.strategy, kept.changes) == (MigStrategy.SINGLE, 2)


def test_no_file_means_the_defaults() -> None:
    kept = Kept(Path("/dev/null"))

    assert (kept.strategy, kept.file.fault) == (MigStrategy.NONE, None)


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (b"version: v1\n\xff", "line 2: invalid YAML: invalid leading UTF-8 octet; save the file as plain text in UTF-8"),
        (b"a: \x00", "line 1: invalid YAML: control characters are not allowed"),
    ],
    ids=["bytes", "NUL"],
)
def test_binary_file_is_rejected(tmp_path: Path, content: bytes, reason: str) -> None:
    path = tmp_path / "config.yaml"
    path.write_bytes(content)

    kept = Kept(path)

    assert kept.file.fault is not None
    assert kept.file.fault.startswith(f"configuration file {path}: {reason}")


def test_a_directory_in_place_of_the_file_is_a_fault(tmp_path: Path) -> None:
    kept = Kept(tmp_path)

    assert kept.file.fault == f"configuration file {tmp_path}: cannot be read: Is a directory"


def test_a_file_may_be_larger_than_a_config_map(tmp_path: Path) -> None:
    path = tmp_path / "config.yaml"
    path.write_text("#" * (2 << 20) + "\nflags: {migStrategy: mixed}")

    assert Kept(path).strategy is MigStrategy.MIXED
