"""A long-lived CUDA process in a Deployment of the used machine, whose GPU memory a test changes step by step."""

import base64
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from vgpu_simulator.polling import wait_until
from vgpu_state.files.vgpu_config import decode_limits
from vgpu_testkit.cluster.one_node.installed import apply
from vgpu_testkit.cluster.one_node.node import OneNode
from vgpu_testkit.cluster.shell import CommandFailed
from vgpu_testkit.used_machine.scene import IMAGE

CONTEXT_MIB = 300

# Each line of input is a number of MiB. The program grows to that size as far as it can, or frees all for 0. It then prints
# what it holds, including its context, and the total that CUDA reports. An argument counts as the first line.
PROGRAM = f"""
import ctypes, itertools, sys
cuda, handle, total, blocks = ctypes.CDLL("libcuda.so.1"), ctypes.c_void_p(), ctypes.c_size_t(), []
assert cuda.cuInit(0) == cuda.cuDevicePrimaryCtxRetain(ctypes.byref(handle), 0) == cuda.cuCtxSetCurrent(handle) == 0
held = {CONTEXT_MIB}
for wanted in map(int, itertools.chain(sys.argv[1:], sys.stdin)):
    while blocks and not wanted:
        assert cuda.cuMemFree_v2(blocks.pop()) == 0
        held = {CONTEXT_MIB}
    for step in (256, 4):
        while held + step <= wanted and cuda.cuMemAlloc_v2(ctypes.byref(handle), ctypes.c_size_t(step << 20)) == 0:
            blocks.append(ctypes.c_void_p(handle.value))
            held += step
    assert cuda.cuMemGetInfo_v2(ctypes.byref(ctypes.c_size_t()), ctypes.byref(total)) == 0
    print("holds", held, "of", total.value >> 20, flush=True)
"""


class CudaProcess:
    """Each method raises CommandFailed if the process has exited. Sizes include the CUDA context."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process

    def grow_to(self, mib: int) -> int:
        """Allocates in steps down to 4 MiB until the process has `mib` or is denied. Returns the MiB that it then holds."""
        return self._request(mib)[0]

    def free(self) -> None:
        self._request(0)

    def held_mib(self) -> int:
        return self._request(CONTEXT_MIB)[0]

    def total_mib(self) -> int:
        return self._request(CONTEXT_MIB)[1]

    def wait_for_exit(self) -> int:
        return self._process.wait()

    def _request(self, mib: int) -> tuple[int, int]:
        assert self._process.stdin
        assert self._process.stdout
        print(mib, file=self._process.stdin, flush=True)
        skipped = ""  # the enforcement library may log too
        for line in self._process.stdout:
            match line.split():
                case ["holds", held, "of", total]:
                    return int(held), int(total)
            skipped += line
        raise CommandFailed(f"the CUDA process has exited: {skipped}")


@contextmanager
def cuda_process(node: OneNode, deployment: str) -> Iterator[CudaProcess]:
    """Runs the process during the block. It has its context when the block starts, and has exited when the block ends."""
    with start_python(node, deployment, PROGRAM) as process:
        started = CudaProcess(process)
        started.free()
        yield started
        process.communicate()


def start_python(node: OneNode, name: str, code: str) -> subprocess.Popen[str]:
    """Starts the code in the pod or Deployment, with pipes."""
    cluster, pipe = node.cluster, subprocess.PIPE
    kubectl = [*cluster.command_prefix, str(cluster.kubectl), f"--kubeconfig={cluster.inner_kubeconfig}"]
    command = [*kubectl, "exec", "--stdin", node.pods()[name]["metadata"]["name"], "--", "python", "-c", code]
    return subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True)


def run_idle_pod(node: OneNode, name: str, memory: str) -> None:
    """Returns once a pod with this share, and without a CUDA process, is Ready."""
    resources = {"limits": {"manager.nvidia.com/memory": memory}}
    container = {"name": "main", "image": IMAGE, "command": ["sleep", "infinity"], "resources": resources}
    spec = {"containers": [container], "terminationGracePeriodSeconds": 1}
    apply(node, [{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}])
    node.wait_ready(name)


def wait_for_limit(node: OneNode, deployment: str, mib: int) -> None:
    """Reads the limit without a CUDA process, which would change the container's usage."""

    def limit_mib() -> int:
        encoded = node.shell(f"kubectl exec deployment/{deployment} -- base64 --wrap=0 /etc/vgpu-manager/config/vgpu.config")
        (slot,) = decode_limits(base64.b64decode(encoded)).slots.values()
        return slot.memory_bytes >> 20

    wait_until(lambda: limit_mib() == mib, f"{deployment} has a limit of {mib} MiB")
