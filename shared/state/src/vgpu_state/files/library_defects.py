"""The known defects of enforcement libraries: what each one is, and which programs it affects. No I/O.

dra-plugin's validation and the self-test find defects, and name them by these keys. The names are also metric label values.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True, kw_only=True)
class Defect:
    """A known defect. `description` is a clause without a final period. `affects` names programs, after the word "affects"."""

    description: str
    affects: str


DEFECTS: Final[Mapping[str, Defect]] = {
    name: Defect(description=description, affects=affects)
    for name, description, affects in (
        ("counts-nothing", "allocations are not counted against the memory limit", "all CUDA programs"),
        ("free-not-counted", "freed memory still counts against the limit", "all programs that free and allocate GPU memory"),
        ("refuses-early", "allocations are denied well below the memory limit", "all programs that use most of their share"),
        ("pitch-unlimited", "pitched allocations are not limited", "image and video programs that call cudaMallocPitch"),
        ("managed-unlimited", "managed memory is not limited", "cudaMallocManaged, as in RAPIDS and paged optimizers"),
        ("host-managed-unlimited", "host-attached managed memory is not limited", "cudaMallocManaged with cudaMemAttachHost"),
        ("async-unlimited", "stream-ordered allocations are not limited", "cudaMallocAsync, an option of PyTorch and TensorFlow"),
        (
            "pool-unlimited",
            "allocations from memory pools are not limited",
            "cudaMallocFromPoolAsync, as in RAPIDS and cuda.core",
        ),
        ("vmm-unlimited", "cuMemCreate is not limited", "PyTorch's expandable segments, vLLM's sleep mode, NCCL and llama.cpp"),
        ("array-unlimited", "CUDA arrays are not limited", "renderers and video programs that use textures"),
        ("array-2d-unlimited", "a 2D array can exceed the limit", "renderers and video programs that use 2D textures"),
        ("array-overcounted", "a CUDA array needs several times its size to be free", "programs that use large textures"),
        ("context-unlimited", "additional contexts are not limited", "programs that call cuCtxCreate, such as video decoders"),
        ("heap-unlimited", "the device heap is not limited", "programs that raise cudaLimitMallocHeapSize"),
        ("graph-unlimited", "allocations in CUDA graphs are not limited", "programs that capture cudaMallocAsync in a graph"),
        (
            "pool-cache-counted",
            "a pool's cached memory cannot be reused near the limit",
            "cudaMallocAsync with a release threshold, as in PyTorch, TensorFlow and RAPIDS",
        ),
        ("async-synchronizes", "each stream-ordered allocation waits for its stream", "the throughput of cudaMallocAsync"),
        (
            "oversubscription-skips-vmm",
            "cuMemCreate can exceed the resident part of an oversubscribed share",
            "PyTorch's expandable segments, NCCL and llama.cpp at a memory ratio above 100 %",
        ),
        (
            "unlimited-without-process-list",
            "memory is not limited while NVML cannot list the GPU's processes",
            "all CUDA programs during NVML errors",
        ),
        (
            "proc-address-unhooked",
            "functions from cuGetProcAddress bypass the limits",
            "all programs that use the CUDA runtime or cuda-bindings",
        ),
        (
            "proc-address-initializes",
            "cuGetProcAddress initializes CUDA",
            "programs that fork workers after loading CUDA, such as Python's multiprocessing",
        ),
        (
            "proc-address-wrong-version",
            "cuGetProcAddress returns the wrong version of some functions",
            "programs built with CUDA 13",
        ),
        (
            "rtld-next-self",
            "dlsym(RTLD_NEXT) returns the caller's own function",
            "programs that wrap functions, such as profilers, and LLVM OpenMP unless OMP_TOOL=disabled",
        ),
        ("rtld-next-bypass", "functions from dlsym(RTLD_NEXT) bypass the limits", "profilers and other wrappers of CUDA calls"),
        ("deepbind-bypass", "code loaded with RTLD_DEEPBIND bypasses the limits", "programs that load plugins with that flag"),
        (
            "fatal-sighup",
            "an ignored SIGHUP or SIGINT terminates the process",
            "jobs under nohup, and workers that ignore these signals",
        ),
        (
            "sigint-erases-count",
            "managed memory is no longer counted after a caught SIGINT",
            "interrupted notebooks and shells that use cudaMallocManaged",
        ),
        (
            "session-path-overrides",
            "VGPU_CONFIG_SESSION_PATH replaces the limits file",
            "programs that set this variable for their children",
        ),
        (
            "capture-hangs",
            "a program hangs on an idle GPU if it captures a CUDA graph before it has run a kernel",
            "such programs in shares with cores; omit cores, or run one kernel first",
        ),
        ("compute-loose", "kernels get much more compute than the limit", "all programs, most of all those with small kernels"),
        ("compute-ex-unlimited", "cuLaunchKernelEx is not throttled", "kernels with launch attributes, as in Triton and CUTLASS"),
        (
            "compute-graphs-after-256",
            "only the first 256 CUDA graphs are throttled",
            "programs with many CUDA graphs, such as vLLM and SGLang",
        ),
    )
}


def describe(name: str) -> str:
    """The defect and the programs that it affects, without its name. A newer dra-plugin can report a name that is not listed."""
    if (defect := DEFECTS.get(name)) is None:
        return "see docs/operate/enforcement-library.md"
    return f"{defect.description} (affects {defect.affects})"
