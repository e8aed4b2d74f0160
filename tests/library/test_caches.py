"""Pools keep freed memory for reuse. The share has 2,048 MiB, of which a context takes 256."""

import pytest

from vgpu_testkit.library.container import Driver
from vgpu_testkit.library.memory import HELPERS

pytestmark = pytest.mark.privileged

OK, OUT_OF_MEMORY = 0, 2
BUSY = {"VGPU_MOCK_QUIRK": "busy-until-synchronized"}


def test_pool_reuses_its_cache_in_a_full_share_without_asking_nvml(container):
    program = container.start(HELPERS, VGPU_MOCK_NVML_CALLS="/calls")
    program("pool = new_pool(); cache(pool, 1792)")
    container.path("/calls").write_text("")

    assert program("[error(cache, pool, 1792) for _ in range(3)]") == [OK, OK, OK]
    assert container.path("/calls").read_text() == ""


def test_granted_allocation_does_not_wait_for_its_stream(container, driver):
    driver.update(faults=[{"function": name, "hang": True} for name in ("cuStreamSynchronize", "cuCtxSynchronize")])

    assert container.start()("error(allocate, 'async', 1792)") == OK


@pytest.mark.parametrize("route", ["plain", "managed", "async", "pool", "vmm", "graph", "array"])
def test_every_pool_is_trimmed_before_a_denial(container, route):
    program = container.start(HELPERS)
    program("cache(new_pool(), 768); cache(new_pool(), 768)")

    assert program(f"error(allocate, {route!r}, 1792)") == OK


def test_trimming_its_own_pool_does_not_let_a_request_exceed_the_share(container):
    program = container.start(HELPERS)
    program("pool = new_pool(); cache(pool, 1536)")

    assert program("error(take, pool, 1800), error(take, pool, 1792)") == [OUT_OF_MEMORY, OK]


def test_pool_that_grows_by_more_than_the_request_gives_back_the_excess(container):
    program = container.start(HELPERS, VGPU_MOCK_POOL_STEP_MIB="1024")

    assert program("pool = new_pool(); take(pool, 1024); error(take, pool, 512), memory()") == [OK, [256, 2048]]


def test_larger_buffer_can_replace_one_whose_free_is_still_under_way(container):
    program = container.start(HELPERS, **BUSY)
    program("pool = new_pool(); call('cuMemFreeAsync', take(pool, 1200), 0)")

    assert program("error(take, pool, 1500), memory()") == [OK, [292, 2048]]


@pytest.mark.parametrize(
    ("kind", "location", "result"),
    [(1, 6, OUT_OF_MEMORY), (1, 3, OK), (2, 1, OUT_OF_MEMORY)],
    ids=["locality domain", "host", "managed"],
)
def test_pool_that_the_driver_has_created_is_limited_by_its_kind(container, driver, kind, location, result):
    """cuMemGetDefaultMemPool returns such pools."""
    driver.update(cuda_driver_version=13050)
    program = container.start(HELPERS)
    program(f"""
        unhooked, pool = ctypes.CDLL("libc.so.6").dlopen, c_uint64()
        unhooked.restype = ctypes.c_void_p
        driver = ctypes.CDLL("driver", handle=unhooked(b"libcuda.so.1", 1))
        assert driver.cuMemPoolCreate(byref(pool), struct.pack("4i", {kind}, 0, {location}, 0).ljust(88, b"\\0")) == 0
    """)

    assert program("error(take, pool.value, 1024), error(take, pool.value, 1024)") == [OK, result]


@pytest.mark.parametrize("end", ["cuDevicePrimaryCtxRelease", "cuDevicePrimaryCtxReset"])
def test_released_cache_of_a_process_without_a_context_causes_no_denial(container, end):
    idle, other = container.start(), container.start()

    idle(f"free(allocate('async', 1024)); call({end!r}, 0)")

    assert other("error(allocate, 'plain', 1792)") == OK


def test_stream_whose_context_the_driver_does_not_tell_is_limited(container, driver):
    """Some drivers answer so for the stream of a green context."""
    driver.update(faults=[{"function": "cuStreamGetCtx", "error": 801}])
    program = container.start("start(); stream = get('cuStreamCreate', 1)")

    assert program("[error(get, 'cuMemAllocAsync', mib << 20, stream) for mib in (1794, 1792)]") == [OUT_OF_MEMORY, OK]


def test_default_streams_need_no_question_about_their_context(container, driver):
    driver.update(faults=[{"function": "cuStreamGetCtx", "error": 999}])

    assert container.start()("[error(get, 'cuMemAllocAsync', 2 << 20, stream) for stream in (0, 1, 2)]") == [OK] * 3


