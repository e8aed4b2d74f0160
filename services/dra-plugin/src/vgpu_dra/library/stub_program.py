"""A CUDA program that runs with an enforcement library over the stub driver. The checks are in `defect_checks`."""

from __future__ import annotations

import ctypes
import os
import platform
import struct

from vgpu_daemon.kernel import syscalls
from vgpu_dra.library import probe_child
from vgpu_dra.library.stub_gpu import CUDA_VERSION, MAX_ARGUMENTS, Call, StubGpu
from vgpu_state.units import MIB

SESSION_DIR = "/etc/vgpu-manager/session"  # has the oversubscribed limits

_OUT_OF_MEMORY = 2
_ABSOLUTE_64 = {"x86_64": 1, "aarch64": 257}  # the relocation types R_X86_64_64 and R_AARCH64_ABS64


class Denied(Exception):
    """A call returned CUDA_ERROR_OUT_OF_MEMORY."""


class StubProgram:
    """A CUDA program with the library. It is constructed once, and each check's process calls `load` on its copy."""

    def __init__(  # noqa: PLR0913 - they are the arguments of the command
        self, library_fd: str, limits_fd: str, oversubscribed_fd: str, uuid: str, limit_bytes: str, throttled_fd: str = ""
    ) -> None:
        self.limit_bytes = int(limit_bytes)
        self.part_bytes = self.limit_bytes * 3 // 10 // (2 * MIB) * (2 * MIB)  # three fit, and a fourth does not
        self.limits, self.oversubscribed = probe_child.path_of(int(limits_fd)), probe_child.path_of(int(oversubscribed_fd))
        self.throttled = probe_child.path_of(int(throttled_fd or limits_fd))
        self._path, self._head = probe_child.path_of(int(library_fd)), os.pread(int(library_fd), 64, 0)
        self.gpu = StubGpu(uuid)
        self.driver = self.gpu.load(self._head, int(library_fd))
        self.resolve = self.by_proc_address

    def load(self) -> None:
        cgroup = syscalls.memfd_create("cgroup")
        # The library recognizes its container's processes by their cgroup, which it compares with "/" or with its own.
        os.write(cgroup, b"0::/\n")
        folders = ("/proc/self", f"/proc/{os.getpid()}", f"/etc/vgpu-manager/.host_proc/{os.getpid()}")
        own = [(f"{folder}/cgroup".encode(), probe_child.path_of(cgroup)) for folder in folders]
        session = (f"{SESSION_DIR}/config/vgpu.config".encode(), self.oversubscribed)
        view = probe_child.container_view(self._path, self.limits, self.driver._handle, *own, session)
        library = probe_child.load(view, head=self._head, needed=self._path)
        self.dlsym = ctypes.CFUNCTYPE(ctypes.c_void_p, ctypes.c_void_p, ctypes.c_char_p)(("dlsym", library))

    def start(self) -> None:
        self.load()
        self.call("cuInit", 0)

    def binds_deeply(self) -> bool:
        """Whether a plugin that the program loads with RTLD_DEEPBIND prefers its own symbols to the preloaded ones."""
        own_address, offset = 0x1000, 8  # the loader stores the address of getpid in the padding of the ELF header
        relocation = struct.pack("<Q2Iq", offset, _ABSOLUTE_64[platform.machine()], 1, 0)
        plugin = syscalls.memfd_create("plugin")
        symbols = {"getpid": own_address}
        os.write(plugin, probe_child.encode_shared_object(symbols, head=self._head, needed=b"libc.so.6", relocations=relocation))
        library = ctypes.CDLL(self._path.decode(), os.RTLD_NOLOAD)  # its dlopen is libc's unless it has its own
        dlopen = ctypes.CFUNCTYPE(ctypes.POINTER(ctypes.c_size_t), ctypes.c_char_p, ctypes.c_int)(("dlopen", library))
        base = dlopen(probe_child.path_of(plugin), os.RTLD_NOW | os.RTLD_DEEPBIND)[0]  # link_map.l_addr
        return ctypes.c_size_t.from_address(base + offset).value == own_address

    def by_dlsym(self, name: str) -> int:
        return int(self.dlsym(self.driver._handle, name.encode()))

    def by_proc_address(self, name: str) -> int:
        """Finds a function as the CUDA runtime does, which requests even cuGetProcAddress from cuGetProcAddress_v2."""
        function = self.by_dlsym("cuGetProcAddress_v2")
        for wanted in ("cuGetProcAddress", name.removesuffix("_v2")):
            out = ctypes.c_size_t()
            _invoke(function, wanted.encode(), ctypes.addressof(out), CUDA_VERSION, 0, 0)
            function = out.value
        return function

    def call(self, name: str, *arguments: int | bytes) -> None:
        _invoke(self.resolve(name), *arguments)

    def create(self, name: str, *arguments: int | bytes) -> int:
        """Calls a function whose first parameter is its output, and returns the output."""
        out = ctypes.c_size_t()
        self.call(name, ctypes.addressof(out), *arguments)
        return out.value


def _invoke(function: int, *arguments: int | bytes) -> None:
    """Calls a CUDA function. Bytes are passed by reference."""
    buffers = [ctypes.create_string_buffer(argument) if isinstance(argument, bytes) else argument for argument in arguments]
    values = [buffer if isinstance(buffer, int) else ctypes.addressof(buffer) for buffer in buffers]
    if error := ctypes.c_int(Call(function)(*values, *[0] * (MAX_ARGUMENTS - len(values)))).value:
        raise Denied if error == _OUT_OF_MEMORY else OSError(f"CUDA error {error}")
