"""Whose memory counts for a container, and how often NVML is asked. A context takes 256 of the share's 2,048 MiB."""

import subprocess

import pytest

from vgpu_simulator import polling
from vgpu_testkit.library.container import HOST_PIDS
from vgpu_testkit.library.limits_file import OWN_PIDS

pytestmark = pytest.mark.privileged

OK, OUT_OF_MEMORY, NOT_INITIALIZED = 0, 2, 3
OTHER_PIDS = {"VGPU_MOCK_PID_OFFSET": "5000000"}
PIDS = "/etc/vgpu-manager/config/pids.config"
LEDGER = "/etc/vgpu-ledger/ledger"
LIST = "nvmlDeviceGetComputeRunningProcesses"
FORK_A_SLEEPER = """
    import os, signal
    if os.fork() == 0:
        signal.pause()
"""


def test_neighbors_memory_does_not_count(new_container):
    neighbor, program = new_container().start(), new_container().start()

    neighbor("allocate('plain', 1024); allocate('managed', 512)")

    assert program("memory()") == [1792, 2048]


@pytest.mark.parametrize("mode", [HOST_PIDS, OWN_PIDS], ids=["PIDs of the host", "thread IDs"])
def test_process_finds_itself_under_another_pid_without_registry(new_container, mode):
    """Only NVML knows the size of a context, so the count shows that the process was found."""
    new_container().start(**OTHER_PIDS)("allocate('plain', 1024)")
    container = new_container()
    container.set_limits({0: container.slot()}, mode=mode)

    first, second = container.start(**OTHER_PIDS), container.start(**OTHER_PIDS)

    assert second("memory()") == [1536, 2048]
    assert first.finish() == ""


def test_host_pid_that_equals_the_processes_own_is_not_mistaken_for_it(new_container):
    container = new_container()
    container.set_limits({0: container.slot()}, mode=HOST_PIDS)
    neighbor = new_container().start("start(); allocate('plain', 1024)")
    program = container.start("import os")

    program(f"os.environ['VGPU_MOCK_PID_OFFSET'] = '{program.pid - neighbor.pid}'; start()")

    assert program("memory()") == [1792, 2048]


def test_process_finds_itself_at_its_first_allocation_if_its_context_passed_no_hook(container):
    container.set_limits({0: container.slot()}, mode=HOST_PIDS)
    program = container.start(
        """
        unhooked = ctypes.CDLL("libc.so.6").dlopen
        unhooked.restype = ctypes.c_void_p
        driver = ctypes.CDLL("driver", handle=unhooked(b"libcuda.so.1", 1))
        assert driver.cuInit(0) == driver.cuCtxCreate_v2(byref(c_uint64()), 0, 0) == 0
        """,
        **OTHER_PIDS,
    )

    assert program("error(allocate, 'plain', 1794), error(allocate, 'plain', 1792)") == [OUT_OF_MEMORY, OK]


def test_recorded_process_counts_although_it_does_not_use_the_library(container, new_container):
    """Vulkan and OpenGL programs are such processes."""
    unhooked, program = new_container(library=None).start(), container.start()
    unhooked("allocate('plain', 512)")

    container.write(PIDS, f"1\n{unhooked.pid}\n{program.pid}\n".encode() + bytes(64))

    assert program("memory()") == [1024, 2048]


@pytest.mark.parametrize("text", ["{}", "{}0\n", "1{}\n", "-{}\n", "{}x\n", "\0{}\n"])
def test_only_a_whole_line_of_the_pid_list_counts(container, new_container, text):
    neighbor = new_container().start()

    container.write(PIDS, text.format(neighbor.pid).encode())

    assert container.start()("memory()") == [1792, 2048]


@pytest.mark.parametrize("earlier_pids", [(0, 0), (0, 3)], ids=["equal PIDs", "different PIDs"])
def test_processes_in_pid_namespaces_of_their_own_have_one_share(container, earlier_pids):
    """NVML names processes by the caller's namespace, and omits those that it lacks."""
    unshare = ["unshare", "--pid", "--fork", "--kill-child", "sh", "-c"]
    first, second = (container.start(wrapper=[*unshare, "/bin/true; " * count + '"$@"; exit', "sh"]) for count in earlier_pids)
    outer = container.start()

    first("held = allocate('plain', 512)")

    assert [program("memory()[0]") for program in (first, second, outer)] == [768] * 3
    assert second("error(allocate, 'plain', 770), error(allocate, 'plain', 768)") == [OUT_OF_MEMORY, OK]
    assert (first("error(allocate, 'plain', 2), free(held)"), second("memory()[0]")) == ([OUT_OF_MEMORY, None], 512)


def test_pool_in_another_pid_namespace_counts_only_until_its_memory_is_freed(container):
    """The pool releases it at the synchronization, which its process does not report."""
    inner, outer = container.start(wrapper=["unshare", "--pid", "--fork", "--kill-child"]), container.start()

    assert (inner("held = allocate('async', 1024)"), outer("error(allocate, 'plain', 514)")) == (None, OUT_OF_MEMORY)
    assert (inner("free(held)"), outer("error(allocate, 'plain', 1536)")) == (None, OK)


def test_killed_process_returns_all_of_its_memory(container):
    victim, survivor = container.start(), container.start()
    victim("allocate('plain', 512); allocate('managed', 1024)")

    victim.kill()

    assert survivor("error(allocate, 'plain', 1792)") == OK


