"""What the mock NVML reports for a process that has exited before its forked worker, and for managed memory."""

import json
import subprocess
import sys

from vgpu_testkit.node.cuda_scenario import CLIENT, run_cuda

# Defines `usage`, which returns the GPU's used MiB and each process's.
NVML = """
import os, sys
nvml, gpu = ctypes.CDLL("libnvidia-ml.so.1"), ctypes.c_void_p()
assert nvml.nvmlInit_v2() == nvml.nvmlDeviceGetHandleByIndex_v2(0, byref(gpu)) == 0
def usage():
    memory, count, processes = (c_uint64 * 5)(0x2000028), ctypes.c_uint(8), (c_uint64 * 24)()
    assert nvml.nvmlDeviceGetMemoryInfo_v2(gpu, memory) == 0
    assert nvml.nvmlDeviceGetComputeRunningProcesses_v3(gpu, byref(count), processes) == 0
    return memory[4] >> 20, [(processes[3 * i] & 0xFFFFFFFF, processes[3 * i + 1] >> 20) for i in range(count.value)]
"""

# Each line of input continues the parent, and the end of the input ends the worker.
PARENT = """
import os, sys
start()
allocate("plain", 1000)
print(flush=True)
sys.stdin.readline()
os._exit(0 if os.fork() else len(sys.stdin.read()))
"""


def test_dead_pid_is_listed_until_its_worker_exits(t4):
    environment = {"LD_LIBRARY_PATH": str(t4.nvml_library.parent), "VGPU_MOCK_CONTEXT_MIB": "256"}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "env": environment}
    watcher = NVML + "[print(json.dumps(usage()), flush=True) for _ in sys.stdin]"
    with (
        subprocess.Popen([sys.executable, "-SP", CLIENT, watcher], **pipes) as reader,
        subprocess.Popen([sys.executable, "-SP", CLIENT, PARENT], **pipes) as parent,
    ):

        def usage():
            print(file=reader.stdin, flush=True)
            return json.loads(reader.stdout.readline())

        parent.stdout.readline()
        assert usage() == [1256, [[parent.pid, 1256]]]

        print(file=parent.stdin, flush=True)
        parent.wait()
        assert usage() == [1256, [[parent.pid, 1256]]]
        assert run_cuda(t4, "start()\nmemory()[0]") == 13488
        reader.communicate()


def test_resident_managed_memory_belongs_to_no_process_and_yields_to_an_allocation(t4):
    scenario = """
start()
address, steps = get("cuMemAllocManaged", 4096 << 20, 1), []
plain = "cuMemAlloc", byref(c_uint64()), 14000 << 20
for step in (("cuCtxSynchronize",), ("cuMemsetD8", address, 0, 1), plain, ("cuMemFree", address)):
    call(*step)
    used, ((_, of_process),) = usage()
    steps.append([used, of_process])
steps
"""

    assert run_cuda(t4, NVML + scenario) == [[256, 256], [4352, 256], [15000, 14256], [14256, 14256]]
