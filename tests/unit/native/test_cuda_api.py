"""The mock libcuda without a library. Expected values: cuda.h, and for cuGetProcAddress the answers of libcuda 550.163.01."""

import pytest

from vgpu_testkit.node.cuda_scenario import run_cuda

VIDEO_ROUTES = ("plain", "pitch", "async", "pool", "vmm", "array", "array-2d", "graph", "heap")


@pytest.mark.parametrize(
    ("driver", "name", "version", "flags", "expected"),
    [
        (12040, "cuMemAlloc", 12000, 0, [0, 0, "cuMemAlloc_v2"]),
        (12040, "cuMemAlloc", 12000, 2, [0, 0, "cuMemAlloc_v2"]),
        (12040, "cuMemAlloc_v2", 12000, 0, [0, 1, None]),
        (12040, "cuMemAllocAsync", 11000, 0, [0, 2, None]),
        (12040, "cuMemAllocAsync", 12000, 1, [0, 0, "cuMemAllocAsync"]),
        (12040, "cuMemAllocAsync", 12000, 2, [0, 0, "cuMemAllocAsync_ptsz"]),
        (12040, "cuMemAllocAsync", 12000, 4, [1, -1, None]),
        (12040, "cuStreamSynchronize", 2000, 2, [0, 2, None]),
        (12040, "cuCtxSynchronize", 13000, 0, [0, 0, "cuCtxSynchronize"]),
        (13000, "cuCtxSynchronize", 13000, 0, [0, 0, "cuCtxSynchronize_v2"]),
        (13000, "cuCtxSynchronize", 12000, 0, [0, 0, "cuCtxSynchronize"]),
        (13000, "cuCtxSynchronize", 13010, 0, [1, -1, None]),
        (12040, "cuLaunchHostFunc", 13020, 0, [0, 0, "cuLaunchHostFunc"]),
        (13020, "cuLaunchHostFunc", 13020, 2, [0, 0, "cuLaunchHostFunc_v2_ptsz"]),
    ],
)
def test_lookup_finds_the_version_and_does_not_initialize(t4, driver, name, version, flags, expected):
    t4.update_nvml(lambda state: state.update(cuda_driver_version=driver))
    scenario = f"""
        flags, symbol = {flags}, (ctypes.c_char_p * 4)()
        result, status, address = lookup({name!r}, {version})
        ctypes.CDLL(None).dladdr(ctypes.c_void_p(address), symbol)
        [result, status, symbol[2] and symbol[2].decode()], cuda.cuDeviceGetCount(byref(c_uint64()))
    """

    assert run_cuda(t4, scenario) == [expected, 3]


def test_each_route_takes_video_memory_until_it_is_freed(t4):
    t4.update_nvml(lambda state: state["gpus"][0].update(used_mib=5000))
    scenario = f"""
        start()
        def use(route):
            held = allocate(route, 256)
            during, refusal = memory()[0], error(allocate, route, 9800)
            free(held)
            return during, refusal, memory()[0]
        {{route: use(route) for route in {(*VIDEO_ROUTES, "managed")}}}
    """

    assert run_cuda(t4, scenario) == {**{route: [9488, 2, 9744] for route in VIDEO_ROUTES}, "managed": [9744, 0, 9744]}


def test_pool_keeps_memory_up_to_its_threshold_until_it_is_trimmed(t4):
    scenario = """
        start()
        pool = get("cuDeviceGetDefaultMemPool", 0)
        call("cuMemPoolSetAttribute", pool, 4, byref(c_uint64(1 << 30)))
        call("cuMemFreeAsync", get("cuMemAllocAsync", 3 << 30, 0), 0)
        steps = ("cuCtxGetDevice", byref(c_uint64())), ("cuCtxSynchronize",), ("cuMemPoolTrimTo", pool, 0)
        [call(*step) or memory()[0] for step in steps]
    """

    assert run_cuda(t4, scenario) == [11672, 13720, 14744]


def test_mapped_memory_needs_access_and_outlasts_its_handle(t4):
    scenario = """
        start()
        release, unmap, free_range = allocate("vmm", 256)
        _, address, size = unmap
        denied = error(call, "cuMemcpyHtoD", address, b"*", 1)
        call("cuMemSetAccess", address, size, struct.pack("3i", 1, 0, 3), 1)
        call("cuMemcpyHtoD", address, b"*", 1)
        call(*release)
        denied, get("cuMemcpyDtoH", address, 1), memory()[0], error(call, *free_range), call(*unmap) or memory()[0]
    """

    assert run_cuda(t4, scenario) == [1, 42, 14488, 1, 14744]


def test_captured_allocation_takes_memory_from_the_launch_until_the_trim(t4):
    scenario = """
        start()
        graph = capture(lambda stream: call("cuMemFreeAsync", get("cuMemAllocAsync", 1 << 30, stream), stream))
        steps = ("cuCtxSynchronize",), ("cuGraphLaunch", graph, 0), ("cuGraphLaunch", graph, 0), ("cuDeviceGraphMemTrim", 0)
        [call(*step) or memory()[0] for step in steps]
    """

    assert run_cuda(t4, scenario) == [14744, 13720, 13720, 14744]


def test_destroyed_context_returns_its_memory(t4):
    scenario = """
        start()
        context = get("cuCtxCreate", 0, 0, 0, 0)
        allocate("plain", 1024), allocate("array", 1024)
        memory()[0], call("cuCtxDestroy", context) or memory()[0]
    """

    assert run_cuda(t4, scenario) == [12440, 14744]


