"""The local memory of kernels, the data of modules, and the heap.

The share has 2,048 MiB, of which a context takes 256. The GPU runs 40,960 threads, so 256 bytes beyond the usual stack of 1,024
take 10 MiB.
"""

import pytest

from vgpu_testkit.library.container import Driver
from vgpu_testkit.library.memory import HELPERS
from vgpu_testkit.library.pacing import OBSERVER
from vgpu_testkit.library.workloads import preload_source

pytestmark = pytest.mark.privileged

OK, OUT_OF_MEMORY = 0, 2
FRAME_100, FRAME_1000, FRAME_1790, FRAME_1800 = (1024 + mib // 10 * 256 for mib in (100, 1000, 1790, 1800))
LAUNCHES = """
    def launch_by(name, function):
        if name == "cuLaunchKernelEx":
            return error(call, name, struct.pack("7I3Q", 1, 1, 1, 1, 1, 1, 0, 0, 0, 0), function, 0, 0)
        return error(call, name, function, 1, 1, 1, 1, 1, 1, 0, 0, 0, 0)

    def graph_with(function):
        graph = get("cuGraphCreate", 0)
        get("cuGraphAddKernelNode", graph, 0, 0, struct.pack("Q7I4x2Q", function, 1, 1, 1, 1, 1, 1, 0, 0, 0))
        return graph

    def calls_of(work, *arguments):
        observer = ctypes.CDLL(None)
        observer.clear_calls()
        work(*arguments)
        return ctypes.string_at(observer.calls).decode().split()
"""
# Holds the first thread that asks NVML after a module was loaded back for 300 ms. The driver's lock is free meanwhile.
SLOW_UNDO = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <string.h>
#include <unistd.h>
int is_loaded, is_over;
void observe_driver_call(const char *name) { is_loaded |= strcmp(name, "cuModuleLoadData") == 0; }
int close(int file) {
    if (is_loaded && !is_over++)
        usleep(300000);
    return ((int (*)(int))dlsym(RTLD_NEXT, "close"))(file);
}
"""
any_handle = pytest.mark.parametrize("handle", ["function_of", "kernel_of"])
any_stacks = pytest.mark.parametrize("quirk", ["", "stack-limit-hides-growth", "stacks-grow-early"])
any_modules = pytest.mark.parametrize("quirk", ["", "modules-load-lazily"])
any_heap = pytest.mark.parametrize("quirk", ["", "heap-at-once", "heap-at-launch"])


@pytest.fixture
def start(container):
    return lambda **env: container.start(HELPERS + LAUNCHES, **env)


@any_handle
@pytest.mark.parametrize("cores", [0, 30])
def test_every_launch_denies_local_memory_beyond_the_share_until_it_grows(container, start, handle, cores):
    container.set_limits({0: container.slot(cores=cores)})
    program = start()
    program(f"large = {handle}(ptx(frame={FRAME_1800}))")
    each = "[launch_by(name, large) for name in ('cuLaunchKernel', 'cuLaunchKernelEx', 'cuLaunchCooperativeKernel')]"

    assert [program(f"flags = {flags}; {each}") for flags in (0, 2)] == [[OUT_OF_MEMORY] * 3] * 2
    assert program("memory()[0]") == 1792
    container.resize(container.slot(2056, cores=cores))
    assert program(f"{each}, memory()[0]") == [[OK] * 3, 0]


@any_stacks
def test_only_the_growth_of_the_stacks_counts(start, quirk):
    program = start(VGPU_MOCK_QUIRK=quirk)
    frames = (FRAME_1000, FRAME_1000, FRAME_1790, FRAME_1000)

    assert program(f"[launch(function_of(ptx(frame=frame))) for frame in {frames}], memory()[0]") == [[OK] * 4, 2]


@any_stacks
def test_kernel_is_checked_again_after_the_stacks_were_made_smaller(start, quirk):
    program = start(VGPU_MOCK_QUIRK=quirk)
    program(f"large = function_of(ptx(frame={FRAME_1000})); launch(large); call('cuCtxSetLimit', 0, 1024)")

    assert program("error(allocate, 'plain', 1024), launch(large)") == [OK, OUT_OF_MEMORY]


def test_kernel_is_checked_again_in_the_next_life_of_its_context(start):
    program = start()
    program(f"large = kernel_of(ptx(frame={FRAME_1000})); launch(large); call('cuDevicePrimaryCtxReset', 0); start()")

    assert program("error(allocate, 'plain', 1024), launch(large)") == [OK, OUT_OF_MEMORY]


def test_kernel_is_checked_on_each_gpu_and_by_the_context_of_its_stream(new_container, short_dir, native):
    container = new_container(driver=Driver(short_dir / "four", native, "a100x4"))
    container.set_limits({0: container.slot(8192), 1: container.slot(1024, gpu=1)})
    program = container.start(HELPERS)
    program("large = kernel_of(ptx(frame=8192)); first = launch(large)")
    program("get('cuCtxCreate', None, 0, 0, 1); stream = new_stream(); second = launch(large); get('cuCtxPopCurrent')")

    assert program("first, second, launch(large, stream), launch(large)") == [OK, OUT_OF_MEMORY, OUT_OF_MEMORY, OK]


@pytest.mark.parametrize(
    ("load", "find", "unload"),
    [
        ("get('cuModuleLoadData', text)", "cuModuleGetFunction", "cuModuleUnload"),
        ("library_of(text)", "cuLibraryGetKernel", "cuLibraryUnload"),
    ],
)
def test_kernel_that_gets_the_handle_of_an_unloaded_one_is_checked(start, load, find, unload):
    program = start()
    program(f"""
        def run(frame):
            text = ptx(frame=frame)
            owner = {load}
            function = get({find!r}, owner, b"work")
            result = launch(function)
            call({unload!r}, owner)
            return function, result

        handles, results = zip(*(run(frame) for frame in [0, {FRAME_1800}] * 20))
    """)

    assert program("set(results[::2]) == {0}, set(results[1::2]) == {2}") == [True, True]


@any_handle
def test_second_launch_calls_nothing_but_the_driver_s_launch(container, start, handle):
    preload_source(container, OBSERVER)
    program = start()
    program(f"function = {handle}(ptx(frame={FRAME_100})); first = calls_of(launch, function)")

    assert program("first.count('cuFuncGetAttribute'), first.count('cuKernelGetFunction')") == [1, handle == "kernel_of"]
    assert program("calls_of(launch, function)") == ["cuLaunchKernel"]


def test_kernel_whose_handle_has_passed_no_hook_is_checked(start):
    program = start()
    program(f"""
        unhooked, kernel = ctypes.CDLL("libc.so.6").dlopen, c_uint64()
        unhooked.restype = ctypes.c_void_p
        driver = ctypes.CDLL("driver", handle=unhooked(b"libcuda.so.1", 1))
        assert driver.cuLibraryGetKernel(byref(kernel), c_uint64(library_of(ptx(frame={FRAME_1800}))), b"work") == 0
    """)

    assert program("launch(kernel.value), launch(0), launch(4096)") == [OUT_OF_MEMORY, 400, 400]


@any_stacks
def test_graph_with_a_kernel_beyond_the_share_is_denied(start, quirk):
    program = start(VGPU_MOCK_QUIRK=quirk)
    program(f"large = graph_with(function_of(ptx(frame={FRAME_1800})))")

    assert program("error(instantiate, large), error(instantiate, parent_of(large)), memory()[0]") == [2, 2, 1792]


@pytest.mark.parametrize("quirk", ["", "stack-limit-hides-growth"])
def test_captured_kernel_is_checked_when_it_runs(start, quirk):
    program = start(VGPU_MOCK_QUIRK=quirk)
    program(f"large = kernel_of(ptx(frame={FRAME_1000})); graph = capture(lambda stream: launch(large, stream))")

    assert program("held = allocate('plain', 1024); launch_graph(graph), launch(large)") == [OUT_OF_MEMORY] * 2
    assert program("free(held); [launch_graph(graph), launch_graph(graph), launch(large)], memory()[0]") == [[OK] * 3, 792]


def test_kernel_that_an_update_puts_into_a_graph_is_checked_then_and_at_the_launch(start):
    program = start()
    program(f"""
        large, executable = kernel_of(ptx(frame={FRAME_1000})), instantiate(graph_with(function_of(ptx())))
        change = lambda: error(call, "cuGraphExecUpdate", executable, graph_with(large), (c_uint64 * 3)())
    """)

    assert program("held = allocate('plain', 1024); change(), launch_graph(executable)") == [OUT_OF_MEMORY, OK]
    assert program("free(held); change()") == OK
    assert program("held = allocate('plain', 1024); launch_graph(executable)") == OUT_OF_MEMORY
    assert program("free(held); launch_graph(executable), memory()[0]") == [OK, 792]


def test_instantiated_graphs_may_exceed_the_share_by_one_gibibyte(start):
    """Each has 1,000 kernels, and takes 8.3 MiB."""
    program = start()
    program("""
        allocate("plain", 1700)
        function, graphs = function_of(ptx()), []
        graph = record(lambda stream: [launch(function, stream) for _ in range(1000)])
        while len(graphs) < 200 and error(lambda: graphs.append(instantiate(graph))) == 0:
            pass
    """)

    assert program("len(graphs), launch_graph(graphs[-1])") == [134, OK]
    assert program("call('cuGraphExecDestroy', graphs.pop()); error(instantiate, graph)") == OK


def test_first_launch_of_a_kernel_does_not_disturb_a_capture(start):
    program = start()
    program(f"results, kernels = [], [kernel_of(ptx(frame=frame, data=2)) for frame in (0, {FRAME_100}, {FRAME_1800})]")

    assert program("error(capture, lambda stream: results.extend(launch(kernel, stream) for kernel in kernels)), results") == [
        OK,
        [OK, OK, OUT_OF_MEMORY],
    ]


def test_modules_may_exceed_a_full_share_by_one_gibibyte_in_all(start):
    program = start()
    program("allocate('plain', 1792)")

    assert program("[error(function_of, ptx(data=mib)) for mib in (512, 514, 512, 2)]") == [OK, OUT_OF_MEMORY, OK, OUT_OF_MEMORY]


def test_module_can_be_loaded_in_a_share_that_has_shrunk_far_below_its_usage(container, start):
    program = start()
    program("allocate('plain', 1792)")
    container.resize(container.slot(256))

    assert program("error(function_of, ptx(data=2)), error(function_of, ptx(data=1026))") == [OK, OUT_OF_MEMORY]


def test_stacks_can_grow_a_little_in_a_share_that_has_shrunk_far_below_its_usage(container, start):
    program = start()
    program("allocate('plain', 1792)")
    container.resize(container.slot(512))

    assert program(f"[launch(kernel_of(ptx(frame=frame))) for frame in ({FRAME_100}, {FRAME_100 + 30 * 256})]") == [OK, 2]


@pytest.mark.parametrize(
    "load", ["get('cuModuleLoadData', text)", "get('cuModuleLoadDataEx', text, 0, 0, 0)", "library_of(text)"]
)
def test_data_that_is_loaded_at_once_is_unloaded_if_it_does_not_fit(start, load):
    program = start(CUDA_MODULE_LOADING="EAGER")
    program(f"load = lambda text: {load}")

    assert program("error(load, ptx(data=6144)), memory()[0]") == [OUT_OF_MEMORY, 1792]
    assert program("error(load, ptx(data=1792)), memory()[0], error(load, ptx(data=1026))") == [OK, 0, OUT_OF_MEMORY]


def test_module_that_leaves_its_memory_behind_is_denied_on_the_retry_too(container, start):
    """The device runtime takes 1,740 MiB, and stays. Its limit was set while that fitted."""
    program = start()
    program("call('cuCtxSetLimit', 4, 200_000); allocate('plain', 1700)")

    assert program("error(function_of, ptx(body='call cudaLaunchDevice;'))") == OUT_OF_MEMORY


def test_pending_launches_must_fit_when_their_number_is_set(start):
    assert start()("[error(call, 'cuCtxSetLimit', 4, count) for count in (206_000, 205_000)]") == [OUT_OF_MEMORY, OK]


@any_modules
def test_lazily_loaded_data_is_not_denied_but_counts(start, quirk):
    program = start(VGPU_MOCK_QUIRK=quirk)

    assert program("launch(kernel_of(ptx(data=4096))), memory()[0]") == [OK, 0]


def test_library_is_not_loaded_before_the_program_needs_it(start):
    assert start()("kernel_of(ptx(data=1024)) and memory()[0]") == 1792


@any_heap
def test_heap_counts_once_when_it_is_used(start, quirk):
    program, other = start(VGPU_MOCK_QUIRK=quirk), start()

    program("call('cuCtxSetLimit', 2, (8 + 1024) << 20); launch(kernel_of(ptx(body='call malloc;')))")

    assert other("memory()[0], error(allocate, 'plain', 512)") == [512, OK]


@any_heap
def test_heap_can_be_used_in_a_share_that_was_filled_after_its_size_was_set(start, quirk):
    program = start(VGPU_MOCK_QUIRK=quirk)
    program("call('cuCtxSetLimit', 2, (8 + 1024) << 20); held = allocate('plain', 768)")

    assert program("launch(function_of(ptx(body='call malloc;'))), free(held), memory()[0]") == [OK, None, 768]


def test_allocation_that_fits_is_granted_while_another_thread_s_module_is_unloaded(container, start):
    preload_source(container, SLOW_UNDO)
    program = start()
    program("""
        import threading
        context, is_over = get("cuCtxGetCurrent"), ctypes.c_int.in_dll(ctypes.CDLL(None), "is_over")
        threading.Thread(target=lambda: (call("cuCtxSetCurrent", context), error(function_of, ptx(data=4096)))).start()
        while not is_over.value:
            time.sleep(0.001)
    """)

    assert program("error(allocate, 'plain', 1792)") == OK
