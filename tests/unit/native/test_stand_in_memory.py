"""The stand-in library's memory limit on each allocation route, and its defects. The share has 4 GiB, and a context 256 MiB."""

import pytest

from vgpu_testkit.node.defects import write_library

ROUTES = ("plain", "pitch", "managed", "host-managed", "async", "pool", "vmm", "array", "array-2d", "graph", "heap")
# Free memory with 2 GiB allocated, the error of 2 GiB more, and free memory after the first is freed.
TWICE = """
    start()
    first = allocate({route!r}, 2048)
    held, refusal = memory()[0], error(allocate, {route!r}, 4096 if {route!r} == "heap" else 2048)
    free(first)
    held, refusal, memory()[0]
"""


@pytest.mark.parametrize("route", ROUTES)
def test_each_route_is_counted_limited_and_freed(share, route):
    assert share.run(TWICE.format(route=route)) == [1792, 2, 3840]


@pytest.mark.parametrize("route", ["async", "pool", "graph"])
def test_per_thread_versions_are_limited_too(share, route):
    assert share.run("\n    flags = 2" + TWICE.format(route=route)) == [1792, 2, 3840]


@pytest.mark.parametrize("route", ROUTES[1:])
def test_unlimited_route_exceeds_the_share(share, route):
    assert share.run(TWICE.format(route=route), f"{route}-unlimited")[1] == 0


@pytest.mark.parametrize(
    ("defect", "route", "expected"),
    [
        ("counts-nothing", "plain", [4096, 0, 4096]),
        ("free-not-counted", "plain", [1792, 2, 1792]),
        ("managed-unlimited", "host-managed", [3840, 0, 3840]),
        ("host-managed-unlimited", "managed", [1792, 2, 3840]),
        ("array-2d-unlimited", "array", [1792, 2, 3840]),
        ("proc-address-unhooked", "plain", [12696, 0, 12696]),
    ],
)
def test_defect_changes_what_is_counted(share, defect, route, expected):
    assert share.run(TWICE.format(route=route), defect) == expected


POOL_REUSE = """
    pool = get("cuDeviceGetDefaultMemPool", 0)
    call("cuMemPoolSetAttribute", pool, 4, byref(c_uint64(2**64 - 1)))
    free(allocate("async", 2048))
    error(allocate, "async", 2048)
"""
TWO_GRAPHS = """
    graphs = [capture(lambda stream: get("cuMemAllocAsync", 2 << 30, stream)) for _ in range(2)]
    [error(call, "cuGraphLaunch", graph, 0) for graph in graphs]
"""
PENDING_KERNEL = """
    Spin(500_000_000).launch()
    allocate("async", 2)
    error(call, "cuStreamQuery", 0)
"""
CAUGHT_SIGINT = """
    import signal
    signal.signal(signal.SIGINT, lambda *_: None)
    start()
    allocate("managed", 1024)
    signal.raise_signal(signal.SIGINT)
    memory()[0]
"""


@pytest.mark.parametrize(
    ("defect", "scenario", "correct", "defective"),
    [
        ("refuses-early", "\n    error(allocate, 'plain', 3840)", 0, 2),
        ("array-overcounted", "\n    error(allocate, 'array', 512)", 0, 2),
        ("context-unlimited", "\n    allocate('plain', 3800)\n    error(get, 'cuCtxCreate', 0, 0, 0, 0)", 2, 0),
        ("pool-cache-counted", POOL_REUSE, 0, 2),
        ("graph-unlimited", TWO_GRAPHS, [0, 2], [0, 0]),
        ("async-synchronizes", PENDING_KERNEL, 600, 0),
    ],
    ids=lambda value: value if str(value)[0].isalpha() else "",
)
def test_defect_shows_only_when_it_is_switched_on(share, defect, scenario, correct, defective):
    assert [share.run("\n    start()" + scenario, *defects) for defects in ((), (defect,))] == [correct, defective]


def test_caught_sigint_erases_the_managed_count_only_with_the_defect(share):
    assert [share.run(CAUGHT_SIGINT), share.run(CAUGHT_SIGINT, "sigint-erases-count")] == [2816, 3840]


def test_managed_memory_of_another_process_counts_until_it_exits(share):
    scenario = """
        import subprocess
        start()
        allocate("managed", 1024)
        other = subprocess.check_output([sys.executable, "-SP", __file__, "start(); allocate('managed', 512); memory()[0]"])
        int(other), memory()[0]
    """

    assert share.run(scenario) == [2048, 2816]


def test_share_counts_as_full_without_the_process_list_unless_defective(share):
    share.node.fail("nvmlDeviceGetComputeRunningProcesses_v3", 999)
    scenario = "start(); [error(allocate, 'plain', 3072) for _ in range(2)]"

    assert [share.run(scenario), share.run(scenario, "unlimited-without-process-list")] == [[2, 2], [0, 0]]


@pytest.mark.parametrize(("defects", "expected"), [((), [0, 0, 0, 2, 2]), (("oversubscription-skips-vmm",), [0, 0, 0, 0, 0])])
def test_only_routes_that_can_become_managed_memory_exceed_the_resident_part(share, defects, expected):
    share.set_limits(real_memory_bytes=2 << 30)
    scenario = "start(); [error(lambda: free(allocate(route, 3072))) for route in ('plain', 'pitch', 'async', 'vmm', 'pool')]"

    assert share.run(scenario, *defects) == expected


def test_unknown_defect_is_rejected(native, tmp_path):
    with pytest.raises(ValueError, match="no defect 'vmm-unlimted'; choose from array-2d-unlimited, "):
        write_library(native, tmp_path / "library.so", "vmm-unlimted")
