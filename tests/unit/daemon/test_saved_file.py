"""A file that a service keeps for its next process."""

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


def test_failed_write_is_logged_once_and_ends_with_the_next_success(tmp_path):
    file = SavedFile(tmp_path / "missing/sizes.json", "sizes")
    with capture_logs() as logs:
        assert [file.write(b"8Gi"), file.write(b"8Gi")] == [False, False]
    assert [(log["event"], log["reason"]) for log in logs] == [("failed to save the sizes", file.write_fault)]

    (tmp_path / "missing").mkdir()

    assert (file.write(b"8Gi"), file.write_fault) == (True, "")
