"""The simulated driver counts each process once, also while that process allocates."""

import subprocess
import sys
from contextlib import ExitStack

from vgpu_testkit.used_machine.driver import build_used_node
from vgpu_testkit.used_machine.scene import UsedMachine

# Holds 3000 MiB, and allocates and frees a little more many times. Prints how often that failed.
PROGRAM = """
import ctypes, sys
cuda, handle, failures = ctypes.CDLL(sys.argv[1]), ctypes.c_void_p(), 0
assert cuda.cuInit(0) == cuda.cuDevicePrimaryCtxRetain(ctypes.byref(handle), 0) == cuda.cuCtxSetCurrent(handle) == 0
assert cuda.cuMemAlloc_v2(ctypes.byref(handle), ctypes.c_size_t(3000 << 20)) == 0
for _ in range(30_000):
    failures += bool(cuda.cuMemAlloc_v2(ctypes.byref(handle), ctypes.c_size_t(4 << 20)) or cuda.cuMemFree_v2(handle))
print(failures)
"""


def test_two_processes_that_fit_are_never_out_of_memory(tmp_path, native):
    node = build_used_node(tmp_path / "n", UsedMachine(), native=native)
    command = [sys.executable, "-c", PROGRAM, node.nvml_library.with_name("libcuda.so.1")]

    with ExitStack() as stack:
        processes = [stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True)) for _ in range(2)]

        assert [process.communicate()[0] for process in processes] == ["0\n", "0\n"]
