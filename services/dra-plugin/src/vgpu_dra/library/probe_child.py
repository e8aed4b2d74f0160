"""Runs the external library over a stub driver, and prints what a CUDA program would see. `probe` starts it as a script.

    probe_child.py TIMEOUT_S LIBRARY_FD LIMITS_FD GPU_UUID BYTES...

It prints the GPU's total memory, then the result of allocating each BYTES. The pod has no compiler, no privileges and no writable
/tmp. So the stubs are Python callbacks, and all files are in memory. It imports little, because dra-plugin's start waits for it.

Source of the calls and paths: vgpu-manager, library/src/loader.c and cuda_hook.c.
"""

import ctypes
import os
import re
import resource
import signal
import struct
import sys
from collections.abc import Callable, Mapping
from functools import partial

from vgpu_daemon.kernel import syscalls
from vgpu_dra.library import elf

Functions = dict[str, Callable[..., int]]

_GPU_BYTES = 80 << 30
_CUDA_NOT_SUPPORTED, _NVML_NOT_SUPPORTED = 801, 3
_ERROR_TEXT = ctypes.create_string_buffer(b"an error of the stub driver")
_DRIVER_FILES = (b"libcuda.so", b"libnvidia-ml.so")
_PATH_CALLS = ("open", "open64", "__open_2", "__open64_2", "fopen", "fopen64", "access", "mkdir", "stat", "stat64")
# One signature serves all calls: on Linux, amd64 and arm64 pass the first integers and pointers in registers, variadic or not.
_Call = ctypes.CFUNCTYPE(ctypes.c_size_t, ctypes.c_size_t, ctypes.c_size_t, ctypes.c_size_t, use_errno=True)
_callbacks: list[object] = []  # ctypes frees a callback that nothing refers to


def main(timeout_s: str, library_fd: str, limits_fd: str, uuid: str, *sizes: str) -> None:
    """Prints one line of numbers, unless the library exits, crashes or hangs."""
    # The deadline is set here, because AppArmor may deny the parent's signals.
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGALRM])
    signal.setitimer(signal.ITIMER_REAL, float(timeout_s))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    head = os.pread(int(library_fd), 64, 0)
    path = path_of(int(library_fd))
    functions = stub_driver(uuid)
    driver = load(missing_functions(functions, int(library_fd)) | functions, head=head, needed=b"libc.so.6")
    library = load(container_view(path, path_of(int(limits_fd)), driver._handle), head=head, needed=path)
    lookup = ctypes.CFUNCTYPE(ctypes.c_void_p, ctypes.c_void_p, ctypes.c_char_p)(("dlsym", library))

    def call(name: bytes, first: int, second: int) -> int:
        """Finds the function as the CUDA runtime does: by dlsym, which the library must intercept."""
        return ctypes.c_int(_Call(lookup(driver._handle, name))(first, second, 0)).value

    unused, total = ctypes.c_size_t(), ctypes.c_size_t()
    if error := call(b"cuInit", 0, 0) or call(b"cuMemGetInfo_v2", ctypes.addressof(unused), ctypes.addressof(total)):
        sys.exit(f"CUDA error {error}")
    results = [call(b"cuMemAlloc_v2", ctypes.addressof(unused), int(size)) for size in sizes]
    os.write(1, f"\n{total.value} {' '.join(map(str, results))}\n".encode())
    os._exit(0)  # the library's threads must not call into an interpreter that is shutting down


def stub_driver(uuid: str) -> Functions:
    """CUDA and NVML for one idle GPU. Each function also has the versioned names that a library may prefer."""
    zero, int_one, handle, memory = struct.pack("i", 0), struct.pack("i", 1), struct.pack("P", 1), struct.pack("Q", _GPU_BYTES)
    model, error_text = b"Stub GPU\0", ctypes.addressof(_ERROR_TEXT)
    functions: Functions = {
        "cuInit": returning(),
        "cuDriverGetVersion": returning(struct.pack("i", 12040)),
        "cuDeviceGetCount": returning(int_one),
        "cuDeviceGet": returning(zero),
        "cuDeviceGetAttribute": returning(int_one),
        "cuDeviceGetUuid": returning(bytes.fromhex(uuid.removeprefix("GPU").replace("-", ""))),
        "cuDeviceGetName": returning(model),
        "cuDeviceGetPCIBusId": returning(b"0000:01:00.0\0"),
        "cuDeviceTotalMem": returning(memory),
        "cuCtxGetDevice": returning(zero),
        "cuCtxGetCurrent": returning(handle),
        "cuCtxSetCurrent": returning(),
        "cuGetErrorName": returning(b"", struct.pack("P", error_text)),
        "cuGetErrorString": returning(b"", struct.pack("P", error_text)),
        "cuMemGetInfo": returning(memory, memory),
        "cuMemAlloc": returning(handle),
        "nvmlInit": returning(),
        "nvmlInitWithFlags": returning(),
        "nvmlShutdown": returning(),
        "nvmlErrorString": lambda *_: error_text,
        "nvmlDeviceGetCount": returning(int_one),
        "nvmlDeviceGetHandleByIndex": returning(b"", handle),
        "nvmlDeviceGetHandleByUUID": returning(b"", handle),
        "nvmlDeviceGetIndex": returning(b"", zero),
        "nvmlDeviceGetMinorNumber": returning(b"", zero),
        "nvmlDeviceGetName": returning(b"", model),
        "nvmlDeviceGetUUID": returning(b"", uuid.encode() + b"\0"),
        "nvmlDeviceGetComputeRunningProcesses": returning(b"", zero),
        "nvmlDeviceGetGraphicsRunningProcesses": returning(b"", zero),
    }
    return {name + version: function for name, function in functions.items() for version in ("", "_v2", "_v3")}


