"""Threads and processes that allocate at the same time. The share has 2,048 MiB, of which each context takes 256."""

import pytest

from vgpu_simulator.polling import wait_until
from vgpu_testkit.library.answers import answer, listening
from vgpu_testkit.library.memory import HELPERS, stops_in
from vgpu_testkit.library.workloads import preload_source

pytestmark = pytest.mark.privileged

THREADS = """
    import threading

    def in_threads(work, count=6):
        barrier, results = threading.Barrier(count), []

        def run(index):
            barrier.wait()
            start()
            barrier.wait()
            results.append(work(index))

        threads = [threading.Thread(target=run, args=[index]) for index in range(count)]
        [thread.start() for thread in threads]
        [thread.join() for thread in threads]
        return sorted(results)
"""
# Runs a function once, when the thread's next call of this name has released the driver's lock.
AFTER_CALL = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <string.h>
static __thread __attribute__((tls_model("initial-exec"))) struct { char name[64]; void (*run)(void); int is_due; } next;
void after_call(const char *name, void (*run)(void)) { strcpy(next.name, name), next.run = run; }
void observe_driver_call(const char *name) { next.is_due = strcmp(name, next.name) == 0; }
int pthread_mutex_unlock(void *mutex) {
    static int (*real)(void *);
    int result = (real = real ?: dlsym(RTLD_NEXT, "pthread_mutex_unlock"))(mutex);
    if (next.is_due)
        next.is_due = next.name[0] = 0, next.run();
    return result;
}
"""


@pytest.mark.parametrize("route", ["plain", "managed", "vmm"])
def test_exactly_the_processes_that_fit_win_a_race(container, route):
    """NVML is slow, so each process asks while the others' requests are under way."""
    programs = [container.start(VGPU_MOCK_NVML_CALLS="/calls") for _ in range(4)]
    container.write("/calls.delay", b"1")

    for program in programs:
        program.send(f"error(allocate, {route!r}, 512)")

    assert sorted(program.receive() for program in programs) == [0, 0, 2, 2]


def test_exactly_the_threads_that_fit_win_a_race(container):
    program = container.start(THREADS)

    assert program("in_threads(lambda _: error(allocate, 'plain', 448))") == [0, 0, 0, 0, 2, 2]


def test_thread_that_loses_the_race_for_the_first_context_of_a_full_share_gets_it_too(container, patient):
    """The loser registers in the midst of its call. The winner calls the driver itself, because the hook would wait too."""
    container.start("start(); allocate('plain', 1792)")
    with listening(container) as server:
        program = container.start(LD_PRELOAD=str(patient), code="from concurrent.futures import ThreadPoolExecutor")
        program("""
            driver = ctypes.CDLL(None).dlmopen
            driver.restype = ctypes.c_void_p
            driver = ctypes.CDLL(None, handle=driver(c_uint64(0), b"libcuda.so.1", 2))
            driver.cuInit(0)
            loser = ThreadPoolExecutor().submit(error, get, "cuDevicePrimaryCtxRetain", 0)
        """)
        with server.accept()[0] as client:
            assert program("driver.cuDevicePrimaryCtxRetain(byref(c_uint64()), 0)") == 0
            client.recv(4096)
            client.sendall(answer(b""))

    assert program("loser.result()") == 0


def test_threads_that_allocate_and_free_leave_nothing_counted(container):
    program = container.start(THREADS)
    program("""
        routes = "plain", "managed", "async", "pool", "vmm", "array"
        churn = lambda index: sum(error(lambda: free(allocate(routes[(index + n) % 6], 16))) for n in range(120))
    """)

    assert program("in_threads(churn)") == [0] * 6
    assert program("start(); error(allocate, 'plain', 1792), memory()") == [0, [0, 2048]]


@pytest.mark.parametrize(
    ("loader", "load"),
    [
        ("cuKernelGetFunction", "launch(kernel)"),
        ("cuModuleLoadData", "error(function_of, ptx(data=2))"),
    ],
)
def test_kernel_that_fits_is_loaded_beside_another_thread_s_trial_that_will_be_undone(container, loader, load):
    """The trial's memory appears between the kernel's loading and its measurement."""
    preload_source(container, AFTER_CALL)
    program = container.start(HELPERS, VGPU_MOCK_CONTEXT_MIB="1536")
    program("""
        import threading
        is_taken, kernel, results = threading.Event(), kernel_of(ptx(data=2)), []

        def take_too_much():
            ctypes.CDLL(None).after_call(b"cuCtxCreate_v2", linger)
            results.append(cuda.cuCtxCreate_v2(byref(c_uint64()), 0, 0))

        thread = threading.Thread(target=take_too_much)
        linger = ctypes.CFUNCTYPE(None)(lambda: (is_taken.set(), time.sleep(0.3)))
        interfere = ctypes.CFUNCTYPE(None)(lambda: (thread.start(), is_taken.wait()))
    """)

    assert program(f"ctypes.CDLL(None).after_call(b{loader!r}, interfere); {load}") == 0
    assert program("thread.join(); results") == [2]


