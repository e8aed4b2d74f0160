"""Contexts count against the share, and GPUs without a share have none. A context takes 256 of the share's 2,048 MiB."""

import pytest

from vgpu_simulator.polling import wait_until
from vgpu_testkit.library.container import HOST_PIDS, Driver
from vgpu_testkit.library.limits_file import OWN_PIDS
from vgpu_testkit.library.memory import stops_in
from vgpu_testkit.library.workloads import preload_source, use_virtual_time

pytestmark = pytest.mark.privileged

OK, OUT_OF_MEMORY, NOT_PERMITTED = 0, 2, 800
NVML = """
    nvml = ctypes.CDLL("libnvidia-ml.so.1")
    nvml.nvmlInit_v2()

    def nvml_memory(index):
        gpu, first, second = ctypes.c_void_p(), (c_uint64 * 3)(), (c_uint64 * 5)(2 << 24 | 40)
        assert nvml.nvmlDeviceGetHandleByIndex_v2(index, byref(gpu)) == 0
        assert nvml.nvmlDeviceGetMemoryInfo(gpu, first) == nvml.nvmlDeviceGetMemoryInfo_v2(gpu, second) == 0
        return [size >> 20 for size in first], [size >> 20 for size in second[1:]]
"""
# Creating a context takes time, as on a GPU, and leaves a mark in /created. With $WAITS, its release waits for /released.
SLOW_CONTEXTS = """
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
void observe_driver_call(const char *name) {
    if (strcmp(name, "cuDevicePrimaryCtxRetain") == 0 && write(open("/created", O_WRONLY | O_CREAT | O_APPEND, 0666), ".", 1))
        usleep(100000);
    if (strcmp(name, "cuDevicePrimaryCtxRelease_v2") == 0 && getenv("WAITS") != NULL && creat("/arrived", 0666) >= 0)
        while (access("/released", F_OK) != 0)
            usleep(1000);
}
"""


@pytest.fixture
def four_gpus(new_container, short_dir, native):
    return new_container(driver=Driver(short_dir / "four", native, "a100x4"))


@pytest.mark.parametrize(("version", "arguments"), [("v2", "0, 0"), ("v3", "None, 0, 0, 0"), ("v4", "None, 0, 0")])
def test_further_contexts_must_fit(container, version, arguments):
    program = container.start()

    results = program(f"[cuda.cuCtxCreate_{version}(byref(c_uint64()), {arguments}) for _ in range(8)]")

    assert results == [OK] * 7 + [OUT_OF_MEMORY]
    assert program("call('cuCtxDestroy', get('cuCtxGetCurrent')); memory()") == [256, 2048]


def test_first_contexts_may_exceed_a_full_share_by_one_gibibyte_in_all(container):
    owner = container.start()
    owner("held = allocate('plain', 1792)")

    assert [container.start("")("error(start)") for _ in range(5)] == [OK, OK, OK, OK, OUT_OF_MEMORY]
    assert owner("free(held); memory()") == [768, 2048]


def test_primary_context_must_fit_if_it_is_not_the_first(container):
    program = container.start("call('cuInit', 0); get('cuCtxCreate', None, 0, 0, 0); allocate('plain', 1792)")

    assert program("error(get, 'cuDevicePrimaryCtxRetain', 0)") == OUT_OF_MEMORY


def test_primary_context_that_a_green_context_activates_must_fit(container):
    program = container.start("call('cuInit', 0); get('cuCtxCreate', None, 0, 0, 0); held = allocate('plain', 1792)")

    assert program("green = c_uint64(); cuda.cuGreenCtxCreate(byref(green), None, 0, 1)") == OUT_OF_MEMORY
    assert program("free(held); cuda.cuGreenCtxCreate(byref(green), None, 0, 1), memory()[0]") == [OK, 1536]
    assert program("cuda.cuGreenCtxDestroy(green), memory()[0]") == [OK, 1792]


def test_active_primary_context_can_be_retained_in_a_share_that_is_exceeded(container):
    program = container.start("start(); allocate('plain', 1792)")
    container.resize(container.slot(256))

    assert program("error(get, 'cuDevicePrimaryCtxRetain', 0)") == OK


