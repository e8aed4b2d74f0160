"""The CUDA driver API calls of the self-test, through ctypes.

Source: cuda.h. Its macros map the memory functions to their `_v2` symbols; the plain symbols take 32-bit sizes.
"""

from __future__ import annotations

from ctypes import CDLL, byref, c_char_p, c_int, c_size_t, c_uint, c_ulonglong, c_void_p, create_string_buffer


class CudaFailed(Exception):
    """Raised when libcuda cannot be loaded, or a call returns an error."""


class CudaContext:
    """The primary context of the container's first GPU. It lasts as long as the process. Every call can raise CudaFailed."""

    def __init__(self) -> None:
        self._library = _initialize()
        self._device, context = c_int(), c_void_p()
        self._call("cuDeviceGet", byref(self._device), c_int(0))
        self._call("cuDevicePrimaryCtxRetain", byref(context), self._device)
        self._call("cuCtxSetCurrent", context)

    def device_name(self) -> str:
        name = create_string_buffer(256)
        self._call("cuDeviceGetName", name, c_int(len(name)), self._device)
        return name.value.decode(errors="replace")

    def device_bytes(self) -> int:
        total = c_size_t()
        self._call("cuDeviceTotalMem_v2", byref(total), self._device)
        return total.value

    def free_and_total_bytes(self) -> tuple[int, int]:
        free, total = c_size_t(), c_size_t()
        self._call("cuMemGetInfo_v2", byref(free), byref(total))
        return free.value, total.value

    def allocate(self, size_bytes: int) -> int:
        """The device address of a new allocation."""
        address = c_ulonglong()
        self._call("cuMemAlloc_v2", byref(address), c_size_t(size_bytes))
        return address.value

    def free(self, address: int) -> None:
        self._call("cuMemFree_v2", c_ulonglong(address))

    def _call(self, function: str, *arguments: object) -> None:
        _call(self._library, function, *arguments)


def count_devices() -> int:
    """How many GPUs CUDA lists. It creates no context, and can raise CudaFailed."""
    count = c_int()
    _call(_initialize(), "cuDeviceGetCount", byref(count))
    return count.value


def _initialize() -> CDLL:
    try:
        library = CDLL("libcuda.so.1")
    except OSError as error:
        raise CudaFailed(f"cannot load libcuda: {error}") from error
    _call(library, "cuInit", c_uint(0))
    return library


def _call(library: CDLL, function: str, *arguments: object) -> None:
    try:
        code = library[function](*arguments)
    except AttributeError as error:
        raise CudaFailed(f"cannot load libcuda: {error}") from error
    if code:
        name = c_char_p()
        library.cuGetErrorName(code, byref(name))
        raise CudaFailed(f"{function} returned {(name.value or b'an unknown error').decode()} ({code})")
