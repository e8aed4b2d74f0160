"""The memory limit holds by every route to memory, and denies nothing that fits.

Unless a test says otherwise, the share has 2,048 MiB, of which a context takes 256.
"""

import pytest

from vgpu_simulator.polling import wait_until
from vgpu_testkit.library.memory import stops_in
from vgpu_testkit.library.workloads import preload_source

pytestmark = pytest.mark.privileged

OK, INVALID_VALUE, OUT_OF_MEMORY = 0, 1, 2
ROUTES = ["plain", "pitch", "managed", "host-managed", "async", "pool", "vmm", "graph", "array", "array-2d"]
NO_PROCESS_LIST = [{"function": "nvmlDeviceGetComputeRunningProcesses_v3", "error": 999}]
# The descriptor of an array with 1 MiB in each plane.
PLANES = "struct.pack('3Q4I', 256, 256, {}, 0x20, 4, {}, 0)".format


@pytest.mark.parametrize("per_thread_stream", [0, 2])
@pytest.mark.parametrize("route", ROUTES)
def test_route_fills_the_share_exactly_and_gets_it_back_when_freed(container, route, per_thread_stream):
    program = container.start(f"flags = {per_thread_stream}; route = {route!r}; start()")

    assert program("held = [allocate(route, 448) for _ in range(4)]; memory()") == [0, 2048]
    assert program("error(allocate, route, 2)") == OUT_OF_MEMORY
    assert program("[free(calls) for calls in held]; memory()") == [1792, 2048]
    assert program("error(allocate, route, 1794), error(allocate, route, 1792)") == [OUT_OF_MEMORY, OK]
    assert program.finish() == ""


@pytest.mark.parametrize("route", [*ROUTES, "heap"])
def test_route_counts_for_the_containers_other_processes(container, route):
    first, second = container.start(), container.start()

    first(f"allocate({route!r}, 1024)")

    assert second("error(allocate, 'plain', 514), error(allocate, 'plain', 512)") == [OUT_OF_MEMORY, OK]


@pytest.mark.parametrize("route", ROUTES)
def test_route_is_limited_while_nvml_cannot_list_processes(container, driver, route):
    """Only the contexts are missing from the count."""
    driver.update(faults=NO_PROCESS_LIST)
    first, second = container.start(), container.start()

    first(f"held = allocate({route!r}, 1536)")
    assert second(f"error(allocate, {route!r}, 1024)") == OUT_OF_MEMORY

    assert first(f"free(held); error(allocate, {route!r}, 2048)") == OK
    assert first.finish() == (
        f"vgpu: NVML cannot list the processes of {driver.uuids[0]}; the memory limit applies, but misses contexts and modules\n"
    )


def test_mapped_memory_counts_without_nvml_until_its_last_handle_and_mapping_are_gone(container, driver):
    driver.update(faults=NO_PROCESS_LIST)
    program = container.start()
    program("""
        address = get("cuMemAddressReserve", 1 << 30, 0, 0, 0)
        for half in (address, address + (512 << 20)):
            handle = get("cuMemCreate", 512 << 20, ON_DEVICE, 0)
            call("cuMemMap", half, 512 << 20, 0, handle, 0)
            call("cuMemRelease", handle)
    """)

    assert program("memory()") == [1024, 2048]
    assert program("kept = get('cuMemRetainAllocationHandle', address); call('cuMemUnmap', address, 1 << 30); memory()") == [
        1536,
        2048,
    ]
    assert program("call('cuMemRelease', kept); memory()") == [2048, 2048]


@pytest.mark.parametrize("size", [1 << 63, (1 << 64) - 1, (1 << 64) - (1 << 20)])
def test_absurd_size_is_denied_and_changes_nothing(container, size):
    program = container.start(f"start(); size = {size}")

    assert (
        program("""[
        error(get, "cuMemAlloc", size),
        error(get, "cuMemAllocManaged", size, 1),
        error(get, "cuMemAllocPitch", byref(c_uint64()), size, size, 4),
        error(get, "cuMemAllocAsync", size, 0),
        error(get, "cuMemCreate", size, ON_DEVICE, 0),
        error(get, "cuArray3DCreate", struct.pack("3Q4I", size, size, size, 0x20, 4, 0, 0)),
        error(call, "cuCtxSetLimit", 2, size),
    ]""")
        == [OUT_OF_MEMORY] * 7
    )
    assert program("memory(), error(allocate, 'plain', 1792)") == [[1792, 2048], OK]


def test_invalid_arguments_get_the_drivers_error(container):
    program = container.start()

    assert (
        program("""[
        error(call, "cuMemAlloc", None, 2 << 20),
        error(get, "cuMemAlloc", 0),
        error(get, "cuMemAllocManaged", 1 << 30, 99),
        error(call, "cuMemAllocAsync", None, 1 << 30, 0),
        error(get, "cuMemCreate", 2 << 20, None, 0),
        error(get, "cuArray3DCreate", None),
        error(get, "cuArrayCreate", None),
        error(get, "cuMemPoolCreate", None),
        error(call, "cuMemFree", 4096),
    ]""")
        == [INVALID_VALUE] * 9
    )
    assert program("error(allocate, 'plain', 1792)") == OK


def test_memory_stays_counted_if_the_driver_fails_to_free_it(container, driver):
    driver.update(faults=[{"function": "cuMemFree_v2", "error": 700}])
    program = container.start()

    assert program("error(free, allocate('managed', 1024)), memory()") == [700, [768, 2048]]


def test_vmm_needs_no_context(container):
    program = container.start("call('cuInit', 0)")

    assert program("[error(get, 'cuMemCreate', 1 << 30, ON_DEVICE, 0) for _ in range(3)]") == [OK, OK, OUT_OF_MEMORY]


