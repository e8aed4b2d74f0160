"""A file that a service keeps for its next process."""

import shutil

import pytest
from structlog.testing import capture_logs

from vgpu_daemon.saved_file import SavedFile
from vgpu_state.errors import MalformedInput


def reject(raw):
    raise MalformedInput("invalid sizes")


@pytest.mark.parametrize("is_synced", [True, False])
def test_next_process_reads_what_was_written(tmp_path, is_synced):
    path = tmp_path / "sizes.json"
    with capture_logs() as logs:
        assert SavedFile(path, "sizes").read(bytes.decode) is None
        assert SavedFile(path, "sizes", is_synced=is_synced).write(b"8Gi")

    assert (SavedFile(path, "sizes").read(bytes.decode), path.stat().st_mode & 0o777, logs) == ("8Gi", 0o600, [])


@pytest.mark.parametrize("create", [lambda path: path.touch(), lambda path: path.mkdir()], ids=["invalid", "unreadable"])
def test_unusable_file_is_logged_with_its_path(tmp_path, create):
    create(path := tmp_path / "sizes.json")

    with capture_logs() as logs:
        assert SavedFile(path, "sizes").read(reject) is None

    assert [(log["event"], str(path) in log["reason"]) for log in logs] == [("saved sizes are unusable", True)]


def test_failed_write_is_logged_once_until_one_has_succeeded(tmp_path):
    folder = tmp_path / "state"
    file = SavedFile(folder / "sizes.json", "sizes")

    with capture_logs() as logs:
        results = [file.write(b"8Gi"), file.write(b"8Gi")]
        folder.mkdir()
        results.append(file.write(b"8Gi"))
        shutil.rmtree(folder)
        results.append(file.write(b"8Gi"))

    assert (results, [log["event"] for log in logs]) == ([False, False, True, False], ["failed to save the sizes"] * 2)
