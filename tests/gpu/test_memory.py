"""Memory whose accounting depends on what the driver does, in a share of 4,096 MiB. The hardware check has the plain routes."""

import pytest

from vgpu_testkit.gpu import client

OUT_OF_MEMORY = 2


@pytest.fixture
def start(share):
    """Starts a program of the share, by default with a context."""

    def start_program(code="start()"):
        return share.start(client.NAMES + code)

    return start_program


def used_mib(card, *programs):
    listed = card.read_processes()
    return sum(listed.get(program.pid, 0) for program in programs)


def test_share_fills_up_to_its_limit(card, start):
    program = start()

    program("fill(8192)")

    assert program("memory()[1]") == 4096
    assert 4064 <= used_mib(card, program) <= 4096


@pytest.mark.gpu  # in the simulator, the memory does not pass to the importer
def test_imported_memory_counts_once_and_after_its_producer_has_released_it(card, start):
    consumer = start("start(); channel = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM); channel.bind('/tmp/blocks')")
    producer = start("start(); channel = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM); channel.connect('/tmp/blocks')")

    for _ in range(2):
        producer("""
            handle, fd = get("cuMemCreate", 1024 << 20, EXPORTABLE, 0), ctypes.c_int()
            address = map_handle(handle, 1024)
            call("cuMemExportToShareableHandle", byref(fd), handle, 1, 0)
            socket.send_fds(channel, [b"."], [fd.value])
            os.close(fd.value)
        """)
        consumer("""
            (fd,) = socket.recv_fds(channel, 1, 1)[1]
            map_handle(get("cuMemImportFromShareableHandle", fd, 1), 1024)
            os.close(fd)
        """)
        producer('call("cuMemUnmap", address, 1024 << 20); call("cuMemRelease", handle)')

    assert producer('error(get, "cuMemCreate", 2048 << 20, EXPORTABLE, 0)') == OUT_OF_MEMORY
    assert 2048 < used_mib(card, producer, consumer) <= 4096


@pytest.mark.gpu  # the simulator has no cuIpcGetMemHandle
def test_memory_of_an_ipc_handle_counts_once_and_after_its_producer_has_exited(card, start):
    handle_type = 'class Handle(ctypes.Structure): _fields_ = [("words", c_uint64 * 8)]\nstart()'
    producer, consumer = start(handle_type), start(handle_type)
    words = producer(
        'handle = Handle(); call("cuIpcGetMemHandle", byref(handle), get("cuMemAlloc", 1536 << 20)); [*handle.words]'
    )

    consumer(f'get("cuIpcOpenMemHandle", Handle((c_uint64 * 8)(*{words})), 1)')
    assert consumer("fill(1024)") == 1024

    producer.finish()
    assert consumer("fill(8192)") < 2560
    assert used_mib(card, consumer) <= 4096


def test_pool_counts_after_the_last_context_of_its_process(start):
    first, second = start(), start()

    first("""
        get("cuMemAllocAsync", 2560 << 20, 0)
        call("cuCtxSynchronize")
        call("cuCtxSetCurrent", 0)
        call("cuDevicePrimaryCtxRelease", 0)
    """)

    assert 512 <= second("fill(8192)") < 1536


def test_heap_must_fit_and_counts_once_a_kernel_uses_it(card, start):
    program = start('start(); out = get("cuMemAlloc", 64)')

    assert program('[error(call, "cuCtxSetLimit", 2, mib << 20) for mib in (6144, 3072)]') == [OUT_OF_MEMORY, 0]
    program('run_kernel("heap", out)')

    assert program("fill(3072)") < 1024
    assert 4064 <= used_mib(card, program) <= 4096


def test_stacks_beyond_the_share_are_denied(card, start):
    """24 KiB for each of an H200's 270,336 threads are 6.2 GiB."""
    program = start('start(); out = get("cuMemAlloc", 64); call("cuMemsetD8", out, 0, 64); fill(3072)')

    assert program('error(call, "cuCtxSetLimit", 0, 24576)') == OUT_OF_MEMORY
    assert program('error(run_kernel, "frame", out)') == OUT_OF_MEMORY
    assert program('error(get, "cuMemAlloc", 512)') == 0
    assert used_mib(card, program) <= 4096


