"""Threads and processes that allocate at the same time. The share has 2,048 MiB, of which each context takes 256."""

import pytest

from vgpu_testkit.library.answers import answer, listening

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
