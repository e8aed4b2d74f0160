"""A share gets a front under libcuda's names. tests/library and tests/containerd load it."""

import shutil
import subprocess
from pathlib import Path, PurePosixPath

import pytest

from vgpu_dra.library.builtin_files import BuiltinFiles
from vgpu_dra.library.mounted_front import plan_mounts
from vgpu_state.container_abi import Mount
from vgpu_state.layout import Layout


@pytest.fixture
def files(tmp_path):
    return BuiltinFiles(Layout(PurePosixPath(tmp_path)))


def functions_of(library: Path) -> set[str]:
    listing = subprocess.check_output(["readelf", "--wide", "--dyn-syms", library], text=True)
    return {line.split()[7] for line in listing.splitlines() if " FUNC " in line and " UND " not in line}


def test_only_libcuda_is_replaced_and_moved():
    places = ("/usr/lib64/libcuda.so", "/usr/lib/libcuda.so.1", "/usr/local/nvidia/lib64/libcuda.so.550.90.07")
    debugger = Mount(destination="/usr/lib64/libcudadebugger.so.1", source="/debugger")

    mounts = plan_mounts([*(Mount(destination=place, source="/driver") for place in places), debugger], front="/front")

    assert [(mount.destination, mount.source) for mount in mounts] == [
        *((place, "/front") for place in places),
        ("/usr/lib64/libcudadebugger.so.1", "/debugger"),
        ("/usr/lib64/real-libcuda.so.1", "/driver"),
    ]


def test_front_follows_the_driver_and_is_repaired(files, tmp_path, native):
    driver, front = tmp_path / "libcuda.so.1", tmp_path / "skeleton/front/mounted.so"
    for name in ("libnvidia-ml.so.1", "libcuda.so.1"):
        shutil.copy(native / name, driver)
        assert files.install_mounted_front(driver)
        assert functions_of(front) == functions_of(driver)

    front.unlink()
    files.ensure_installed()

    assert "cuInit" in functions_of(front)


@pytest.mark.parametrize("size", [None, 0, 10, 5000], ids=["missing", "empty", "short", "truncated"])
def test_driver_that_cannot_be_read_gets_no_front(files, tmp_path, native, size):
    if size is not None:
        (tmp_path / "libcuda.so.1").write_bytes((native / "libcuda.so.1").read_bytes()[:size])

    assert not files.install_mounted_front(tmp_path / "libcuda.so.1")
    assert not (tmp_path / "skeleton").exists()