def test_graph_whose_allocations_exceed_the_share_together_is_denied(start):
    program = start("start(); graph = instantiate(graph_with([512] * 12, Spin(1)))")

    assert program('error(call, "cuGraphLaunch", graph, new_stream())') == OUT_OF_MEMORY


def test_graph_that_an_update_has_enlarged_is_denied(start):
    program = start("start(); kernel = Spin(1); graph = instantiate(graph_with([64], kernel))")

    program('call("cuGraphExecUpdate", graph, graph_with([6144], kernel), ctypes.create_string_buffer(24))')

    assert program('error(call, "cuGraphLaunch", graph, new_stream())') == OUT_OF_MEMORY


def test_two_graphs_in_two_streams_share_their_memory(card, start):
    program = start("start(); kernel = Spin(LONG); graphs = [instantiate(graph_with([2560], kernel)) for _ in range(2)]")

    assert program('[error(call, "cuGraphLaunch", graph, new_stream()) for graph in graphs]') == [0, 0]
    assert 2560 < used_mib(card, program) <= 4096


@pytest.mark.parametrize(
    "pool",
    [
        pytest.param('pool = get("cuDeviceGetDefaultMemPool", 0)', id="default"),
        pytest.param(
            'pool = get("cuMemPoolCreate", EXPORTABLE); get("cuMemPoolExportToShareableHandle", pool, 1, 0)', id="exported"
        ),
    ],
)
def test_stream_gets_the_memory_that_a_busy_stream_has_freed(start, pool):
    program = start(f"start(); kernel = Spin(LONG); {pool}")

    assert program("[(error(use_pool, pool, 2560, kernel), reserved_by(pool)) for _ in range(3)]") == [[0, 2560]] * 3


def test_plain_allocation_gets_the_memory_that_a_pool_has_cached(start):
    program = start('start(); pool = get("cuDeviceGetDefaultMemPool", 0)')
    program(
        'call("cuMemPoolSetAttribute", pool, 4, byref(c_uint64(-1))); use_pool(pool, 2560, Spin(1)); call("cuCtxSynchronize")'
    )

    assert program('reserved_by(pool), error(get, "cuMemAlloc", 2560 << 20), reserved_by(pool)') == [2560, 0, 0]


def test_capture_survives_a_denial(start):
    program = start("""
start()
kernel, stream, graph = Spin(1), new_stream(), c_uint64()
call("cuMemFreeAsync", get("cuMemAllocAsync", 256 << 20, stream), stream)
call("cuGraphLaunch", instantiate(graph_with([256], kernel)), stream)
call("cuCtxSynchronize")
""")

    program('call("cuStreamBeginCapture", stream, 2); kernel.launch(stream); memory()')

    assert program('[error(get, "cuMemAlloc", mib << 20) for mib in (64, 8192)]') == [0, OUT_OF_MEMORY]
    program('call("cuStreamEndCapture", stream, byref(graph)); call("cuGraphLaunch", instantiate(graph), stream)')
    assert program('call("cuCtxSynchronize"); kernel.result()') == 1015568748


def test_mapped_memory_counts_without_its_handle_and_returns_when_it_is_unmapped(card, start):
    """llama.cpp releases each handle after mapping it, and vLLM unmaps all memory when it sleeps."""
    program = start()

    program("""
        addresses, handle = [], c_uint64()
        while len(addresses) < 128 and not error(call, "cuMemCreate", byref(handle), 64 << 20, ON_DEVICE, 0):
            addresses.append(map_handle(handle, 64))
            call("cuMemRelease", handle)
    """)
    assert 4000 <= used_mib(card, program) <= 4096

    program('for address in addresses: call("cuMemUnmap", address, 64 << 20)')
    assert program("fill(3072)") == 3072


def test_processes_that_start_together_get_the_contexts_that_fit(card, start):
    """An H200's context takes 518 MiB. The library lets first contexts exceed a share by 1 GiB."""
    programs = [start("") for _ in range(14)]

    for program in programs:
        program.send("error(start)")
    results = [program.receive() for program in programs]

    assert results.count(0) >= 7
    assert results.count(0) + results.count(OUT_OF_MEMORY) == 14
    assert used_mib(card, *programs) <= 5120
