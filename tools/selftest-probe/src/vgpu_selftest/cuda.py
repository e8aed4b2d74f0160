"""The CUDA calls of the self-test's basic steps, found by dlsym."""

from vgpu_selftest.libcuda import Libcuda, OpenDevice
from vgpu_state.files.selftest_trials import Lookup


class CudaContext:
    """The primary context of the container's first GPU. It lasts as long as the process. Every call can raise CudaFailed."""

    def __init__(self) -> None:
        self._gpu = OpenDevice(Lookup.DLSYM)

    def device_name(self) -> str:
        return self._gpu.name()

    def device_bytes(self) -> int:
        return int(self._gpu.get("cuDeviceTotalMem_v2", self._gpu.device))

    def free_and_total_bytes(self) -> tuple[int, int]:
        return self._gpu.free_and_total_bytes()

    def allocate(self, size_bytes: int) -> int:
        """Allocates memory, and returns its device address."""
        return int(self._gpu.get("cuMemAlloc_v2", size_bytes))

    def free(self, address: int) -> None:
        self._gpu.call("cuMemFree_v2", address)


def count_devices() -> int:
    """Returns how many GPUs CUDA lists. It creates no context, and can raise CudaFailed."""
    library = Libcuda(Lookup.DLSYM)
    library.call("cuInit", 0)
    return int(library.get("cuDeviceGetCount"))
