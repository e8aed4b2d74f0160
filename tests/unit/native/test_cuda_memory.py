"""When the mock libcuda takes and returns memory, without a library. Each of its files names the source of these rules.

The GPU has 14,744 MiB beside the context, and runs 40,960 threads.
"""

import textwrap

import pytest

from vgpu_testkit.library.memory import HELPERS
from vgpu_testkit.node.cuda_scenario import run_cuda

TAKEN = """
    def taken(*_):
        return 14744 - memory()[0]

    def trimmed(pool):
        return taken(call("cuMemPoolTrimTo", pool, 0))

    def listed():
        nvml, gpu, count = ctypes.CDLL("libnvidia-ml.so.1"), ctypes.c_void_p(), ctypes.c_uint(4)
        entries, whole = (c_uint64 * 8)(), (c_uint64 * 5)(2 << 24 | 40)
        assert nvml.nvmlInit() == nvml.nvmlDeviceGetHandleByIndex(0, byref(gpu)) == 0
        assert nvml.nvmlDeviceGetComputeRunningProcesses(gpu, byref(count), entries) == 0
        assert nvml.nvmlDeviceGetMemoryInfo_v2(gpu, whole) == 0
        return [size >> 20 for size in entries[1 : 2 * count.value : 2]], whole[4] >> 20
"""


@pytest.fixture
def run(t4, native):
    def run_scenario(scenario, quirk="", **env):
        code = textwrap.dedent(HELPERS + TAKEN) + textwrap.dedent(scenario)
        return run_cuda(t4, code, LD_PRELOAD=f"{native}/libvirtual_time.so", VGPU_MOCK_QUIRK=quirk, **env)

    return run_scenario


@pytest.mark.parametrize(("quirk", "last_mib"), [("", 2048), ("busy-until-synchronized", 3072)])
def test_pool_reuses_a_free_in_its_stream_at_once_and_in_another_when_it_has_run(run, quirk, last_mib):
    scenario = """
        pool, stream = new_pool(), new_stream()
        steps = [taken(use(pool, 1024, each, ms=100)) for each in (stream, stream, new_stream())]
        time.sleep(1)
        steps, taken(use(pool, 1024, new_stream()))
    """

    assert run(scenario, quirk) == [[1024, 1024, 2048], last_mib]


def test_pool_on_a_full_gpu_reuses_the_pending_free_of_another_stream(run):
    assert run("pool = new_pool(); [taken(use(pool, 9000, new_stream(), ms=100)) for _ in range(2)]") == [9000, 9000]


@pytest.mark.parametrize(("exportable", "last_mib"), [(0, 0), (1, 1024)])
def test_pool_is_trimmed_only_after_a_synchronization_and_never_if_it_is_exportable(run, exportable, last_mib):
    scenario = f"""
        pool = new_pool(handles={exportable})
        use(pool, 1024, 0)
        trimmed(pool), call("cuCtxSynchronize") or trimmed(pool)
    """

    assert run(scenario) == [1024, last_mib]


@pytest.mark.parametrize(("quirk", "expected"), [("", [512, 1536]), ("graph-addresses-never-reused", [1536, 1536])])
def test_upload_maps_the_addresses_of_a_graph(run, quirk, expected):
    scenario = "[taken(call('cuGraphUpload', graph, 0)) for graph in (graph_of(512, 512, 512), step_of(512, 512, 512))]"

    assert run(scenario, quirk) == expected


def test_graphs_share_memory_in_one_stream_but_not_while_they_run_in_two(run):
    scenario = """
        stream, trim = new_stream(), lambda: taken(call("cuDeviceGraphMemTrim", 0))
        steps = [taken(launch_graph(step_of(1024, ms=100), each)) for each in (stream, stream, new_stream())]
        steps, trim(), call("cuCtxSynchronize") or trim()
    """

    assert run(scenario) == [[1024, 1024, 2048], 2048, 0]


@pytest.mark.parametrize(("quirk", "limit"), [("", 26624), ("stack-limit-hides-growth", 1024)])
def test_launch_enlarges_the_stack_of_every_thread_until_the_limit_is_set(run, quirk, limit):
    scenario = """
        function = function_of(ptx(frame=26624))
        taken(), taken(launch(function)), get("cuCtxGetLimit", 0), taken(call("cuCtxSetLimit", 0, 1024))
    """

    assert run(scenario, quirk) == [0, 1000, limit, 0]


