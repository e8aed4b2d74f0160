"""dra-plugin installs and repairs the built-in library's files."""

import errno
import os
import shutil
from collections.abc import Callable
from pathlib import Path, PurePosixPath

import pytest

from vgpu_dra.library.builtin_files import BuiltinFiles, built_folder
from vgpu_state.errors import PreconditionFailed
from vgpu_state.layout import Layout
from vgpu_testkit.messages import Mentions

LIBRARY = "skeleton/builtin/libvgpu-control.so"
LEDGER = "scratch/builtin/.vgpu_lock/vgpu_0.lock"
FILES = (LIBRARY, "skeleton/builtin/ld.so.preload", "skeleton/front/cuda.so", "skeleton/front/nvml.so", LEDGER)


@pytest.fixture
def manager(tmp_path):
    (tmp_path / "manager").mkdir()
    return tmp_path / "manager"


def installer(manager, built=None):
    return BuiltinFiles(Layout(PurePosixPath(manager)), built)


def next_build(tmp_path):
    built = shutil.copytree(built_folder(), tmp_path / "built")
    with (built / "libvgpu-control.so").open("ab") as library:
        library.write(b"next")
    return built


def found(manager):
    return {
        str(path.relative_to(manager)): (path.lstat().st_mode & 0o777, path.read_bytes() if path.is_file() else None)
        for path in manager.rglob("*")
    }


def fill_disk(monkeypatch):
    def fail(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "write", fail)


def test_files_are_usable_by_every_user_and_the_external_library_stays(manager):
    (manager / "libvgpu-control.so").write_bytes(b"external")

    installer(manager).ensure_installed()

    assert found(manager) == {
        "libvgpu-control.so": (0o644, b"external"),
        "skeleton": (0o755, None),
        "skeleton/builtin": (0o755, None),
        LIBRARY: (0o755, (built_folder() / "libvgpu-control.so").read_bytes()),
        "skeleton/builtin/ld.so.preload": (0o644, b"/etc/vgpu-manager/driver/libvgpu-control.so\n"),
        "skeleton/front": (0o755, None),
        "skeleton/front/cuda.so": (0o755, (built_folder() / "front/cuda.so").read_bytes()),
        "skeleton/front/nvml.so": (0o755, (built_folder() / "front/nvml.so").read_bytes()),
        "scratch": (0o700, None),
        "scratch/builtin": (0o755, None),
        "scratch/builtin/.vgpu_lock": (0o777, None),
        LEDGER: (0o666, b""),
    }


DAMAGE: dict[str, Callable[[Path], object]] = {
    "deleted": Path.unlink,
    "directory deleted": lambda path: shutil.rmtree(path.parent),
    "appended to": lambda path: path.write_bytes(path.read_bytes() + b"x"),
    "overwritten": lambda path: path.write_bytes(bytes(path.stat().st_size)),
    "private": lambda path: path.chmod(0o600),
    "a directory": lambda path: (path.unlink(), path.mkdir()),
    "a broken link": lambda path: (path.unlink(), path.symlink_to("missing")),
}


@pytest.mark.parametrize("damage", DAMAGE)
@pytest.mark.parametrize("name", FILES)
def test_damaged_file_is_repaired(manager, name, damage):
    files = installer(manager)
    for _ in range(2):  # the second call caches its result
        files.ensure_installed()
    intact = found(manager)
    DAMAGE[damage](manager / name)

    files.ensure_installed()

    assert found(manager) == intact


def test_update_replaces_only_the_library_and_does_not_write_to_the_one_in_use(manager, tmp_path):
    installer(manager).ensure_installed()
    before = {name: (manager / name).stat().st_ino for name in FILES}

    with (manager / LIBRARY).open("rb") as in_use:
        installer(manager, next_build(tmp_path)).ensure_installed()

        assert in_use.read() == (built_folder() / "libvgpu-control.so").read_bytes()
        assert [name for name in FILES if (manager / name).stat().st_ino != before[name]] == [LIBRARY]


def test_standby_adds_missing_files_but_replaces_the_library_only_after_it_takes_over(manager, tmp_path):
    installer(manager).ensure_installed()
    intact = found(manager)
    (manager / LEDGER).unlink()
    files = installer(manager, next_build(tmp_path))

    files.is_standby = True
    files.ensure_installed()
    assert found(manager) == intact

    files.is_standby = False
    files.ensure_installed()
    assert (manager / LIBRARY).read_bytes().endswith(b"next")


def test_full_disk_is_a_fault_until_there_is_space_and_leaves_no_part_of_a_file(manager, monkeypatch):
    files = installer(manager)

    with monkeypatch.context() as full:
        fill_disk(full)
        with pytest.raises(PreconditionFailed) as fault:
            files.ensure_installed()

    assert str(fault.value) == Mentions(
        "library is not installed", f"{manager}/skeleton/front/cuda.so", "No space left", "free disk space on this node"
    )
    assert [name for name, (_, content) in found(manager).items() if content is not None] == [LEDGER]
    files.ensure_installed()
    assert (manager / LIBRARY).is_file()


def test_restart_on_a_full_disk_keeps_the_installed_library(manager, monkeypatch):
    installer(manager).ensure_installed()
    intact = found(manager)
    fill_disk(monkeypatch)

    installer(manager).ensure_installed()

    assert found(manager) == intact


@pytest.mark.parametrize(("damage", "words"), [("deleted", "No such file"), ("overwritten", "is corrupt")])
def test_build_without_a_usable_library_installs_nothing(manager, tmp_path, damage, words):
    built = next_build(tmp_path)
    DAMAGE[damage](built / "libvgpu-control.so")

    with pytest.raises(PreconditionFailed) as fault:
        installer(manager, built).ensure_installed()

    assert (str(fault.value), found(manager)) == (Mentions(f"{built}/libvgpu-control.so", words, "`make native`"), {})


def test_interrupted_writes_are_removed_by_the_active_plugin_only(manager):
    files = installer(manager)
    files.is_standby = True
    files.ensure_installed()
    clean = found(manager)
    for name in FILES:
        (manager / name).with_name(".new-7").touch()

    files.ensure_installed()
    assert len(list(manager.rglob(".new-7"))) == 3
    files.is_standby = False
    files.ensure_installed()

    assert found(manager) == clean