@pytest.mark.parametrize(
    ("begin", "end"),
    [
        ("start()", "call('cuDevicePrimaryCtxReset', 0)"),
        ("start()", "call('cuDevicePrimaryCtxRelease', 0)"),
        ("call('cuInit', 0); context = get('cuCtxCreate', None, 0, 0, 0)", "call('cuCtxDestroy', context)"),
    ],
)
def test_managed_memory_ends_with_its_context(container, begin, end):
    other = container.start()

    container.start(f"{begin}; allocate('managed', 1024); {end}")

    assert other("memory()") == [1792, 2048]


def test_managed_memory_stays_while_the_primary_context_has_another_user(container):
    program = container.start("start(); start(); allocate('managed', 1024)")

    assert program("call('cuDevicePrimaryCtxRelease', 0); memory()") == [768, 2048]


def test_managed_memory_of_a_context_that_ended_without_a_hook_causes_no_denial(container):
    program = container.start()
    program("context = get('cuCtxCreate', None, 0, 0, 0); allocate('managed', 1024); call('cuCtxDetach', context)")

    assert program("error(allocate, 'plain', 1792)") == OK


def test_gpu_without_a_share_answers_queries_and_denies_contexts_and_memory(four_gpus):
    program = four_gpus.start(NVML + "\n    start()")
    on_second_gpu = "struct.pack('4i', 1, 0, 1, 1).ljust(88, b'\\0')"

    assert program("[get('cuDeviceTotalMem', device) >> 20 for device in (0, 1)]") == [2048, 40442]
    assert program("nvml_memory(1)[1]") == [40960, 518, 40442, 0]
    assert (
        program(f"""[
        error(get, "cuDevicePrimaryCtxRetain", 1),
        error(get, "cuCtxCreate", None, 0, 0, 1),
        error(get, "cuMemCreate", 2 << 20, {on_second_gpu}, 0),
        error(get, "cuMemAllocFromPoolAsync", 2 << 20, get("cuMemPoolCreate", {on_second_gpu}), 0),
    ]""")
        == [NOT_PERMITTED] * 4
    )


def test_each_gpu_gets_its_own_share_in_any_order_of_devices(four_gpus):
    four_gpus.set_limits({0: four_gpus.slot(1024), 2: four_gpus.slot(4096, gpu=2)})

    program = four_gpus.start(CUDA_VISIBLE_DEVICES="2,0")

    assert program("[get('cuDeviceTotalMem', device) >> 20 for device in (0, 1)]") == [4096, 1024]
    assert program("error(allocate, 'plain', 3840), error(allocate, 'plain', 2)") == [OK, OUT_OF_MEMORY]


def test_nvml_shows_the_share_to_a_process_without_cuda(container):
    container.start("start(); allocate('plain', 512); allocate('managed', 256)")

    assert container.start(NVML)("nvml_memory(0)") == [[2048, 1024, 1024], [2048, 0, 1024, 1024]]


def test_either_output_of_the_memory_query_may_be_null(container):
    program = container.start("start(); size = c_uint64()")

    assert program("call('cuMemGetInfo', None, byref(size)); size.value >> 20") == 2048
    assert program("call('cuMemGetInfo', byref(size), None); size.value >> 20") == 1792


@pytest.mark.parametrize(("resident_mib", "shown_mib"), [(16384, 7786), (4096, 16384)])
def test_only_an_oversubscribed_share_appears_larger_than_the_gpu(container, resident_mib, shown_mib):
    container.set_limits({0: container.slot(16384, resident_mib=resident_mib)})

    assert container.start()("memory()[1]") == shown_mib


@pytest.mark.parametrize("mode", [OWN_PIDS, HOST_PIDS], ids=["own PIDs", "PIDs of the host"])
def test_workers_that_start_at_once_create_only_the_contexts_that_fit(container, mode):
    """Five contexts of 518 MiB fit, with the tolerated gibibyte. No other exists, even for a moment."""
    container.set_limits({0: container.slot()}, mode=mode)
    preload_source(container, SLOW_CONTEXTS)
    workers = [container.start("call('cuInit', 0)", VGPU_MOCK_CONTEXT_MIB="518") for _ in range(8)]

    for worker in workers:
        worker.send("error(start)")

    assert sorted(worker.receive() for worker in workers) == [OK] * 5 + [OUT_OF_MEMORY] * 3
    assert container.path("/created").read_text() == "....."


