"""The question whether NVIDIA's CUDA runtime accepts the library's front in place of the driver.

The probe ships no libcudart, because NVIDIA's license binds the terms of whatever includes it.
"""

import glob
import os
import sys
from contextlib import closing, suppress
from ctypes import CDLL, byref, c_char_p, c_size_t, c_void_p
from dataclasses import replace
from functools import partial
from pathlib import Path

from vgpu_selftest.libcuda import CudaFailed
from vgpu_selftest.process import CudaProcess
from vgpu_selftest.questions.memory import Unanswerable
from vgpu_state import container_abi
from vgpu_state.files.selftest_trials import RUNTIME_DIR, QuestionResult

_SMALL_BYTES = 64 << 20
_OUT_OF_MEMORY = 2  # cudaErrorMemoryAllocation
_INSTALLED = ("/usr/local/cuda*/lib64", "/usr/lib/*-linux-gnu", "/usr/lib64")


def allocate_through_runtime(result: QuestionResult, *, limit_bytes: int, timeout_s: int) -> QuestionResult:
    """Calls cudaMalloc with the first runtime that works without the library, each time in a new process.

    `detail` is the file's name, and `is_allowed` is about an allocation beyond the limit.
    """
    obstacle = "no libcudart was found"
    for path in _find_runtimes():
        try:
            with closing(CudaProcess(_start_without_library)) as control:
                control.run(path, timeout_s)
        except CudaFailed as failure:
            obstacle = f"{path.name} also fails without the library: {failure}"
            continue
        with closing(CudaProcess(partial(_exceed, limit_bytes=limit_bytes))) as process:
            return replace(result, detail=path.name, size_bytes=_SMALL_BYTES, is_allowed=process.run(path, timeout_s))
    raise Unanswerable(obstacle)


def _find_runtimes() -> list[Path]:
    """Returns the runtimes of `--cuda-image`, LD_LIBRARY_PATH, NVIDIA's Python packages and the toolkit."""
    listed = map(glob.escape, filter(None, os.environ.get("LD_LIBRARY_PATH", "").split(":")))
    folders = [RUNTIME_DIR, *listed, *(f"{glob.escape(entry)}/nvidia/*/lib" for entry in sys.path), *_INSTALLED]
    files = (file for folder in folders for file in sorted(glob.glob(f"{folder}/libcudart.so.*")))
    return list(dict.fromkeys(Path(file).resolve() for file in files))


def _start_without_library(path: Path) -> None:
    """With RTLD_DEEPBIND, the runtime calls libc's own dlopen. That prefers a loaded driver to the front that has its name."""
    with suppress(OSError):  # there is no such front
        CDLL(container_abi.REAL_DRIVER)
    _load(path, os.RTLD_DEEPBIND)


def _exceed(path: Path, *, limit_bytes: int) -> bool:
    runtime = _load(path, os.RTLD_LOCAL)
    free, total = c_size_t(), c_size_t()
    _check(runtime, "cudaMemGetInfo", runtime.cudaMemGetInfo(byref(free), byref(total)))
    code = runtime.cudaMalloc(byref(c_void_p()), c_size_t(min(free.value, limit_bytes) + _SMALL_BYTES))
    if code != _OUT_OF_MEMORY:
        _check(runtime, "cudaMalloc", code)
    return bool(code != _OUT_OF_MEMORY or total.value > limit_bytes)  # a full GPU denies too


def _load(path: Path, flags: int) -> CDLL:
    """Returns the runtime after its first allocation."""
    try:
        runtime = CDLL(str(path), flags)
    except OSError as error:
        raise CudaFailed(str(error)) from error
    _check(runtime, "cudaMalloc", runtime.cudaMalloc(byref(c_void_p()), c_size_t(_SMALL_BYTES)))
    return runtime


def _check(runtime: CDLL, function: str, code: int) -> None:
    if code:
        runtime.cudaGetErrorName.restype = c_char_p
        raise CudaFailed(f"{function} returned {runtime.cudaGetErrorName(code).decode()} ({code})")