def test_pool_that_is_made_current_is_limited(container):
    program = container.start(HELPERS)
    program("pool = new_pool(); cache(pool, 1792); call('cuDeviceSetMemPool', 0, pool)")

    assert program("error(allocate, 'async', 1792), error(allocate, 'async', 2)") == [OK, OUT_OF_MEMORY]


def test_default_pool_is_limited_when_it_is_named(container):
    program = container.start(HELPERS)
    program("pool = get('cuDeviceGetDefaultMemPool', 0)")

    assert program("error(take, pool, 1794), error(take, pool, 1792)") == [OUT_OF_MEMORY, OK]


def test_destroyed_pool_is_not_trimmed(container):
    program = container.start(HELPERS)
    program("pool = new_pool(); cache(pool, 1024); call('cuMemPoolDestroy', pool); call('cuStreamSynchronize', 0)")

    assert program("error(allocate, 'plain', 1794), error(allocate, 'plain', 1792)") == [OUT_OF_MEMORY, OK]


def test_pool_of_host_memory_is_not_limited(container):
    program = container.start(HELPERS)

    assert program("error(take, new_pool(location=3), 4096), memory()") == [OK, [1792, 2048]]


def test_pool_of_managed_memory_is_limited(container):
    program = container.start(HELPERS)
    program("pool = new_pool(kind=2); address = take(pool, 1024)")

    assert program("error(take, pool, 1024), memory()") == [OUT_OF_MEMORY, [768, 2048]]
    assert program("call('cuMemFreeAsync', address, 0); memory()") == [1792, 2048]


def test_async_allocation_counts_on_the_gpu_of_its_stream(new_container, short_dir, native):
    container = new_container(driver=Driver(short_dir / "four", native, "a100x4"))
    container.set_limits({0: container.slot(8192), 1: container.slot(1024, gpu=1)})
    program = container.start("""
        start()
        get("cuCtxCreate", None, 0, 0, 1)
        stream = get("cuStreamCreate", 0)
        get("cuCtxPopCurrent")
    """)

    assert program("[error(get, 'cuMemAllocAsync', mib << 20, stream) for mib in (770, 768)]") == [OUT_OF_MEMORY, OK]


@pytest.mark.parametrize("mib", [2, 1500, 4096], ids=["granted", "granted after a trim", "denied"])
def test_allocation_does_not_disturb_a_global_capture_of_another_thread(container, mib):
    program = container.start(HELPERS)
    program("""
        import threading
        cache(new_pool(), 1024)
        pool, context, other_stream = new_pool(), get("cuCtxGetCurrent"), get("cuStreamCreate", 1)

        def beside(mib):
            call("cuCtxSetCurrent", context)
            results.append(error(get, "cuMemAllocFromPoolAsync", mib << 20, pool, other_stream))

        def work(stream):
            thread = threading.Thread(target=beside, args=[mib])
            thread.start()
            thread.join()

        results = []
    """)

    assert program(f"mib = {mib}; error(capture, work), results") == [OK, [OUT_OF_MEMORY if mib == 4096 else OK]]


def test_query_of_a_pool_invalidates_a_capture_without_the_librarys_care(new_container):
    """The control for the test above."""
    program = new_container(library=None).start(HELPERS)
    program("pool = new_pool(); query = lambda _: error(call, 'cuMemPoolGetAttribute', pool, 5, byref(c_uint64()))")

    assert program("error(capture, query)") == 901  # CUDA_ERROR_STREAM_CAPTURE_INVALIDATED


any_driver = pytest.mark.parametrize("quirk", ["", "busy-until-synchronized", "frees-count-as-used"])


@any_driver
@pytest.mark.parametrize("exportable", [0, 1], ids=["usual", "exportable"])
def test_pool_waits_for_the_free_of_another_stream_and_does_not_keep_both(virtual, quirk, exportable):
    program = virtual(VGPU_MOCK_QUIRK=quirk)
    program(f"pool = new_pool(handles={exportable}); use(pool, 1200, new_stream(), ms=700)")

    assert program("[timed(error, use, pool, 1200, new_stream(), 300) for _ in range(2)]") == [[OK, 0.7], [OK, 0.3]]
    assert program("memory()[0]") == 592


@any_driver
@pytest.mark.parametrize("route", ["plain", "managed", "async", "vmm", "graph", "array", "heap"])
def test_every_route_waits_for_a_free_that_is_under_way(virtual, quirk, route):
    program = virtual(VGPU_MOCK_QUIRK=quirk)
    program("stream = new_stream(); use(new_pool(), 1200, stream, ms=700); call('cuStreamDestroy', stream)")

    assert program(f"timed(error, allocate, {route!r}, 1792)") == [OK, 0.7]


