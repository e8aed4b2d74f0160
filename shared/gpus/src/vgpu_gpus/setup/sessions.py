"""gpu-setup's NVML session, and the handles of the GPUs in it. It stays open, because events arrive only in an open session."""

import threading
from collections import defaultdict
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pynvml

from vgpu_gpus.nvml import health, pci
from vgpu_gpus.nvml.library import NvmlLibrary, query_optional
from vgpu_gpus.nvml.scan import GpuScan
from vgpu_gpus.nvml.search import GpuSearch
from vgpu_gpus.setup.gpu import GpuGone, ManagedGpu, translated
from vgpu_gpus.setup.layout import LayoutReader
from vgpu_state import ids
from vgpu_state.errors import NotReady
from vgpu_state.ids import GpuUuid

_POLLS_PER_SEARCH = 6  # while a GPU is missing


class Sessions:
    """Owns gpu-setup's NVML session, which is closed only while no block of `opened` runs.

    Thread-safe, but only the poll calls `gpus` and `tidy`.
    """

    def __init__(self, library: NvmlLibrary, *, proc_root: Path, sys_root: Path) -> None:
        self._library = library
        self._proc_root = proc_root
        self._sys_root = sys_root
        self._lock = threading.Lock()
        self._users = 0
        self._session = 0
        self._gpus: dict[GpuUuid, ManagedGpu] = {}
        self._layouts: defaultdict[GpuUuid, LayoutReader] = defaultdict(LayoutReader)
        self._scan = GpuScan[tuple[GpuUuid, ManagedGpu]](library)
        self._search = GpuSearch()
        self._most_gpus = 0
        self._incomplete_polls = 0
        self._is_useless = False

    @contextmanager
    def opened(self) -> Iterator[None]:
        """NVML is open within the block. Blocks may nest, and overlap between threads.

        Raises:
            NotReady: NVML cannot be initialized.
        """
        with self._lock:
            if not self._users and self._open():  # the driver may be another one
                self._layouts.clear()
            self._users += 1
        try:
            yield
        finally:
            with self._lock:
                self._users -= 1

    def gpus(self, skipped: Collection[str] = ()) -> tuple[list[GpuUuid], list[str]]:
        """The GPUs, and a message for each that does not respond. Those in `skipped` are not queried. NVML must be open."""
        self._is_useless = True
        uuids, failures = self._enumerate(skipped)
        self._is_useless = not uuids
        if self._incomplete_polls or not skipped:  # the check queries NVML, which may wake an idle GPU
            self._search_if_missing(len(uuids), has_failures=bool(failures))
        return uuids, failures

    def gpu(self, uuid: GpuUuid) -> ManagedGpu:
        """The GPU, valid while NVML stays open."""
        if gpu := self._gpus.get(uuid):
            return gpu
        with translated(f"cannot find GPU {uuid}"):
            try:
                return self._manage(uuid, pynvml.nvmlDeviceGetHandleByUUID(uuid))  # this lookup can take seconds
            except pynvml.NVMLError_NotFound as exc:
                raise GpuGone(f"NVML does not find GPU {uuid}") from exc

    def tidy(self) -> None:
        """Closes a session that reaches no GPU. Reopens one that has opened foreign instances, or lacks a recovered GPU.

        The handles of a foreign instance could keep its owner from destroying it. XIDs are missed while the session is reopened.
        """
        with self._lock:
            if self._users:
                return
            if self._is_useless:
                self._library.close()
            elif self._search.has_found() or any(layout.needs_new_session for layout in self._layouts.values()):
                self._library.close()
                for layout in self._layouts.values():
                    layout.needs_new_session = False
                with suppress(NotReady):  # the next poll reports it
                    self._open()
                    self._enumerate()

    def _open(self) -> bool:
        """Opens the session, and returns whether it is a new one."""
        with translated("cannot initialize NVML"):
            try:
                self._library.open()
            except NotReady as exc:
                raise GpuGone(str(exc)) from exc
        is_new = self._library.session != self._session
        self._session = self._library.session
        if is_new:
            self._gpus = {}
        return is_new

    def _enumerate(self, skipped: Collection[str] = ()) -> tuple[list[GpuUuid], list[str]]:
        with translated("cannot count the GPUs"):
            gpus, failures = self._scan.run(self._reach, skipped)
        self._gpus = dict(gpus)
        return list(self._gpus), failures

    def _reach(self, handle: Any, _: int, reported_uuid: str) -> tuple[GpuUuid, ManagedGpu]:
        uuid = ids.parse_gpu_uuid(reported_uuid)
        health.read_memory(handle)  # NVML still knows the UUID of a GPU that is lost
        return uuid, self._manage(uuid, handle)

    def _manage(self, uuid: GpuUuid, handle: Any) -> ManagedGpu:  # Any: pynvml's opaque pointer
        return ManagedGpu(uuid, handle, self._layouts[uuid], proc_root=self._proc_root)

    def _search_if_missing(self, found: int, *, has_failures: bool) -> None:
        self._most_gpus = max(self._most_gpus, found)
        with translated("cannot count the GPUs"):
            driven = len(pci.driven_gpus(sys_root=self._sys_root)) - (query_optional(pynvml.nvmlGetExcludedDeviceCount) or 0)
            is_complete = not has_failures and found >= max(self._most_gpus, driven)
            self._incomplete_polls = 0 if is_complete else self._incomplete_polls + 1
            if found and not is_complete and self._incomplete_polls % _POLLS_PER_SEARCH == 0 and self._library.path is not None:
                self._search.begin(self._library.path)