async def start_endless_allocation(container):
    """Returns a program whose request of 1,536 MiB is under way."""
    container.driver.update(faults=[{"function": "cuMemAllocManaged", "hang": True}])
    program = container.start()
    program.send("allocate('managed', 1536)")

    async def is_pending():
        return (1536 << 20).to_bytes(8, "little") in container.path(LEDGER).read_bytes()

    await polling.until(is_pending)
    return program


async def test_signals_do_not_shorten_the_wait_for_a_request_that_is_under_way(container, native):
    program = container.start(LD_PRELOAD=f"{native}/libvirtual_time.so", VIRTUAL_SIGNAL_NS="10000000")
    await start_endless_allocation(container)

    result, waited_s = program("import time; now = time.monotonic(); error(allocate, 'plain', 1024), time.monotonic() - now")

    assert (result, round(waited_s)) == (OUT_OF_MEMORY, 5)


async def test_process_that_is_killed_in_the_driver_holds_nothing_back(container, native):
    survivor = container.start(LD_PRELOAD=f"{native}/libvirtual_time.so")
    victim = await start_endless_allocation(container)
    assert survivor("error(allocate, 'plain', 1024)") == OUT_OF_MEMORY

    victim.kill()

    assert survivor("error(allocate, 'plain', 1792)") == OK


def test_forked_child_keeps_only_what_the_driver_keeps_of_its_dead_parent(container):
    """The child has the driver's descriptors, so the parent's context and plain memory stay on the GPU."""
    survivor, parent = container.start(), container.start()
    parent("allocate('plain', 128); allocate('managed', 1400)")
    parent(FORK_A_SLEEPER)
    assert survivor("memory()") == [8, 2048]

    parent.kill()

    assert survivor("memory()") == [1408, 2048]


def test_process_with_two_rows_is_counted_once(container):
    """A forked child keeps the row of a process that has called exec. The new program has the same PID, and takes another row."""
    program = container.start()
    program("call('cuDevicePrimaryCtxRelease', 0)")
    program(FORK_A_SLEEPER)
    program("print('null', flush=True); os.execv(sys.executable, sys.orig_argv)")

    assert program("start(); allocate('plain', 1024); memory(), error(allocate, 'plain', 768)") == [[768, 2048], OK]


def test_forked_child_cannot_change_its_parents_count(container):
    program = container.start("start(); held = allocate('managed', 1024); import os")

    status = program("os.waitstatus_to_exitcode(os.waitpid(os.fork() or os._exit(error(free, held)), 0)[1])")

    assert (status, program("memory()")) == (NOT_INITIALIZED, [768, 2048])


def test_process_that_closes_its_descriptors_keeps_its_managed_memory_counted(container):
    other, program = container.start(), container.start("start(); allocate('managed', 1024); import os")

    assert program("[name for name in os.listdir('/proc/self/fd') if 'vgpu' in os.path.realpath(f'/proc/self/fd/{name}')]") == []
    assert other("memory()") == [512, 2048]


def test_nvml_is_initialized_again_after_the_program_has_shut_it_down(container):
    program = container.start()

    program("nvml = ctypes.CDLL('libnvidia-ml.so.1'); [nvml.nvmlShutdown() for _ in range(3)]")

    assert program("memory()") == [1792, 2048]
    assert program.finish() == ""


def test_programs_own_shutdown_leaves_nvml_initialized_for_the_library(container):
    """Another thread could be listing processes meanwhile."""
    program = container.start("nvml = ctypes.CDLL('libnvidia-ml.so.1'); nvml.nvmlInit_v2(); start()")

    assert program("nvml.nvmlShutdown(), nvml.nvmlDeviceGetCount_v2(byref(c_uint64()))") == [0, 0]


def test_limit_holds_without_nvml(container, driver):
    (driver.folder / "libnvidia-ml.so.1").write_bytes(b"")
    program = container.start()

    assert program("error(allocate, 'plain', 2048), error(allocate, 'plain', 2)") == [OK, OUT_OF_MEMORY]


def test_small_allocations_rarely_ask_nvml(container, native):
    """The clock stands almost still, so only the sum of the requests, 2,000 MiB, makes a reading necessary."""
    program = container.start(LD_PRELOAD=f"{native}/libvirtual_time.so", VGPU_MOCK_NVML_CALLS="/calls")
    container.path("/calls").write_text("")

    program("for _ in range(1000): free(allocate('plain', 1))")

    assert container.path("/calls").read_text().count(LIST) == 1


def test_memory_that_passed_no_hook_counts_once_the_reading_is_old(container, new_container, native):
    program = container.start(LD_PRELOAD=f"{native}/libvirtual_time.so")
    unhooked = new_container(library=None).start("start(); allocate('plain', 1536)")
    container.write(PIDS, f"{unhooked.pid}\n".encode())

    program("ctypes.CDLL(None).clock_nanosleep(1, 0, struct.pack('2q', 0, 101_000_000), None)")

    assert program("error(allocate, 'plain', 2)") == OUT_OF_MEMORY


def test_processes_share_the_ledger_if_a_signal_interrupts_its_allocation(container):
    """On older kernels, any signal ends fallocate on a tmpfs."""
    text = """
        #include <errno.h>
        #include <unistd.h>
        int posix_fallocate(int fd, off_t start, off_t bytes) { static int calls; return calls++ ? ftruncate(fd, bytes) : EINTR; }
    """
    interrupting = container.driver.folder / "interrupting.so"
    subprocess.run(["gcc", "-shared", "-fPIC", "-xc", "-", "-o", interrupting], input=text, text=True, check=True)

    container.start("start(); allocate('managed', 1024)", LD_PRELOAD=str(interrupting))

    assert container.start()("error(allocate, 'managed', 1024)") == OUT_OF_MEMORY
