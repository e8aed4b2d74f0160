"""The probe under an enforcement library, without a container. `limit_checks` starts it as a module.

    limited_probe trials|resize|borrower LIMIT_BYTES [OTHER_PID...]

It runs in a directory from `container_root`. An external library is loaded, not preloaded, and its paths are redirected as in
dra-plugin's validation.
"""

import ctypes
import os
import re
import resource
import sys
from collections.abc import Collection
from dataclasses import replace
from functools import partial
from pathlib import Path

from vgpu_dra.library import probe_child
from vgpu_hardware_check.container_root import CGROUP_FILE, LIMITS_FILE
from vgpu_hardware_check.loan import borrower
from vgpu_selftest import container, probe
from vgpu_selftest.libcuda import Libcuda
from vgpu_selftest.worker import CudaWorker
from vgpu_state import container_abi, durable
from vgpu_state.files import vgpu_config
from vgpu_state.files.selftest_log import ProbeStep, StepResult, encode_result

_CLOCK_CALLS = ("clock_gettime", "clock_nanosleep")
_PROCESS_CGROUP = re.compile(rf"/proc/self/cgroup|(?:/proc|{container_abi.HOST_PROC_DIR})/(\d+)/cgroup")


def plan_sizes(limit_bytes: int) -> tuple[int, ...]:
    """Returns the limits of the resize, in order."""
    return limit_bytes // 2, limit_bytes, limit_bytes // 2


def set_limit(root: str, size_bytes: int) -> None:
    """Rewrites the memory limit of the container at `root` in place, as dra-plugin does for a resize or a loan."""
    limits = Path(root + LIMITS_FILE)
    content = limits.read_bytes()
    ((index, slot),) = vgpu_config.decode_limits(content).slots.items()
    resized = replace(slot, memory_bytes=size_bytes, real_memory_bytes=size_bytes)
    durable.write_in_place(limits, vgpu_config.plan_slot_writes(content, index, resized))


def main(mode: str, limit_bytes: str, *other_pids: str) -> None:
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    root = os.getcwd()
    if container.find_library(Path(root)) is container_abi.Library.EXTERNAL:
        _load_library(root, other_pids)
    if mode == "resize":
        _resize(root, int(limit_bytes))
    elif mode == "borrower":
        borrower.main()
    else:
        sys.argv[1:] = [limit_bytes, f"--root={root}", f"--cgroup={root}"]  # it has no dmem files
        probe.main()


def _load_library(root: str, other_pids: Collection[str]) -> None:
    path = os.fsencode(root + container_abi.LIBRARY)
    content = Path(root + container_abi.LIBRARY).read_bytes()
    view = probe_child.redirect_paths(partial(_translate, root=root, library=path, other_pids=other_pids))
    # The library must use the same clock as the driver, even if a preloaded library replaces it, as the simulator's does.
    clock = {name: ctypes.cast(ctypes.CDLL(None)[name], ctypes.c_void_p).value or 0 for name in _CLOCK_CALLS}
    Libcuda.enforcement_library = probe_child.load({**view, **clock}, head=content[:64], needed=path)


def _translate(raw: bytes, *, root: str, library: bytes, other_pids: Collection[str]) -> bytes:
    """Returns the path that the library opens instead. The empty path does not exist.

    A process counts as in the container unless it was on the GPU before. That works in any PID namespace.
    """
    path = os.fsdecode(raw)
    if path == container_abi.LIBRARY:
        return library
    if cgroup := _PROCESS_CGROUP.fullmatch(path):
        return b"" if cgroup[1] in other_pids else os.fsencode(root + CGROUP_FILE)
    if path.startswith("/proc/1/"):  # the library would read settings from the environment of init
        return b""
    return os.fsencode(root + path) if path.startswith((container_abi.MANAGER_DIR, "/tmp/.")) else raw


def _resize(root: str, limit_bytes: int) -> None:
    """Resizes a running process, which requests half of the full limit under each size.

    With its CUDA context, that request exceeds the smaller size.
    """
    worker = CudaWorker()
    for size_bytes in plan_sizes(limit_bytes):
        set_limit(root, size_bytes)
        os.write(1, encode_result(worker.run(ProbeStep.ABOVE, limit_bytes // 2 + (2 << 20))).encode())
    os.write(1, encode_result(StepResult(step=ProbeStep.END)).encode())
    worker.stop()


if __name__ == "__main__":
    main(*sys.argv[1:])
