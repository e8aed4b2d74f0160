"""The simulator has the figures that were measured on an H200 with the open modules of driver 580.178.04."""

import textwrap

import pytest

from vgpu_simulator.node.folders import build_node
from vgpu_testkit.node.cuda_scenario import run_cuda

NVML = """
    import time
    nvml, gpu, entries = ctypes.CDLL("libnvidia-ml.so.1"), ctypes.c_void_p(), (c_uint64 * 512)()
    assert nvml.nvmlInit() == nvml.nvmlDeviceGetHandleByIndex(0, byref(gpu)) == 0

    def card():
        whole = (c_uint64 * 5)(2 << 24 | 40)
        assert nvml.nvmlDeviceGetMemoryInfo_v2(gpu, whole) == 0
        return dict(zip(("total", "reserved", "free", "used"), (size >> 20 for size in whole[1:])))

    def own():
        count = ctypes.c_uint(4)
        assert nvml.nvmlDeviceGetComputeRunningProcesses(gpu, byref(count), entries) == 0
        return sum(entries[1 : 2 * count.value : 2]) >> 20

    def growth(work, *arguments):
        before = own()
        work(*arguments)
        return own() - before

    def microseconds(name, *arguments):
        began_ns = time.monotonic_ns()
        nvml[name](gpu, *arguments)
        return (time.monotonic_ns() - began_ns) // 1000
"""


@pytest.fixture
def run(tmp_path, native):
    node = build_node(tmp_path / "node", fixture="h200x1", native=native)

    def run_scenario(scenario, **env):
        code = textwrap.dedent(NVML) + textwrap.dedent(scenario)
        return run_cuda(node, code, LD_PRELOAD=f"{native}/libvirtual_time.so", VGPU_MOCK_CONTEXT_MIB="", **env)

    return run_scenario


def test_idle_card_has_the_total_and_the_reserve(run):
    assert run("card()") == {"total": 143771, "reserved": 615, "free": 143156, "used": 0}


def test_init_and_a_context_take_more_of_the_card_than_of_the_process(run):
    scenario = """
        steps = (lambda: call("cuInit", 0)), start, (lambda: call("cuDevicePrimaryCtxRelease", 0))
        [step() or (own(), card()["used"]) for step in steps]
    """

    assert run(scenario) == [[0, 3], [518, 527], [0, 3]]


def test_cuda_shows_what_the_context_leaves(run):
    assert run("start(); memory()") == [142629, 143156]


def test_plain_memory_is_rounded_to_pages(run):
    assert run("start(); [growth(get, 'cuMemAlloc', size) for size in (1, 1048577, 3145728, 104857601)]") == [2, 2, 4, 102]


def test_pool_grows_in_larger_steps(run):
    assert run("start(); [growth(get, 'cuMemAllocAsync', size, 0) for size in (1, 40 << 20, 100 << 20)]") == [32, 32, 96]


@pytest.mark.parametrize(("mib", "expected"), [(1 << 20, [1030, 2, 518]), (142400, [1030, 0, 142918])], ids=["denied", "granted"])
def test_plain_allocation_that_does_not_fit_trims_pools_and_graph_memory(run, mib, expected):
    scenario = f"""
        start()
        use = lambda stream: call("cuMemFreeAsync", get("cuMemAllocAsync", 256 << 20, stream), stream)
        call("cuMemPoolSetAttribute", get("cuDeviceGetDefaultMemPool", 0), 4, byref(c_uint64(2**64 - 1)))
        use(0)
        call("cuGraphLaunch", capture(use), 0)
        call("cuCtxSynchronize")
        own(), error(allocate, "plain", {mib}), own()
    """

    assert run(scenario) == expected


def test_stacks_take_the_frame_for_each_thread_of_the_gpu(run):
    assert run("start(); [call('cuCtxSetLimit', 0, size) or own() for size in (4096, 1024)]") == [1310, 518]


@pytest.mark.parametrize(
    ("env", "expected_us"),
    [({}, [28, 10, 6, 1340, 1340]), ({"VGPU_MOCK_NVML_SLOWDOWN": "100"}, [2800, 1000, 600, 134000, 134000])],
    ids=["default", "slower"],
)
def test_nvml_takes_time(run, env, expected_us):
    scenario = """
        room = lambda: byref(ctypes.c_uint(4))
        [
            microseconds("nvmlDeviceGetComputeRunningProcesses", room(), entries),
            microseconds("nvmlDeviceGetGraphicsRunningProcesses", room(), entries),
            microseconds("nvmlDeviceGetMemoryInfo", entries),
            microseconds("nvmlDeviceGetSamples", 1, c_uint64(0), room(), room(), entries),
            microseconds("nvmlDeviceGetProcessUtilization", entries, room(), c_uint64(0)),
        ]
    """

    assert run(scenario, **env) == expected_us