def test_free_that_has_ended_unobserved_causes_no_denial(virtual):
    program = virtual()
    program("use(new_pool(), 1200, new_stream(), ms=1); time.sleep(0.2)")

    assert program("timed(error, allocate, 'plain', 1792)") == [OK, 0]


def test_wait_ends_with_the_first_free_that_suffices(virtual):
    program = virtual()
    program("pool, gated = new_pool(), new_stream(); block(gated); use(pool, 512, gated); use(pool, 1024, new_stream(), ms=300)")

    assert program("timed(error, allocate, 'plain', 1280)") == [OK, 0.3]


@pytest.mark.parametrize("request_", ["allocate, 'plain', 1200", "use, pool, 1200, new_stream()"], ids=["plain", "pool"])
@pytest.mark.parametrize("exportable", [0, 1], ids=["usual", "exportable"])
def test_work_that_never_ends_delays_a_denial_by_ten_seconds(virtual, request_, exportable):
    program = virtual()
    program(f"pool, gated = new_pool(handles={exportable}), new_stream(); block(gated); use(pool, 1200, gated)")

    assert program(f"timed(error, {request_}), memory()[0]") == [[OUT_OF_MEMORY, 10], 592]


def test_request_that_no_free_could_make_fit_does_not_wait(virtual):
    program = virtual()
    program("allocate('plain', 1024); use(new_pool(), 512, new_stream(), ms=700)")

    assert program("[timed(error, allocate, 'plain', mib) for mib in (770, 1 << 20)]") == [[OUT_OF_MEMORY, 0]] * 2


def test_wait_does_not_disturb_the_capture_of_the_stream_that_it_waits_for(virtual):
    program = virtual()
    program("stream, results = new_stream(), []; use(new_pool(), 1200, stream, ms=700); call('cuStreamBeginCapture', stream, 0)")

    assert program("timed(error, get, 'cuMemCreate', 1792 << 20, ON_DEVICE, 0)") == [OK, 0.7]
    assert program("error(call, 'cuStreamEndCapture', stream, byref(c_uint64()))") == OK


def test_denied_growth_of_an_exportable_pool_is_no_cache_for_the_next_request(container):
    program = container.start(HELPERS, VGPU_MOCK_POOL_STEP_MIB="4096")

    assert program("pool = new_pool(handles=1); [error(take, pool, 1024) for _ in range(3)]") == [OUT_OF_MEMORY] * 3
    container.resize(container.slot(4352))
    assert program("error(take, pool, 1024)") == OK


@pytest.mark.parametrize("end", ["call('cuCtxDestroy', context)", "call('cuCtxDetach', context)"])
def test_denial_after_the_end_of_a_context_uses_none_of_its_events(container, end):
    """The simulated driver aborts if it does."""
    program = container.start(HELPERS)
    program(f"context = get('cuCtxCreate', None, 0, 0, 0); use(new_pool(), 1024, 0); {end}")

    assert program("error(allocate, 'plain', 1794), error(allocate, 'plain', 1792)") == [OUT_OF_MEMORY, OK]


@pytest.mark.parametrize("quirk", ["", "listed-without-context"])
@pytest.mark.parametrize("route", ["async", "pool", "vmm", "graph"])
@pytest.mark.parametrize("end", ["cuDevicePrimaryCtxRelease", "cuDevicePrimaryCtxReset"])
def test_memory_that_outlives_the_last_context_counts(container, quirk, route, end):
    idle, other = container.start(HELPERS, VGPU_MOCK_QUIRK=quirk), container.start()

    idle(f"cache(new_pool(), 512); allocate({route!r}, 1024); call({end!r}, 0)")

    assert other("error(allocate, 'plain', 770), error(allocate, 'plain', 768)") == [OUT_OF_MEMORY, OK]


def test_pending_frees_of_many_small_allocations_cause_no_denial(virtual):
    program = virtual()
    program("""
        pool, stream = new_pool(), new_stream()
        cache(pool, 1200)
        addresses = [take(pool, 4, stream) for _ in range(300)]
        occupy(stream, 300)
        [call("cuMemFreeAsync", address, stream) for address in addresses]
    """)

    assert program("timed(error, allocate, 'plain', 1792)") == [OK, 0.3]


def test_denial_destroys_no_event(container, driver):
    """That can block behind a collective whose peer never comes."""
    driver.update(faults=[{"function": "cuEventDestroy_v2", "hang": True}])
    program = container.start(HELPERS)

    assert program("[(cache(new_pool(), 1024), error(allocate, 'plain', 1794))[1] for _ in range(200)]") == [OUT_OF_MEMORY] * 200