def test_pool_does_not_grow_into_memory_that_another_process_has_reserved(container, virtual):
    """The pool's cache is busy in another stream, so it grows although the library expects no growth."""
    preload_source(container, stops_in("cuMemAlloc_v2"))
    program = virtual()
    container.start("start()", STOPS="1", VGPU_MOCK_TIMELINE="").send("allocate('plain', 1024)")
    wait_until(lambda: container.path("/arrived").exists(), "the memory is reserved")

    program("pool = new_pool(); use(pool, 512, new_stream(), ms=8000)")

    assert program("error(take, pool, 512, new_stream())") == 0
    assert program("size = c_uint64(); call('cuMemPoolGetAttribute', pool, 5, byref(size)); size.value >> 20") == 512


@pytest.mark.parametrize(
    "use",
    ["launch(large, new_stream())", "launch_graph(graph, new_stream())", "error(call, 'cuCtxSetLimit', 0, 26624)"],
    ids=["kernel", "graph", "limit"],
)
def test_threads_that_need_the_same_larger_stacks_all_get_them(container, use):
    """The stacks take 1,000 MiB once."""
    program = container.start(HELPERS + THREADS, VGPU_MOCK_NVML_SLOWDOWN="30")
    program("large = function_of(ptx(frame=26624)); graph = capture(lambda stream: launch(large, stream))")

    assert program(f"in_threads(lambda _: {use}), memory()[0]") == [[0] * 6, 792]


@pytest.mark.parametrize(
    ("loader", "load"),
    [("cuKernelGetFunction", "launch(kernel)"), ("cuModuleLoadData", "error(function_of, ptx(data=2))")],
)
def test_small_kernel_is_loaded_in_a_full_share_while_another_process_starts(container, loader, load):
    preload_source(container, AFTER_CALL)
    program, other = container.start(HELPERS), container.start("", VGPU_MOCK_CONTEXT_MIB="500")
    program("""
        allocate("plain", 1792)
        kernel = kernel_of(ptx(data=2))
        pause = ctypes.CFUNCTYPE(None)(lambda: (print("null", flush=True), sys.stdin.readline()))
    """)

    program(f"ctypes.CDLL(None).after_call(b{loader!r}, pause); {load}")

    assert (other("error(start)"), program("resume"), program(load)) == (0, 0, 0)


def test_allocation_that_fits_waits_for_a_slow_one_that_is_counted_twice(container):
    """NVML already lists the other thread's memory, which stays pending for a second."""
    preload_source(container, AFTER_CALL)
    program = container.start(HELPERS)
    program("""
        import threading
        is_taken = threading.Event()
        linger = ctypes.CFUNCTYPE(None)(lambda: (is_taken.set(), time.sleep(1)))

        def take_slowly():
            start()
            ctypes.CDLL(None).after_call(b"cuMemAlloc_v2", linger)
            allocate("plain", 1024)

        threading.Thread(target=take_slowly).start()
        is_taken.wait()
    """)

    assert program("error(allocate, 'plain', 768)") == 0


@pytest.mark.parametrize("call", ["cuDeviceGetUuid_v2", "cuDevicePrimaryCtxRetain"], ids=["before", "after"])
def test_context_is_measured_exactly_while_another_thread_uses_it(container, call):
    """The other thread retains it before or after this one does. A process in another PID namespace sees the measured size."""
    preload_source(container, AFTER_CALL)
    program = container.start(HELPERS.replace("start()", "call('cuInit', 0)", 1))
    program("""
        import threading
        thread = threading.Thread(target=lambda: (start(), allocate("plain", 2), function_of(ptx(data=64))))
        interfere = ctypes.CFUNCTYPE(None)(lambda: (thread.start(), thread.join(0.3)))
    """)

    program(f"ctypes.CDLL(None).after_call(b{call!r}, interfere); start(); thread.join()")

    assert container.start(wrapper=["unshare", "--pid", "--fork", "--kill-child"])("memory()[0]") == 1534


def test_stacks_count_once_if_two_threads_have_each_reserved_them(container):
    """The second launches after the first has computed its growth. Another PID namespace sees the sum of the books."""
    preload_source(container, AFTER_CALL)
    program = container.start(HELPERS)
    program("""
        import threading
        large = function_of(ptx(frame=13824))
        thread = threading.Thread(target=lambda: (start(), launch(large)))
        interfere = ctypes.CFUNCTYPE(None)(lambda: (thread.start(), thread.join()))
        own = ctypes.CDLL(None)
        again = ctypes.CFUNCTYPE(None)(lambda: own.after_call(b"cuCtxGetLimit", interfere))
        own.after_call(b"cuCtxGetLimit", again)
    """)

    assert program("launch(large)") == 0
    assert container.start(wrapper=["unshare", "--pid", "--fork", "--kill-child"])("memory()[0]") == 1036
