"""The processes of a container share one ledger, whatever happens to /tmp. A context takes 256 MiB."""

import shutil

import pytest

from vgpu_state.container_abi import LEDGER, LEDGER_DIR

pytestmark = pytest.mark.privileged

OK, OUT_OF_MEMORY = 0, 2
FILL_THE_REST = "error(allocate, 'managed', 514), error(allocate, 'managed', 512)"


def delete_files(tmp):
    for file in tmp.glob(".*/*"):
        file.unlink()


def delete_directories(tmp):
    for directory in tmp.glob(".*/"):
        shutil.rmtree(directory)


def truncate_files(tmp):
    for file in tmp.glob(".*/*"):
        file.write_bytes(b"")


@pytest.mark.parametrize("clean", [delete_files, delete_directories, truncate_files])
def test_running_and_new_processes_share_one_cap_after_tmp_was_cleaned(container, clean):
    first = container.start("start(); allocate('managed', 1024)")

    clean(container.path("/tmp"))
    second = container.start()

    assert second(FILL_THE_REST) == [OUT_OF_MEMORY, OK]
    assert first("error(allocate, 'managed', 2)") == OUT_OF_MEMORY
    assert (first.finish(), second.finish()) == ("", "")


def test_every_user_may_write_the_ledger_whatever_the_umask(container):
    container.start("import os; os.umask(0o077); start()")

    assert {file.name: file.stat().st_mode & 0o777 for file in container.path(LEDGER_DIR).iterdir()} == {"ledger": 0o666}


def test_processes_that_start_at_once_share_one_ledger(container):
    programs = [container.start("") for _ in range(4)]

    for program in programs:
        program.send("start(); allocate('managed', 128); None")
    for program in programs:
        program.receive()

    assert [program("memory()") for program in programs] == [[512, 2048]] * 4


def test_limit_holds_after_the_ledger_was_deleted(container):
    program = container.start("start(); allocate('managed', 1024)")

    container.path(LEDGER).unlink()

    assert program("memory()") == [768, 2048]


def test_limit_holds_with_a_warning_if_the_ledger_cannot_be_created(container):
    container.path(LEDGER_DIR).rmdir()
    program = container.start()

    assert program("error(allocate, 'managed', 1792), error(allocate, 'plain', 2)") == [OK, OUT_OF_MEMORY]
    assert program.finish().startswith("vgpu: cannot use /etc/vgpu-ledger/ledger")
