"""Reads each GPU that NVML counts, except those that a poll skips."""

from collections.abc import Callable, Collection
from typing import Any

import pynvml

from vgpu_gpus.nvml.library import NvmlLibrary, text
from vgpu_state.errors import VgpuError


class GpuScan[T]:
    """Keeps each GPU's last result, to return it while the GPU is skipped. For use by one thread."""

    def __init__(self, library: NvmlLibrary) -> None:
        self._library = library
        self._last: list[tuple[str, T]] = []  # with the UUID, by NVML's index
        self._session: int | None = None  # of `_last`; None if that is incomplete

    def run(self, read: Callable[[Any, int, str], T], skipped: Collection[str]) -> tuple[list[T], list[str]]:
        """Returns the results in NVML's order, and a message for each GPU that fails. `read` takes a handle, index and UUID.

        No GPU is skipped in a new session, or after one has failed, because the cause may affect all.

        Raises:
            NVMLError: the GPUs cannot be counted.
        """
        last = self._last if self._session == self._library.session else []
        reused = {index: (uuid, result) for index, (uuid, result) in enumerate(last) if uuid in skipped}
        self._last, self._session = [], None
        failures = []
        for index in range(len(last) if reused else pynvml.nvmlDeviceGetCount()):
            try:
                self._last.append(reused.get(index) or _read_gpu(index, read))
            except (pynvml.NVMLError, VgpuError) as exc:
                failures.append(f"GPU at NVML index {index}: {exc}")
        self._session = None if failures else self._library.session
        return [result for _, result in self._last], failures


def _read_gpu[T](index: int, read: Callable[[Any, int, str], T]) -> tuple[str, T]:
    handle = pynvml.nvmlDeviceGetHandleByIndex(index)
    uuid = text(pynvml.nvmlDeviceGetUUID(handle))
    return uuid, read(handle, index, uuid)