def test_context_that_fits_is_granted_although_the_earlier_ones_were_larger(container):
    container.set_limits({0: container.slot(3072)})
    container.start(VGPU_MOCK_CONTEXT_MIB="2816")

    assert container.start("")("error(start), memory()[0]") == [OK, 0]


def test_process_that_stops_in_the_first_context_delays_the_others_only_once(container, native):
    preload_source(container, stops_in("cuDevicePrimaryCtxRetain"))
    use_virtual_time(container, native)
    container.start("", STOPS="1", VGPU_MOCK_TIMELINE="").send("start()")
    wait_until(lambda: container.path("/arrived").exists(), "the first context is under way")

    timed_start = "began = time.monotonic(); error(start), round(time.monotonic() - began)"
    assert [container.start("import time")(timed_start) for _ in range(2)] == [[OK, 5], [OK, 0]]


def test_allocation_that_fits_is_granted_beside_a_context_that_will_be_denied(container):
    owner = container.start("start(); allocate('plain', 1024)")
    preload_source(container, SLOW_CONTEXTS)
    worker = container.start("call('cuInit', 0)", VGPU_MOCK_CONTEXT_MIB="2048", WAITS="1")
    worker.send("error(start)")
    wait_until(lambda: container.path("/arrived").exists(), "the context exists")

    owner("import threading; threading.Timer(0.3, lambda: open('/released', 'wb').close()).start()")

    assert (owner("error(allocate, 'plain', 768)"), worker.receive()) == (OK, OUT_OF_MEMORY)


def test_stopped_process_delays_a_denial_by_five_seconds(container, virtual):
    owner = virtual()
    container.driver.update(faults=[{"function": "cuDevicePrimaryCtxRelease_v2", "hang": True}])
    container.start("call('cuInit', 0)", VGPU_MOCK_CONTEXT_MIB="4096", VGPU_MOCK_TIMELINE="").send("start()")
    wait_until(lambda: owner("memory()[0]") == 0, "the context exists")

    assert owner("timed(error, allocate, 'plain', 2)") == [OUT_OF_MEMORY, 5]


CHECKPOINT = """
    import os
    def checkpoint(*steps):
        return [getattr(cuda, "cuCheckpointProcess" + step)(os.getpid(), None) for step in steps]
    start()
    allocate("plain", 1024)
"""


def test_checkpointed_process_keeps_its_room_for_the_restore(container):
    swapped, other = container.start(CHECKPOINT), container.start()

    assert swapped("checkpoint('Lock', 'Checkpoint')") == [OK, OK]
    assert other("error(allocate, 'plain', 514), error(allocate, 'plain', 512)") == [OUT_OF_MEMORY, OK]
    assert (swapped("checkpoint('Restore', 'Unlock')"), other("memory()[0]")) == ([OK, OK], 0)


def test_free_memory_is_no_more_than_the_gpu_has_and_can_be_allocated(new_container, container):
    """The GPU has 7,786 MiB."""
    new_container(library=None).start("start(); allocate('plain', 6000)")
    program = container.start(NVML + "\n    start()")

    assert program("memory(), nvml_memory(0)") == [[1270, 2048], [[2048, 1270, 778], [2048, 522, 1270, 256]]]
    assert program("error(allocate, 'plain', 1270), memory()[0]") == [OK, 0]


def test_share_that_is_not_in_use_is_shown_the_memory_that_a_borrower_would_return(new_container, container):
    new_container(library=None).start("start(); allocate('plain', 6000)")
    program = container.start(NVML)

    assert program("nvml_memory(0)[0], call('cuInit', 0) or nvml_memory(0)[0]") == [[2048, 2048, 0], [2048, 1526, 522]]


@pytest.mark.parametrize("route", ["plain", "pitch"])
def test_oversubscribed_share_gets_what_is_free_on_a_full_gpu(new_container, container, route):
    new_container(library=None).start("start(); allocate('plain', 7000)")
    container.set_limits({0: container.slot(4096, resident_mib=2048)})
    program = container.start()

    assert program(f"error(allocate, {route!r}, 1024), memory()[0], error(allocate, {route!r}, 2816)") == [OK, 2816, OK]
