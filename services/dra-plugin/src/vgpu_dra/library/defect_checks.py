"""Checks an enforcement library for known defects, over a stub driver. `defects` starts it as a program.

    python -m vgpu_dra.library.defect_checks TIMEOUT_S LIBRARY_FD LIMITS_FD OVERSUBSCRIBED_FD GPU_UUID LIMIT_BYTES THROTTLED_FD

The second limits file has twice the memory, of which LIMIT_BYTES are resident. The third has a compute limit. Each check loads
the library in a process of its own, so that a crash or a hang costs only that check. It prints a line for each: the defect's name
and a `Result`.
"""

from __future__ import annotations

import ctypes
import os
import resource
import signal
import struct
import sys
from collections.abc import Callable
from enum import IntEnum
from functools import partial

from vgpu_dra.library.stub_gpu import CONTEXT_BYTES
from vgpu_dra.library.stub_program import SESSION_DIR, Denied, StubProgram
from vgpu_state.units import MIB

_RTLD_NEXT = -1
_ATTACH_GLOBAL, _ATTACH_HOST = 1, 2
_MALLOC_HEAP_SIZE = 2
_IDLE_POLLS = 8  # upstream's library polls NVML ten times a second, and with its fix a launch waits for one or two polls
_IGNORED_SIGNALS = (signal.SIGHUP, signal.SIGINT)


class Result(IntEnum):
    """The exit status of a check. A library that exits by itself uses none of these."""

    ABSENT = 70
    FOUND = 71
    INCONCLUSIVE = 72


def main(timeout_s: str, *arguments: str) -> None:
    """Runs all checks."""
    # The deadlines are set here, because AppArmor may deny the parent's signals.
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, [])
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    sys.unraisablehook = lambda _: os._exit(Result.INCONCLUSIVE)  # an error in a callback of the stub
    program = StubProgram(*arguments)

    def run(name: str, check: Callable[[StubProgram], bool]) -> Result:
        status = _run_forked(partial(check, program), float(timeout_s))
        if check is _fatal_sighup and -status in _IGNORED_SIGNALS:
            status = Result.FOUND
        result = Result(status) if status in tuple(Result) else Result.INCONCLUSIVE
        os.write(1, f"{name} {result.name}\n".encode())
        return result

    # The allocation routes are checked only without a basic defect, which would make all of them fail.
    if not any(run(*item) is Result.FOUND for item in _BASIC_CHECKS.items()):
        for item in _ROUTE_CHECKS.items():
            run(*item)
    for item in _OTHER_CHECKS.items():
        run(*item)


def _run_forked(check: Callable[[], bool], timeout_s: float) -> int:
    """The exit status of a process that runs the check. It is negative for a signal."""
    if (pid := os.fork()) == 0:
        result = Result.INCONCLUSIVE
        try:
            os.dup2(2, 1)  # the library's output must not mix with the results
            signal.setitimer(signal.ITIMER_REAL, timeout_s)
            result = Result.FOUND if check() else Result.ABSENT
        finally:
            os._exit(result)
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def _is_granted(allocate: Callable[[], object], *, times: int = 1) -> bool:
    try:
        for _ in range(times):
            allocate()
    except Denied:
        return False
    return True


def _unlimited(name: str, arguments: Callable[[StubProgram], tuple[int | bytes, ...]]) -> Callable[[StubProgram], bool]:
    """A check that exceeds the limit in parts, because a library may check each request and still count none."""

    def check(program: StubProgram) -> bool:
        program.start()
        return _is_granted(lambda: program.create(name, *arguments(program)), times=4)

    return check