def missing_functions(known: Functions, library_fd: int) -> Functions:
    """Returns stubs for the other driver functions that the library's file names, because it calls them without a check for null.

    A variant of a known function behaves like it. Any other prints its name, and fails as not supported.
    """
    content = os.pread(library_fd, os.fstat(library_fd).st_size, 0)
    names = {name.decode() for name in re.findall(rb"((?:cu|nvml)[A-Z]\w+)\0", content)} - known.keys()
    return {name: known.get(name.partition("_")[0]) or partial(_unsupported, name) for name in sorted(names)}


def _unsupported(name: str, *_: int) -> int:
    os.write(1, f"\nunsupported {name}\n".encode())
    return _NVML_NOT_SUPPORTED if name.startswith("nvml") else _CUDA_NOT_SUPPORTED


def returning(*outputs: bytes) -> Callable[..., int]:
    """Returns a stub of a driver function that succeeds. It copies each output to the pointer at its position, except b""."""

    def call(*pointers: int) -> int:
        for pointer, output in zip(pointers, outputs, strict=False):
            if output and pointer:
                ctypes.memmove(pointer, output, len(output))
        return 0

    return call


def container_view(library: bytes, limits: bytes, driver: int) -> Functions:
    """Replacements for libc's calls, which show the library a container's files and the stub driver instead of the node's."""
    files = {b"/etc/vgpu-manager/driver/libvgpu-control.so": library, b"/etc/vgpu-manager/config/vgpu.config": limits}

    def translate(path: bytes) -> bytes:
        if path.startswith(b"/tmp/") and path not in files:  # locks and ledgers
            files[path] = path_of(syscalls.memfd_create("scratch"))
        # The empty path does not exist. With hostPID, the library would read settings from the environment of the node's init.
        return files.get(path, b"" if path.startswith((b"/etc/vgpu-manager", b"/proc/1/")) else path)

    return redirect_paths(translate, stub=driver)


def redirect_paths(translate: Callable[[bytes], bytes], *, stub: int | None = None) -> Functions:
    """Replacements for libc's calls that translate each path. With `stub`, dlopen returns that handle for CUDA and NVML."""
    libc = ctypes.CDLL(None)

    def redirected(name: str) -> Callable[..., int]:
        real = _Call((name, libc))

        def call(pointer: int, *others: int) -> int:
            path = ctypes.create_string_buffer(translate(ctypes.string_at(pointer)) if pointer else b"")
            if stub and name == "dlopen" and os.path.basename(path.value).startswith(_DRIVER_FILES):
                return stub
            return int(real(ctypes.addressof(path), *others))

        return call

    return {name: redirected(name) for name in (*_PATH_CALLS, "dlopen") if hasattr(libc, name)}


def load(functions: Mapping[str, Callable[..., int] | int], *, head: bytes, needed: bytes) -> ctypes.CDLL:
    """Loads a shared object that exports `functions`, which may be addresses. With RTLD_DEEPBIND, `needed` binds to them."""
    callbacks = {name: _Call(function) for name, function in functions.items()}
    _callbacks.append(callbacks)
    addresses = {name: ctypes.cast(callback, ctypes.c_void_p).value or 0 for name, callback in callbacks.items()}
    fd = syscalls.memfd_create("stub")
    os.write(fd, elf.encode_library(head, needed=[needed.decode()], tags={}, exported=addresses, listed=()))
    try:
        return ctypes.CDLL(path_of(fd).decode(), os.RTLD_DEEPBIND | os.RTLD_NODELETE)
    except OSError as exc:
        sys.exit(str(exc).replace(needed.decode(), "the library"))


def path_of(fd: int) -> bytes:
    return b"/proc/self/fd/%d" % fd


if __name__ == "__main__":
    main(*sys.argv[1:])
