"""Finds and calls the functions of libcuda, in each way that programs do. Every call can raise CudaFailed."""

import os
from collections.abc import Callable
from contextlib import suppress
from ctypes import CDLL, CFUNCTYPE, Array, byref, c_char, c_char_p, c_int, c_size_t, c_void_p, cast, create_string_buffer
from functools import cached_property
from typing import Any, ClassVar

from vgpu_selftest import abi
from vgpu_state import container_abi
from vgpu_state.files.selftest_trials import Lookup

# The first version with cuGetProcAddress_v2. At this version it returns the symbols of `abi.SIGNATURES`.
PROC_ADDRESS_VERSION = 12000
_DRIVER = "libcuda.so.1"
_REAL_DRIVER = os.path.basename(container_abi.REAL_DRIVER)


class CudaFailed(Exception):
    """Raised when libcuda cannot be loaded, or a call returns an error."""


class CudaOutOfMemory(CudaFailed):
    """Raised when a call returns CUDA_ERROR_OUT_OF_MEMORY."""


class Libcuda:
    """The functions of libcuda, resolved by one lookup method."""

    # An external library that this process has loaded itself. Unlike a preloaded one, it does not replace Python's dlsym.
    enforcement_library: ClassVar[CDLL | None] = None
    # The name of the function that was called last. A parent can read it after this process has hung or crashed.
    last_call: ClassVar[Array[c_char]] = create_string_buffer(64)

    def __init__(self, lookup: Lookup) -> None:
        try:
            self._library = CDLL(_DRIVER)
        except OSError as error:
            raise CudaFailed(f"cannot load libcuda: {error}") from error
        self._find = {Lookup.DLSYM: self._dlsym, Lookup.PROC_ADDRESS: self._proc_address, Lookup.BYPASS: self._bypass}[lookup]
        self._functions: dict[str, Callable[..., int]] = {}

    def call(self, symbol: str, *arguments: object) -> None:
        self.last_call.value = symbol.encode()
        if symbol not in self._functions:
            self._functions[symbol] = _function(symbol, self._find(symbol))
        self._check(symbol, self._functions[symbol](*arguments))

    def get(self, symbol: str, *arguments: object) -> Any:
        """Calls a function, and returns what it stores through its first parameter. `arguments` are the remaining ones."""
        result = abi.SIGNATURES[symbol][0]._type_()
        self.call(symbol, byref(result), *arguments)
        return getattr(result, "value", result)

    def free_and_total_bytes(self) -> tuple[int, int]:
        free, total = c_size_t(), c_size_t()
        self.call("cuMemGetInfo_v2", byref(free), byref(total))
        return free.value, total.value

    def _check(self, symbol: str, code: int) -> None:
        if code:
            name = c_char_p()
            self._library.cuGetErrorName(code, byref(name))
            failure = CudaOutOfMemory if code == abi.CUDA_ERROR_OUT_OF_MEMORY else CudaFailed
            raise failure(f"{symbol} returned {(name.value or b'an unknown error').decode()} ({code})")

    def _dlsym(self, symbol: str) -> int | None:
        if self.enforcement_library is not None:
            return _call_dlsym(self.enforcement_library, self._library._handle, symbol)
        try:
            return cast(self._library[symbol], c_void_p).value
        except AttributeError as error:
            raise CudaFailed(f"cannot load libcuda: {error}") from error

    def _bypass(self, symbol: str) -> int | None:
        # A search from this handle does not include the preloaded library, which replaces dlopen or dlsym.
        libdl = CDLL("libdl.so.2")
        dlopen = CFUNCTYPE(c_void_p, c_char_p, c_int)(("dlopen", libdl))
        # The first is loaded if the driver's usual name belongs to the mounted front.
        driver = dlopen(_REAL_DRIVER.encode(), os.RTLD_NOW | os.RTLD_NOLOAD) or dlopen(_DRIVER.encode(), os.RTLD_NOW)
        return _call_dlsym(libdl, driver, symbol)

    def _proc_address(self, symbol: str) -> int | None:
        return self._query(self._get_proc_address, symbol)

    @cached_property
    def _get_proc_address(self) -> Callable[..., int]:
        """Resolves cuGetProcAddress_v2 through itself, as the CUDA runtime does."""
        symbol = "cuGetProcAddress_v2"
        return _function(symbol, self._query(_function(symbol, self._dlsym(symbol)), symbol))

    def _query(self, get_proc_address: Callable[..., int], symbol: str) -> int | None:
        address, name = c_void_p(), symbol.partition("_")[0]
        code = get_proc_address(name.encode(), byref(address), PROC_ADDRESS_VERSION, 0, byref(c_int()))
        self._check(f"cuGetProcAddress_v2({name})", code)
        return address.value


class OpenDevice(Libcuda):
    """The primary context of the container's first GPU. It lasts as long as the process."""

    def __init__(self, lookup: Lookup) -> None:
        super().__init__(lookup)
        self.call("cuInit", 0)
        self.device: int = self.get("cuDeviceGet", 0)
        self.call("cuCtxSetCurrent", self.get("cuDevicePrimaryCtxRetain", self.device))

    @cached_property
    def stream(self) -> int:
        return int(self.get("cuStreamCreate", abi.CU_STREAM_NON_BLOCKING))

    def synchronize(self) -> None:
        self.call("cuStreamSynchronize", self.stream)

    def name(self) -> str:
        name = create_string_buffer(256)
        self.call("cuDeviceGetName", name, len(name), self.device)
        return name.value.decode(errors="replace")

    def attribute(self, number: int) -> int:
        return int(self.get("cuDeviceGetAttribute", number, self.device))

    def capture(self, work: Callable[[], object], *, mode: int = abi.CU_STREAM_CAPTURE_MODE_RELAXED) -> int:
        """Returns a new graph of the operations that `work` puts on the stream."""
        graph = c_void_p()
        self.call("cuStreamBeginCapture_v2", self.stream, mode)
        try:
            work()
        except CudaFailed:
            self._abandon_capture()
            raise
        self.call("cuStreamEndCapture", self.stream, byref(graph))
        return graph.value or 0

    def _abandon_capture(self) -> None:
        """Ends a capture after an error.

        That fails if the error has invalidated the capture, but still makes the stream usable.
        """
        graph = c_void_p()
        with suppress(CudaFailed):
            self.call("cuStreamEndCapture", self.stream, byref(graph))
            self.call("cuGraphDestroy", graph)


def _call_dlsym(provider: CDLL, handle: int, symbol: str) -> int | None:
    address: int | None = CFUNCTYPE(c_void_p, c_void_p, c_char_p)(("dlsym", provider))(handle, symbol.encode())
    return address


def _function(symbol: str, address: int | None) -> Callable[..., int]:
    if not address:
        raise CudaFailed(f"cannot load libcuda: it has no function {symbol}")
    return CFUNCTYPE(c_int, *abi.SIGNATURES[symbol])(address)
