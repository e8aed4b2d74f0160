"""Copies of the stand-in for the enforcement library that have defects. Without any, the stand-in is a correct library."""

from __future__ import annotations

from pathlib import Path

# The defects of vgpu-manager's library at commit 3d7f66d. Source: its library/src/cuda_hook.c and loader.c.
UPSTREAM_3D7F66D = (
    "array-2d-unlimited",  # cuArray3DCreate with a depth of 0 is never rejected
    "array-overcounted",  # an array is checked as 8 times its size
    "async-synchronizes",  # each async allocation waits for its stream
    "capture-hangs",  # with a compute limit, each launch after the first waits until NVML has had a utilization sample
    "compute-graphs-after-256",  # launches are unlimited for a graph that is instantiated while 256 others exist
    "compute-loose",  # a limit of 30 % allows 72 %
    "context-unlimited",  # cuCtxCreate is never rejected
    "deepbind-bypass",  # code that is loaded with RTLD_DEEPBIND reaches the driver directly
    "fatal-sighup",  # after the first CUDA call, an ignored SIGHUP or SIGINT terminates the process
    "graph-unlimited",  # a graph's allocations are checked one by one during capture, but not at its launch
    "heap-unlimited",  # the heap of malloc() in kernels is never rejected
    "host-managed-unlimited",  # managed memory with CU_MEM_ATTACH_HOST is checked, but not counted
    "oversubscription-skips-vmm",  # VMM, explicit pools and arrays exceed the resident part of a share
    "pool-cache-counted",  # a pool's cached memory counts against its reuse
    "proc-address-initializes",  # cuGetProcAddress calls cuInit
    "proc-address-wrong-version",  # cuGetProcAddress returns cuCtxSynchronize where cuCtxSynchronize_v2 is due
    "rtld-next-self",  # dlsym(RTLD_NEXT) searches after the library instead of after the caller
    "sigint-erases-count",  # a SIGINT that the program catches erases the count of managed memory
    "unlimited-without-process-list",  # video memory counts as 0 while NVML's process list fails
)
ALL = (
    *UPSTREAM_3D7F66D,
    *(f"{route}-unlimited" for route in ("array", "async", "pitch", "pool", "vmm")),  # counted, but never rejected
    "compute-ex-unlimited",  # cuLaunchKernelEx is not throttled
    "counts-nothing",  # shows the driver's free memory up to the limit; denies only a single allocation above the limit
    "free-not-counted",  # freed memory stays counted
    "managed-unlimited",  # managed memory is neither checked nor counted
    "proc-address-unhooked",  # cuGetProcAddress returns the driver's functions
    "refuses-early",  # only half of the share is usable
    "rtld-next-bypass",  # dlsym(RTLD_NEXT) returns the driver's functions
    "session-path-overrides",  # $VGPU_CONFIG_SESSION_PATH/config/vgpu.config replaces the limits file
)

_MARKER = b"vgpu-simulator defects:"


def write_library(native: Path, target: Path, *defects: str) -> None:
    """Writes to `target` a copy of libvgpu-control.so in the directory `native`, with these defects in any environment."""
    if unknown := sorted(set(defects) - set(ALL)):
        raise ValueError(f"the stand-in has no defect {unknown[0]!r}; choose from {', '.join(sorted(ALL))}")
    library = (native / "libvgpu-control.so").read_bytes()
    names = f" {' '.join(sorted(set(defects)))} ".encode()
    empty = _MARKER + bytes(len(names) + 1)
    assert library.count(empty) == 1, f"{native} has no stand-in without defects; run `make native`"
    target.unlink(missing_ok=True)  # a process may have the old file mapped
    target.write_bytes(library.replace(empty, _MARKER + names + b"\0"))
    target.chmod(0o755)