@pytest.mark.parametrize(
    ("quirk", "expected"), [("heap-at-once", [512, 512, 512]), ("", [0, 512, 512]), ("heap-at-launch", [0, 0, 512])]
)
def test_heap_is_allocated_by_the_first_launch_that_uses_it_and_is_then_fixed(run, quirk, expected):
    scenario = """
        steps = [taken(call("cuCtxSetLimit", 2, 520 << 20))]
        steps += [taken(function := function_of(ptx(body="call malloc;"))), taken(launch(function))]
        steps, error(call, "cuCtxSetLimit", 2, 8 << 20)
    """

    assert run(scenario, quirk) == [expected, 1]


def test_device_runtime_takes_its_memory_with_its_first_module_and_keeps_it(run):
    scenario = """
        steps = [taken(call("cuCtxSetLimit", 4, 2048 + 102_400))]
        module = get("cuModuleLoadData", ptx(body="call cudaLaunchDevice;"))
        steps + [taken(), taken(call("cuModuleUnload", module))]
    """

    assert run(scenario) == [0, 900, 900]


def test_executable_graphs_take_memory_until_they_are_destroyed(run):
    scenario = """
        function = function_of(ptx())
        graph = record(lambda stream: [launch(function, stream) for _ in range(1000)])
        taken(made := [instantiate(graph) for _ in range(20)]), taken([call("cuGraphExecDestroy", each) for each in made])
    """

    assert run(scenario) == [166, 0]


@pytest.mark.parametrize(("mode", "first_mib"), [("LAZY", 0), ("EAGER", 512)])
def test_library_has_its_data_from_its_first_launch_until_it_is_unloaded(run, mode, first_mib):
    scenario = """
        library = library_of(ptx(data=512))
        kernel = get("cuLibraryGetKernel", library, b"work")
        steps = [taken(), taken(launch(kernel))]
        misuses = [error(get, "cuFuncGetAttribute", 3, kernel), error(call, "cuModuleUnload", get("cuLibraryGetModule", library))]
        steps, misuses, taken(call("cuLibraryUnload", library))
    """

    assert run(scenario, CUDA_MODULE_LOADING=mode) == [[first_mib, 512], [400, 800], 0]


@pytest.mark.parametrize(("quirk", "expected"), [("", []), ("listed-without-context", [512])])
def test_pool_s_memory_outlives_the_last_context_and_is_listed_for_no_process(run, quirk, expected):
    scenario = "listed(); allocate('async', 512); listed(), call('cuDevicePrimaryCtxRelease', 0) or listed()"

    assert run(scenario, quirk) == [[[768], 768], [expected, 512]]


def test_checkpointed_process_has_nothing_on_the_gpu(run):
    scenario = """
        import os
        listed()  # The mock needs NVML loaded before it records an allocation.
        allocate("plain", 512)
        steps = ("Lock", "Checkpoint", "Restore", "Unlock")
        [getattr(cuda, "cuCheckpointProcess" + step)(os.getpid(), None) or listed() for step in steps]
    """

    assert run(scenario) == [[[768], 768], [[], 0], [[768], 768], [[768], 768]]


def test_nvml_has_the_first_versions_of_its_functions(run):
    scenario = """
        nvml, count, first, second = ctypes.CDLL("libnvidia-ml.so.1"), ctypes.c_uint(), ctypes.c_void_p(), ctypes.c_void_p()
        pci = ctypes.create_string_buffer(b"*" * 68)
        results = [nvml.nvmlInit(), nvml.nvmlDeviceGetCount(byref(count)), nvml.nvmlDeviceGetHandleByIndex(0, byref(first))]
        results += [nvml.nvmlDeviceGetPciInfo(first, pci), nvml.nvmlDeviceGetHandleByPciBusId(pci.value, byref(second))]
        results, count.value, first.value == second.value, pci.raw[36:68].decode()
    """

    assert run(scenario) == [[0] * 5, 1, True, "*" * 32]
