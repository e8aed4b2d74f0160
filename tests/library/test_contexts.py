"""Contexts count against the share, and GPUs without a share have none. A context takes 256 of the share's 2,048 MiB."""

import pytest

from vgpu_testkit.library.container import Driver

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