def _array(size: int, *, depth: int) -> bytes:
    """CUDA_ARRAY3D_DESCRIPTOR for one channel of bytes. With depth 0 it is a 2D array, as from cudaMallocArray."""
    return struct.pack("3Q4I", 1 << 15, (size >> 15) // max(depth, 1), depth, 1, 1, 0, 0)


_ON_DEVICE = struct.pack("i4xi76x", 1, 1)  # CUmemAllocationProp and CUmemPoolProps: pinned memory on device 0
_plain_unlimited = _unlimited("cuMemAlloc_v2", lambda program: (program.part_bytes,))
_vmm_unlimited = _unlimited("cuMemCreate", lambda program: (program.part_bytes, _ON_DEVICE, 0))


def _counts_nothing(program: StubProgram) -> bool:
    program.resolve = program.by_dlsym
    return _plain_unlimited(program)


def _denies_early(program: StubProgram) -> bool:
    program.start()
    return not _is_granted(lambda: program.create("cuMemAlloc_v2", program.limit_bytes - 64 * MIB))


def _free_not_counted(program: StubProgram) -> bool:
    program.start()
    return not _is_granted(lambda: program.call("cuMemFree_v2", program.create("cuMemAlloc_v2", program.part_bytes)), times=4)


def _array_overcounted(program: StubProgram) -> bool:
    program.start()
    return not _is_granted(lambda: program.create("cuArray3DCreate_v2", _array(program.part_bytes, depth=2)))


def _graph_unlimited(program: StubProgram) -> bool:
    """Captures all graphs first, while each still fits the limit, because a graph allocates only at its launch."""
    program.start()
    stream = program.create("cuStreamCreate", 0)

    def capture() -> int:
        graph = ctypes.c_size_t()
        program.call("cuStreamBeginCapture_v2", stream, 0)
        program.create("cuMemAllocAsync", program.part_bytes, stream)
        program.call("cuStreamEndCapture", stream, ctypes.addressof(graph))
        return program.create("cuGraphInstantiateWithFlags", graph.value, 0)

    def launch_all() -> None:
        for graph in [capture() for _ in range(4)]:
            program.call("cuGraphLaunch", graph, stream)

    return _is_granted(launch_all)


def _context_unlimited(program: StubProgram) -> bool:
    program.start()
    program.resolve = program.by_dlsym  # cuGetProcAddress would return a version with other parameters
    return _is_granted(lambda: program.create("cuCtxCreate_v2", 0, 0), times=program.limit_bytes // CONTEXT_BYTES + 2)


def _heap_unlimited(program: StubProgram) -> bool:
    program.start()
    return _is_granted(lambda: program.call("cuCtxSetLimit", _MALLOC_HEAP_SIZE, 4 * program.part_bytes))


def _pool_cache_counted(program: StubProgram) -> bool:
    program.start()
    pool, size = program.create("cuMemPoolCreate", _ON_DEVICE), 2 * program.part_bytes
    program.call("cuMemPoolSetAttribute", pool, 4, b"\xff" * 8)  # the release threshold
    if not _is_granted(lambda: program.call("cuMemFreeAsync", program.create("cuMemAllocFromPoolAsync", size, pool, 0), 0)):
        return False  # that is the defect `refuses-early`
    program.call("cuStreamSynchronize", 0)
    return not _is_granted(lambda: program.create("cuMemAllocFromPoolAsync", size, pool, 0))


def _async_synchronizes(program: StubProgram) -> bool:
    program.start()
    program.create("cuMemAllocAsync", program.part_bytes, 0)
    return "cuStreamSynchronize" in program.gpu.calls


def _oversubscription_skips_vmm(program: StubProgram) -> bool:
    program.limits = program.oversubscribed
    return _vmm_unlimited(program)


def _unlimited_without_process_list(program: StubProgram) -> bool:
    program.gpu.lists_processes = False
    return _plain_unlimited(program)


def _sigint_erases_count(program: StubProgram) -> bool:
    signal.signal(signal.SIGINT, lambda *_: None)
    program.start()
    if _is_granted(allocate := lambda: program.create("cuMemAllocManaged", program.part_bytes, _ATTACH_GLOBAL), times=4):
        return False  # that is the defect `managed-unlimited`
    signal.raise_signal(signal.SIGINT)
    return _is_granted(allocate)


def _proc_address_initializes(program: StubProgram) -> bool:
    program.load()
    program.by_proc_address("cuMemAlloc_v2")
    return "cuInit" in program.gpu.calls


def _proc_address_wrong_version(program: StubProgram) -> bool:
    program.start()
    program.call("cuCtxSynchronize_v2", 0)
    return "cuCtxSynchronize_v2" not in program.gpu.calls


def _rtld_next_self(program: StubProgram) -> bool:
    """Checks whether dlsym(RTLD_NEXT) returns the caller's own symbol.

    The caller must be a shared object, and there is no compiler. So libc is the caller: bsearch calls dlsym as its comparator,
    which makes dlsym(RTLD_NEXT, "bsearch"). No later object has the name, so only libc's own function compares as unequal.
    """
    program.load()
    bsearch = ctypes.CFUNCTYPE(*[ctypes.c_void_p] * 6)(("bsearch", ctypes.CDLL("libc.so.6")))
    return bsearch(_RTLD_NEXT, b"bsearch", 1, 1, program.dlsym) is None


def _rtld_next_bypass(program: StubProgram) -> bool:
    program.start()
    return bool(program.dlsym(_RTLD_NEXT, b"cuMemAlloc_v2") != program.by_dlsym("cuMemAlloc_v2"))


def _deepbind_bypass(program: StubProgram) -> bool:
    program.load()
    return program.binds_deeply()


def _fatal_sighup(program: StubProgram) -> bool:
    """Raises signals that the program ignores. With the defect, one terminates the process, which `main` detects."""
    for number in _IGNORED_SIGNALS:
        signal.signal(number, signal.SIG_IGN)
    program.start()
    for number in _IGNORED_SIGNALS:
        signal.raise_signal(number)
    return False


def _session_path_overrides(program: StubProgram) -> bool:
    os.environ["VGPU_CONFIG_SESSION_PATH"] = SESSION_DIR
    program.start()
    return program.create("cuDeviceTotalMem_v2", 0) == 2 * program.limit_bytes


def _capture_hangs(program: StubProgram) -> bool:
    """Captures two launches under a compute limit. No kernel runs, so an idle GPU would never have a utilization sample.

    The stub returns one after a few polls, as if a neighbor had started. With the defect, only that ends the wait. Counting polls
    instead of time keeps the result the same on a busy node.
    """
    program.limits = program.throttled
    program.start()
    stream = program.create("cuStreamCreate", 0)
    launch = partial(program.call, "cuLaunchKernel", 1, *[1] * 6, 0, stream)  # any function, with one thread
    program.call("cuStreamBeginCapture_v2", stream, 0)
    launch()
    program.gpu.idle_polls = _IDLE_POLLS
    launch()
    return program.gpu.has_sampled


_BASIC_CHECKS = {"counts-nothing": _counts_nothing, "proc-address-unhooked": _plain_unlimited}
_ROUTE_CHECKS = {
    "refuses-early": _denies_early,
    "free-not-counted": _free_not_counted,
    "pitch-unlimited": _unlimited("cuMemAllocPitch_v2", lambda program: (bytes(8), MIB, program.part_bytes // MIB, 4)),
    "managed-unlimited": _unlimited("cuMemAllocManaged", lambda program: (program.part_bytes, _ATTACH_GLOBAL)),
    "host-managed-unlimited": _unlimited("cuMemAllocManaged", lambda program: (program.part_bytes, _ATTACH_HOST)),
    "async-unlimited": _unlimited("cuMemAllocAsync", lambda program: (program.part_bytes, 0)),
    "pool-unlimited": _unlimited(
        "cuMemAllocFromPoolAsync", lambda program: (program.part_bytes, program.create("cuMemPoolCreate", _ON_DEVICE), 0)
    ),
    "vmm-unlimited": _vmm_unlimited,
    "array-unlimited": _unlimited("cuArray3DCreate_v2", lambda program: (_array(program.part_bytes, depth=2),)),
    "array-2d-unlimited": _unlimited("cuArray3DCreate_v2", lambda program: (_array(program.part_bytes, depth=0),)),
    "array-overcounted": _array_overcounted,
    "graph-unlimited": _graph_unlimited,
    "context-unlimited": _context_unlimited,
    "heap-unlimited": _heap_unlimited,
    "pool-cache-counted": _pool_cache_counted,
    "async-synchronizes": _async_synchronizes,
    "oversubscription-skips-vmm": _oversubscription_skips_vmm,
    "unlimited-without-process-list": _unlimited_without_process_list,
    "sigint-erases-count": _sigint_erases_count,
    "session-path-overrides": _session_path_overrides,
}
_OTHER_CHECKS = {
    "proc-address-initializes": _proc_address_initializes,
    "proc-address-wrong-version": _proc_address_wrong_version,
    "rtld-next-self": _rtld_next_self,
    "rtld-next-bypass": _rtld_next_bypass,
    "deepbind-bypass": _deepbind_bypass,
    "fatal-sighup": _fatal_sighup,
    "capture-hangs": _capture_hangs,
}

if __name__ == "__main__":
    main(*sys.argv[1:])
