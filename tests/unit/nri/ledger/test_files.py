"""What an instance of nri-plugin knows of the containers is there for the next one."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from vgpu_nri import wire
from vgpu_nri.containers import DeviceRule, Stage, VgpuContainer
from vgpu_nri.ledger.files import ContainerFiles
from vgpu_nri.ledger.ledger import Ledger
from vgpu_testkit.nri import messages
from vgpu_testkit.nri.messages import ID

_OTHER = "b" * 64


@pytest.fixture
def files(tmp_path: Path) -> ContainerFiles:
    return ContainerFiles(tmp_path)


def _container(runtime_id: str = ID) -> VgpuContainer:
    container = wire.decode_start(messages.start(runtime_id).SerializeToString()).vgpu
    assert container is not None
    return container


def test_container_is_read_as_it_was_kept(files: ContainerFiles) -> None:
    files.keep(_container())

    (found,) = files.live()

    assert found == _container()
    assert found.device_rules == (DeviceRule(is_allowed=False, type="", major=None, minor=None),)


def test_next_ledger_has_what_the_last_one_had(files: ContainerFiles) -> None:
    last, following = Ledger(files), Ledger(files)
    for runtime_id in (ID, "stopped", "told", "gone"):
        last.hold(_container(runtime_id), session_id=7, partition="p")
    for runtime_id in ("stopped", "told"):
        last.release(runtime_id, Stage.STOPPED)
        last.keep_release(runtime_id, Stage.STOPPED)
    last.delivered("told", Stage.STOPPED)
    last.release("gone", Stage.REMOVED)
    last.delivered("gone", Stage.REMOVED)

    following.restore(session_id=7)

    assert [(name, held.session_id) for name, held in following.live.items()] == [(ID, 7)]
    assert following.undelivered == {"stopped": Stage.STOPPED}
    assert [following.is_ours(runtime_id) for runtime_id in (ID, "stopped", "told", "gone")] == [True, True, True, False]


def test_new_session_begins_without_containers_whose_end_is_known(files: ContainerFiles, tmp_path: Path) -> None:
    last, following = Ledger(files), Ledger(files)
    last.hold(_container(), session_id=7)
    last.release(ID, Stage.STOPPED)
    last.keep_release(ID, Stage.STOPPED)
    last.delivered(ID, Stage.STOPPED)

    following.restore(session_id=0)

    assert not following.is_ours(ID)
    assert list(tmp_path.iterdir()) == []


def test_removal_that_dra_plugin_has_not_received_is_repeated_by_the_next_instance(files: ContainerFiles) -> None:
    last, following = Ledger(files), Ledger(files)
    last.hold(_container(), session_id=7)
    last.release(ID, Stage.REMOVED)

    following.restore(session_id=7)

    assert following.undelivered == {ID: Stage.REMOVED}


def test_containers_that_the_runtime_no_longer_lists_leave_no_file(files: ContainerFiles, tmp_path: Path) -> None:
    ledger = Ledger(files)
    ledger.hold(_container(), session_id=7)

    ledger.synchronize([_container(_OTHER)], session_id=8)

    assert [path.name for path in tmp_path.iterdir()] == [_OTHER]


def test_files_have_secrets_and_are_only_for_root(files: ContainerFiles, tmp_path: Path) -> None:
    files.keep(_container())

    assert (tmp_path / ID).stat().st_mode & 0o777 == 0o600


def test_file_that_cannot_be_read_is_left_out(files: ContainerFiles, tmp_path: Path) -> None:
    files.keep(_container())
    (tmp_path / _OTHER).write_bytes(b"\xff")
    (tmp_path / f"{_OTHER}.of-a-later-version").touch()

    assert [container.runtime_id for container in files.live()] == [ID]
    assert list(files.undelivered()) == []


def test_full_disk_fails_no_container_and_leaves_no_partial_record(
    files: ContainerFiles, full_disk: Callable[[int], AbstractContextManager[None]]
) -> None:
    ledger = Ledger(files)

    with capture_logs() as logs:
        with full_disk(10):
            ledger.hold(_container(), session_id=7)
        ledger.hold(_container(_OTHER), session_id=7)
        saved = [container.runtime_id for container in files.live()]

    assert (list(ledger.live), saved) == ([ID, _OTHER], [_OTHER])
    assert [(log["event"], log["container_id"]) for log in logs] == [("failed to save container record", ID)]


def test_release_is_not_retried_during_its_first_attempt(files: ContainerFiles) -> None:
    ledger = Ledger(files)
    ledger.keep_release(ID, Stage.STOPPED)

    with ledger.sending(ID):
        assert ledger.releases_to_retry() == []

    assert ledger.releases_to_retry() == [(ID, Stage.STOPPED)]
