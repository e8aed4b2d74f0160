"""Calls the functions of NVML."""

from ctypes import CDLL

from vgpu_selftest.libcuda import CudaFailed


class Nvml:
    """An initialized NVML. Every call can raise CudaFailed."""

    def __init__(self) -> None:
        try:
            self._library = CDLL("libnvidia-ml.so.1")
        except OSError as error:
            raise CudaFailed(str(error)) from error
        self.call("nvmlInit_v2")

    def call(self, function: str, *arguments: object) -> None:
        try:
            code = self._library[function](*arguments)
        except AttributeError as error:
            raise CudaFailed(str(error)) from error
        if code:
            raise CudaFailed(f"{function} returned error {code}")