@pytest.mark.parametrize(
    "request_of",
    [
        "lambda size: get('cuMemCreate', size, domain, 0)",
        "lambda size: get('cuMemAllocFromPoolAsync', size, get('cuMemPoolCreate', domain), 0)",
    ],
    ids=["vmm", "pool"],
)
def test_memory_in_a_locality_domain_counts_for_its_gpu(container, driver, request_of):
    driver.update(cuda_driver_version=13050)
    program = container.start(r"start(); domain = struct.pack('3i2B', 1, 0, 6, 0, 1).ljust(88, b'\0')")

    assert program(f"[error({request_of}, mib << 20) for mib in (1794, 1792)]") == [OUT_OF_MEMORY, OK]


def test_array_that_is_larger_than_its_estimate_is_destroyed_again(container):
    """The smaller levels add a seventh."""
    program = container.start()

    assert program(f"error(get, 'cuMipmappedArrayCreate', {PLANES(1700, 0)}, 8), memory()") == [OUT_OF_MEMORY, [1792, 2048]]
    assert program(f"error(get, 'cuMipmappedArrayCreate', {PLANES(1500, 0)}, 8)") == OK


def test_flat_array_is_limited(container):
    program = container.start("start(); rows = lambda count: struct.pack('2Q2I', 65536, count, 0x20, 4)")

    assert program("error(get, 'cuArrayCreate', rows(1794)), error(get, 'cuArrayCreate', rows(1792))") == [OUT_OF_MEMORY, OK]


def test_heap_is_limited_and_can_shrink(container):
    program = container.start()

    assert program("error(allocate, 'heap', 3584), error(allocate, 'heap', 1794), memory()[0] >= 1784") == [2, 2, True]
    assert program("free(allocate('heap', 1792)); memory()") == [1792, 2048]


def test_stack_size_that_exceeds_the_share_is_undone(container):
    program = container.start()

    assert program("error(call, 'cuCtxSetLimit', 0, 100_000)") == OUT_OF_MEMORY
    assert program("get('cuCtxGetLimit', 0), memory()") == [1024, [1792, 2048]]
    assert program("call('cuCtxSetLimit', 0, 4096); get('cuCtxGetLimit', 0)") == 4096


def test_resize_applies_to_the_next_allocation(container):
    program = container.start()
    program("allocate('plain', 2)")

    container.resize(container.slot(512))
    assert program("error(allocate, 'plain', 256), memory()") == [OUT_OF_MEMORY, [254, 512]]

    container.resize(container.slot(4096))
    assert program("error(allocate, 'plain', 3838), memory()") == [OK, [0, 4096]]

    container.resize(container.slot(1024))
    assert program("error(allocate, 'plain', 2), memory()") == [OUT_OF_MEMORY, [0, 1024]]


@pytest.mark.parametrize("route", ["plain", "pitch"])
def test_oversubscribed_share_makes_memory_managed_beyond_its_resident_part(container, new_container, route):
    container.set_limits({0: container.slot(4096, resident_mib=1280)})
    program, outside = container.start(), new_container(library=None).start()
    free_mib, _ = outside("memory()")

    assert program(f"held = [allocate({route!r}, 256) for _ in range(15)]; error(allocate, {route!r}, 2)") == OUT_OF_MEMORY
    assert free_mib - outside("memory()")[0] == 1024
    assert program("[free(calls) for calls in held]; memory()") == [3840, 4096]


@pytest.mark.parametrize("per_thread_stream", [0, 2])
def test_plain_memory_that_became_managed_can_still_be_freed_in_a_stream(container, per_thread_stream):
    container.set_limits({0: container.slot(4096, resident_mib=1280)})
    program = container.start(f"flags = {per_thread_stream}; start()")

    assert program("error(call, 'cuMemFreeAsync', get('cuMemAlloc', 2 << 30), 0), memory()") == [OK, [3840, 4096]]
    assert program("error(call, 'cuMemFreeAsync', get('cuMemAllocManaged', 2 << 30, 1), 0)") == 801  # as without the library


@pytest.mark.parametrize("route", ["vmm", "async", "pool", "array", "graph"])
def test_immovable_memory_may_exceed_the_resident_part_by_one_gibibyte(container, route):
    container.set_limits({0: container.slot(4096, resident_mib=1280)})
    program = container.start()
    program("allocate('plain', 1024)")

    assert program(f"error(allocate, {route!r}, 1026), error(allocate, {route!r}, 1024)") == [OUT_OF_MEMORY, OK]
    assert program("error(allocate, 'plain', 1792), memory()") == [OK, [0, 4096]]


@pytest.mark.parametrize("route", ["plain", "pitch"])
def test_plain_memory_becomes_managed_without_waiting_for_a_free_or_another_process(container, virtual, route):
    """The other process loads a module, as when it compiles PTX. Immovable memory has exceeded the resident part."""
    container.set_limits({0: container.slot(4096, resident_mib=1280)})
    program = virtual()
    program("use(new_pool(), 1024, new_stream(), ms=700)")
    start_endless_load(container)

    assert program(f"timed(error, allocate, {route!r}, 512)") == [OK, 0]


def test_denial_does_not_wait_for_a_module_while_the_share_holds(container, virtual):
    program = virtual()
    start_endless_load(container)

    assert program("timed(error, allocate, 'plain', 1538)") == [OUT_OF_MEMORY, 0]


def start_endless_load(container):
    preload_source(container, stops_in("cuModuleLoadData"))
    container.start(STOPS="1", VGPU_MOCK_TIMELINE="").send("get('cuModuleLoadData', PTX)")
    wait_until(lambda: container.path("/arrived").exists(), "the load has begun")