@pytest.mark.parametrize(
    ("misuse", "expected"),
    [
        ("free(allocate('plain', 2) * 2)", 1),
        ("get('cuMemAlloc', 2**64 - 1)", 2),
        ("get('cuMemCreate', 1 << 20, ON_DEVICE, 0)", 1),
        ("get('cuMemAllocManaged', 1, 0)", 1),
        ("call('cuStreamSynchronize', 4096)", 400),
        ("call('cuStreamBeginCapture', 0, 0)", 900),
        ("capture(lambda stream: error(call, 'cuStreamSynchronize', stream))", 901),
        ("(call('cuDevicePrimaryCtxRelease', 0), allocate('plain', 2))", 201),
        ("get('cuModuleLoadData', PTX.replace(b'.version', b'// .version'))", 218),
        ("get('cuModuleLoadData', PTX.replace(b'.target sm_50', b''))", 218),
        ("get('cuModuleLoadData', PTX.replace(b'sm_50', b'sm_90'))", 218),
        ("get('cuModuleLoadData', PTX.replace(b'6.0', b'8.5'))", 222),
        ("get('cuModuleGetFunction', get('cuModuleLoadData', PTX), b'spi')", 500),
        ("(spin := Spin(1), call('cuMemFree', spin.values[0]), spin.launch(), call('cuCtxSynchronize'))", 700),
    ],
)
def test_misuse_is_an_error(t4, misuse, expected):
    assert run_cuda(t4, f"start(); error(lambda: {misuse})") == expected


def test_kernel_stores_its_result_and_takes_time_in_proportion(t4, native):
    scenario = """
        start()
        spins = [Spin(rounds) for rounds in (0, 1, 2, 1_000_000, 3_000_000)]
        [round(milliseconds(spin.launch)) for spin in spins], [spin.result() for spin in spins[:4]]
    """

    times, results = run_cuda(t4, scenario, LD_PRELOAD=f"{native}/libvirtual_time.so")

    assert (times, results) == ([0, 0, 0, 2, 6], [1, 1015568748, 1586005467, 366300225])


def test_nvml_reports_the_utilization_of_a_process_that_launches(t4):
    scenario = """
        import os, time
        nvml, gpu, sample = ctypes.CDLL("libnvidia-ml.so.1"), ctypes.c_void_p(), (ctypes.c_uint * 8)()
        nvml.nvmlInit_v2(), nvml.nvmlDeviceGetHandleByIndex_v2(0, byref(gpu))
        def poll(since_us):
            return nvml.nvmlDeviceGetProcessUtilization(gpu, sample, byref(ctypes.c_uint(1)), c_uint64(since_us))
        start()
        idle, spin = poll(0), Spin(2**32 - 1)
        for _ in range(100):
            spin.launch()
        one_period_later_us = time.time_ns() // 1000 + 201_000
        while poll(one_period_later_us) != 0:
            os.sched_yield()
        idle, sample[0] == os.getpid(), sample[4]
    """

    assert run_cuda(t4, scenario) == [6, True, 100]


@pytest.mark.parametrize(
    ("driver", "call", "expected"),
    [
        ("470.256.02", "cuStreamGetCtx(stream, byref(c_uint64()))", [900, 901]),
        ("550.163.01", "cuStreamGetCtx(stream, byref(c_uint64()))", [900, 901]),
        ("555.42.02", "cuStreamGetCtx(stream, byref(c_uint64()))", [0, 0]),
        ("575.57.08", "cuStreamGetDevice(stream, byref(c_uint64()))", [900, 901]),
        ("595.45.04", "cuStreamGetDevice(stream, byref(c_uint64()))", [900, 901]),
        ("595.45.04", "cuCtxSynchronize()", [900, 901]),
    ],
)
def test_call_invalidates_even_a_relaxed_capture(t4, driver, call, expected):
    t4.update_nvml(lambda state: state.update(driver_version=driver))
    scenario = f"""
        start()
        stream = c_uint64(get("cuStreamCreate", 1))
        call("cuStreamBeginCapture", stream, 2)
        cuda.{call}, error(call, "cuStreamEndCapture", stream, byref(c_uint64()))
    """

    assert run_cuda(t4, scenario) == expected


def test_error_log_has_the_last_100_failures_but_no_query_of_an_unfinished_event(t4, native):
    scenario = """
        start()
        event = get("cuEventCreate", 0)
        Spin(10**9).launch()
        call("cuEventRecord", event, 0)
        errors = error(call, "cuEventQuery", event), error(get, "cuEventElapsedTime", event, event)
        first = error_log()
        for _ in range(100):
            error(get, "cuDeviceGet", 1)
        errors, first, error_log()
    """

    errors, first, last = run_cuda(t4, scenario, LD_PRELOAD=f"{native}/libvirtual_time.so")

    assert (errors, first, last) == ([600, 600], ["cuEventElapsedTime 600"], ["cuDeviceGet 101"] * 100)


def test_first_versions_instantiate_and_update_a_graph(t4):
    scenario = """
        start()
        spin, stream, graph, executable, outcome = Spin(1), get("cuStreamCreate", 1), c_uint64(), c_uint64(), c_uint64(9)
        began = cuda.cuStreamBeginCapture(c_uint64(stream))
        spin.launch(stream)
        call("cuStreamEndCapture", stream, byref(graph))
        instantiated = cuda.cuGraphInstantiate(byref(executable), graph, None, None, c_uint64(0))
        updated = cuda.cuGraphExecUpdate(executable, graph, byref(c_uint64()), byref(outcome))
        call("cuGraphLaunch", executable, stream)
        began, instantiated, updated, outcome.value, spin.result()
    """

    assert run_cuda(t4, scenario) == [0, 0, 0, 0, 1015568748]
