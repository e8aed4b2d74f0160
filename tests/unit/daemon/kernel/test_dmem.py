"""The files of the cgroup controller dmem."""

import errno

import pytest

from vgpu_daemon.kernel import dmem
from vgpu_testkit.host.dmem import FakeDmem

A, B = "nvidia/0000:18:00.0/vidmem", "nvidia/0000:2A:00.0/vidmem"


@pytest.fixture
def kernel(tmp_path, monkeypatch):
    kernel = FakeDmem(tmp_path)
    kernel.register(A, B)
    kernel.intercept(monkeypatch)
    return kernel


@pytest.mark.parametrize(
    ("name", "address", "is_found"),
    [
        ("nvidia/0000:2a:00.0/vidmem", "0000:2a:00.0", True),
        ("nvidia/00000000:2A:00.0/vidmem", "0000:2a:00.0", True),
        ("nvidia/0000:2a:00/vidmem", "0000:2a:00.0", True),
        ("nvidia/0001:2a:00.0/vidmem", "0000:2a:00.0", False),
        ("nvidia/0000:2a:00.0/sysmem", "0000:2a:00.0", False),
        ("drm/0000:2a:00.0/vidmem", "0000:2a:00.0", False),
        ("nvidia/vidmem", None, False),
    ],
)
def test_region_is_found_by_the_pci_address_of_an_nvidia_gpu(name, address, is_found):
    assert dmem.find_region({name: 1}, address) == (name if is_found else None)


def test_limit_changes_only_its_own_region(kernel):
    cgroup = kernel.make("pod")

    assert dmem.ensure_limit(cgroup, B, 4096)
    assert dmem.read_limits(cgroup) == {A: None, B: 4096}


def test_limit_below_the_usage_stops_at_the_usage_and_follows_it_down(kernel):
    cgroup = kernel.make("pod")
    found = []

    for used in (9000, 5000, 100):
        kernel.use("pod", A, used)
        assert dmem.ensure_limit(cgroup, A, 4096)
        found.append(kernel.limits("pod")[A])

    assert found == [9000, 5000, 4096]


def test_limit_below_the_usage_is_set_at_once_where_the_kernel_allows_it(kernel):
    kernel.accepts_below_usage = True
    cgroup = kernel.make("pod")
    kernel.use("pod", A, 9000)

    assert dmem.ensure_limit(cgroup, A, 4096)
    assert kernel.limits("pod") == {A: 4096}


def test_ignored_write_is_reported(kernel):
    kernel.is_ignoring = True

    assert not dmem.ensure_limit(kernel.make("pod"), A, 4096)


def test_region_that_is_not_registered_is_an_error(kernel):
    with pytest.raises(OSError, match="Invalid argument"):
        dmem.ensure_limit(kernel.make("pod"), "nvidia/0000:99:00.0/vidmem", 4096)


def test_cgroup_has_the_files_only_after_its_parent_enabled_the_controller(kernel, tmp_path):
    cgroup = kernel.make("pod", has_dmem=False)
    with pytest.raises(OSError, match="No such file") as failure:
        dmem.ensure_limit(cgroup, A, 4096)

    dmem.ensure_enabled(tmp_path)

    assert failure.value.errno == errno.ENOENT
    assert dmem.read_usage(cgroup) == {A: 0, B: 0}


def test_kernel_without_the_controller_has_no_regions(tmp_path):
    assert dmem.read_regions(tmp_path) == {}
