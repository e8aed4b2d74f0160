"""A search of the driver root is reused until something changes that it has read."""

import resource
import shutil
import time
from pathlib import Path

import pytest

from vgpu_gpus.driver.root import DriverRoots
from vgpu_gpus.driver_files import NodePaths, find_node_files
from vgpu_testkit.dra.values import INVENTORY

CUDA = "libcuda.so.550.90.07"
ENCODE = "libnvidia-encode.so.550.90.07"


def put(file, content=b""):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(content)


@pytest.fixture
def driver(tmp_path):
    """A driver root in which any further change gets a later ctime, however coarse the file system's clock is."""
    root, probe = tmp_path / "driver", tmp_path / "probe"
    put(root / "usr/lib64" / CUDA)
    put(root / "opt/nvidia" / ENCODE)
    put(root / "etc/ld.so.cache")
    put(probe)
    written_ns = probe.stat().st_ctime_ns
    while probe.stat().st_ctime_ns == written_ns:
        probe.touch()
    return root


@pytest.fixture
def roots():
    """Runs a minute after the files were written."""
    return DriverRoots(clock=lambda: time.time_ns() + 60_000_000_000)


def search(roots, driver):
    roots.drop_outdated()
    paths = NodePaths(driver_root=driver, host_driver_root=Path("/host"), dev_root=driver / "dev", proc_root=driver / "proc")
    return find_node_files(INVENTORY, paths, root_at=roots.at).libraries


def sources(roots, driver):
    return sorted({mount.source.removeprefix("/host/") for mount in search(roots, driver)})


def test_search_is_reused_while_nothing_changes(roots, driver):
    assert search(roots, driver) is search(roots, driver)


def replace_root(driver):
    driver.rename(driver.with_name("old"))
    put(driver / "lib64" / CUDA)


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (lambda driver: put(driver / "usr/lib64" / ENCODE), [f"usr/lib64/{CUDA}", f"usr/lib64/{ENCODE}"]),
        (lambda driver: put(driver / "usr/bin/nvidia-smi"), ["usr/bin/nvidia-smi", f"usr/lib64/{CUDA}"]),
        (
            lambda driver: put(driver / "etc/ld.so.cache", f"\0/opt/nvidia/{ENCODE}\0".encode()),
            [f"opt/nvidia/{ENCODE}", f"usr/lib64/{CUDA}"],
        ),
        (lambda driver: put(driver / "usr/lib64" / CUDA, b"\x7fELF\x01"), []),
        (lambda driver: (driver / "usr/lib64" / CUDA).unlink(), []),
        (shutil.rmtree, []),
        (replace_root, [f"lib64/{CUDA}"]),
    ],
    ids=["new library", "new directory", "loader cache", "overwritten", "removed", "root removed", "root replaced"],
)
def test_next_search_sees_a_change(roots, driver, change, expected):
    assert sources(roots, driver) == [f"usr/lib64/{CUDA}"]

    change(driver)

    assert sources(roots, driver) == expected


def test_driver_that_is_installed_after_the_first_search_is_found(roots, tmp_path):
    assert sources(roots, tmp_path / "driver") == []

    put(tmp_path / "driver/usr/lib64" / CUDA)

    assert sources(roots, tmp_path / "driver") == [f"usr/lib64/{CUDA}"]


def test_search_is_not_reused_if_the_files_had_just_changed(driver):
    """A second change may then get the same ctime."""
    roots = DriverRoots(clock=lambda: driver.stat().st_ctime_ns)

    assert search(roots, driver) is not search(roots, driver)


def test_search_that_lacked_file_descriptors_is_not_reused(roots, driver):
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (0, hard))
    try:
        starved = sources(roots, driver)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))

    assert (starved, sources(roots, driver)) == ([], [f"usr/lib64/{CUDA}"])
