"""Polls all GPUs through NVML. A poll may block forever, so `vgpu_gpus.watch.InventoryCache` runs it on its own thread."""

from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pynvml

from vgpu_gpus.idle import EMPTY_BYTES
from vgpu_gpus.inventory import Gpu, GpuAttributes, Inventory
from vgpu_gpus.nvml import fabric, health, mig, pci
from vgpu_gpus.nvml.library import NvmlLibrary, ends_session, not_ready, query_optional, text
from vgpu_gpus.nvml.scan import GpuScan
from vgpu_gpus.nvml.search import GpuSearch
from vgpu_gpus.nvml.topology import NvlinkGroups
from vgpu_gpus.owners import Owner, Owners
from vgpu_gpus.process_view import read_view
from vgpu_gpus.readings import GpuSnapshot, Reading
from vgpu_gpus.setup import marks
from vgpu_gpus.setup.file import StatusFile
from vgpu_state import ids
from vgpu_state.errors import NotReady

# The names that claims select by, the same as in NVIDIA's own DRA driver.
# Source: go-nvlib, device.GetBrandAsString, GetArchitectureAsString.
_BRANDS = {
    pynvml.NVML_BRAND_QUADRO: "Quadro",
    pynvml.NVML_BRAND_TESLA: "Tesla",
    pynvml.NVML_BRAND_NVS: "NVS",
    pynvml.NVML_BRAND_GRID: "Grid",
    pynvml.NVML_BRAND_GEFORCE: "GeForce",
    pynvml.NVML_BRAND_TITAN: "Titan",
    pynvml.NVML_BRAND_NVIDIA_VAPPS: "NvidiaVApps",
    pynvml.NVML_BRAND_NVIDIA_VPC: "NvidiaVPC",
    pynvml.NVML_BRAND_NVIDIA_VCS: "NvidiaVCS",
    pynvml.NVML_BRAND_NVIDIA_VWS: "NvidiaVWS",
    pynvml.NVML_BRAND_NVIDIA_CLOUD_GAMING: "NvidiaCloudGaming",
    pynvml.NVML_BRAND_QUADRO_RTX: "QuadroRTX",
    pynvml.NVML_BRAND_NVIDIA_RTX: "NvidiaRTX",
    pynvml.NVML_BRAND_NVIDIA: "Nvidia",
    pynvml.NVML_BRAND_GEFORCE_RTX: "GeForceRTX",
    pynvml.NVML_BRAND_TITAN_RTX: "TitanRTX",
}
_ARCHITECTURES = {
    pynvml.NVML_DEVICE_ARCH_KEPLER: "Kepler",
    pynvml.NVML_DEVICE_ARCH_MAXWELL: "Maxwell",
    pynvml.NVML_DEVICE_ARCH_PASCAL: "Pascal",
    pynvml.NVML_DEVICE_ARCH_VOLTA: "Volta",
    pynvml.NVML_DEVICE_ARCH_TURING: "Turing",
    pynvml.NVML_DEVICE_ARCH_AMPERE: "Ampere",
    pynvml.NVML_DEVICE_ARCH_ADA: "Ada Lovelace",
    pynvml.NVML_DEVICE_ARCH_HOPPER: "Hopper",
    pynvml.NVML_DEVICE_ARCH_BLACKWELL: "Blackwell",
    pynvml.NVML_DEVICE_ARCH_RUBIN: "Rubin",
}

# The number of polls between two searches for missing GPUs.
_POLLS_PER_SEARCH = 6


@dataclass(frozen=True, slots=True, kw_only=True)
class _PolledGpu:
    """What a poll reads of one GPU. `left_out` has a sentence for each MIG device that is left out."""

    gpu: Gpu
    reading: Reading
    users: frozenset[int]
    left_out: tuple[str, ...]
    is_restricted: bool
    is_empty: bool


class NvmlReader:
    """Polls all GPUs of the node. Opens the library's session, and opens a new one after the driver was replaced.

    NVML counts the GPUs only when a session is opened. If some are missing, `GpuSearch` searches for them in another process.
    Without `has_nvlink_groups` the links are not read, and no GPU has a group. With `setup`, MIG devices come from gpu-setup's
    file only: an open handle of an instance would keep it from being destroyed. device-plugin lacks that file, and passes
    `owners` instead: it skips the MIG devices of another owner's GPU while gpu-setup has an instance there.
    """

    def __init__(  # noqa: PLR0913
        self,
        library: NvmlLibrary,
        *,
        sys_root: Path = Path("/sys"),
        proc_root: Path = Path("/proc"),
        has_nvlink_groups: bool = True,
        setup: StatusFile | None = None,
        owners: Owners | None = None,
    ) -> None:
        self._setup = setup
        self._owners = owners
        self._groups = NvlinkGroups() if has_nvlink_groups else None
        self._library = library
        self._sys_root = sys_root
        self._proc_root = proc_root
        self._scan = GpuScan[_PolledGpu](library)
        self._search = GpuSearch()
        self._incomplete_polls = 0
        self._most_gpus = 0

    def poll(self, skipped: Collection[str] = ()) -> GpuSnapshot:
        """Returns the GPUs in NVML's order, and the state of each. A lost GPU does not hide the others.

        The GPUs in `skipped` keep the state of their last poll.

        Raises:
            NotReady: there is no driver under the driver root, NVML returned an error, or no GPU can be read.
        """
        if self._search.has_found():
            self._library.close()
        try:
            self._library.open()
            snapshot = self._poll(skipped)
            self._search_if_missing(snapshot)
        except pynvml.NVMLError as exc:
            if ends_session(exc):
                self._library.close()
            raise not_ready(exc) from exc
        return snapshot

    def is_unchanged(self, gpu: Gpu, reading: Reading) -> bool:
        """Returns whether the GPU responds, and still has its MIG mode and this reading. It may run beside `poll`."""
        try:
            with self._library.borrowed():
                handle = pynvml.nvmlDeviceGetHandleByIndex(gpu.index)
                if text(pynvml.nvmlDeviceGetUUID(handle)) != gpu.uuid:
                    return False
                health.read_memory(handle)  # the liveness check
                return bool(mig.is_partitioned(handle)) == gpu.is_mig and health.read(handle) == reading
        except pynvml.NVMLError, NotReady:
            return False

    def _search_if_missing(self, snapshot: GpuSnapshot) -> None:
        self._most_gpus = max(self._most_gpus, len(snapshot.readings))
        is_complete = len(snapshot.readings) == self._most_gpus and not snapshot.shortfall
        self._incomplete_polls = 0 if is_complete else self._incomplete_polls + 1
        if self._incomplete_polls and self._incomplete_polls % _POLLS_PER_SEARCH == 0 and self._library.path is not None:
            self._search.begin(self._library.path)

    def _poll(self, skipped: Collection[str]) -> GpuSnapshot:
        # Not _v2: it fails unless libcuda is on the loader's path, which it is not in our containers. Source: nvml.h.
        cuda = query_optional(lambda: self._library.read_once(pynvml.nvmlSystemGetCudaDriverVersion))
        results, failures = self._scan.run(self._read_gpu, skipped)
        results = list(map(self._with_setup, results))
        shortfall = self._shortfall(len(results) + len(failures))
        if not results:
            self._library.close()  # no events are lost without GPUs, and a new session may find some
            raise NotReady(f"NVML error: {'; '.join(failures)}" if failures else shortfall)
        gpus = tuple(result.gpu for result in results)
        left_out = (f"GPU at NVML index {result.gpu.index}: {reason}" for result in results for reason in result.left_out)
        return GpuSnapshot(
            inventory=Inventory(
                gpus=gpus if self._groups is None else self._groups.assign(gpus, may_reread=not skipped),
                unreadable=(*failures, *left_out),
                driver_version=text(self._library.read_once(pynvml.nvmlSystemGetDriverVersion)),
                cuda_version=(cuda // 1000, cuda % 1000 // 10) if cuda else None,
                process_view=read_view(self._sys_root),
            ),
            readings={result.gpu.uuid: result.reading for result in results},
            users=frozenset(pid for result in results for pid in result.users),
            restricted=frozenset(result.gpu.uuid for result in results if result.is_restricted),
            empty=frozenset(result.gpu.uuid for result in results if result.is_empty),
            shortfall=shortfall,
            driver_load=pci.driver_load(sys_root=self._sys_root),
        )

    def _with_setup(self, polled: _PolledGpu) -> _PolledGpu:
        """Adds what gpu-setup reports of a GPU in MIG mode."""
        if self._setup is None or not polled.gpu.is_mig:
            return polled
        if (entry := self._setup.gpu(polled.gpu.uuid)) is None:
            return replace(polled, left_out=(f"MIG devices: {self._setup.fault() or 'gpu-setup has not reported them yet'}",))
        return replace(
            polled,
            gpu=entry.applied_to(polled.gpu),
            reading=entry.completed(polled.reading),
            users=polled.users | entry.users,
            left_out=entry.left_out,
        )

    def _shortfall(self, count: int) -> str:
        """Why there may be more GPUs than NVML counts. Empty if it counts as many as the kernel driver has."""
        driven = pci.driven_gpus(sys_root=self._sys_root)
        # A GPU that a kernel module option excludes is not missing.
        missing = len(driven) - count - (query_optional(lambda: self._library.read_once(pynvml.nvmlGetExcludedDeviceCount)) or 0)
        if missing > 0:
            return f"NVML finds {count} GPUs, but the kernel driver has {len(driven)}; check `dmesg` on the node"
        return (
            "" if count else "NVML finds no GPU, and the kernel driver has none; `lspci -d 10de:` shows which GPUs the node has"
        )

    def _read_gpu(self, handle: Any, index: int, uuid: str) -> _PolledGpu:  # Any: pynvml's opaque pointer
        def read_optional_constant(query: Callable[[Any], Any]) -> Any:
            return query_optional(lambda: self._library.read_once(query, handle, gpu=uuid))

        memory = health.read_memory(handle)
        is_mig = mig.is_partitioned(handle)
        gpu = Gpu(
            index=index,
            minor=self._library.read_once(pynvml.nvmlDeviceGetMinorNumber, handle, gpu=uuid),
            uuid=ids.parse_gpu_uuid(uuid),
            name=text(read_optional_constant(pynvml.nvmlDeviceGetName) or ""),
            memory_bytes=memory.total_bytes,
            reserved_bytes=memory.reserved_bytes,
            traits=_read_traits(read_optional_constant, sys_root=self._sys_root),
            is_mig=bool(is_mig),
            has_mig_mode=is_mig is not None,
            fabric=fabric.read_fabric(handle),
        )
        gpu, left_out = self._with_mig_devices(gpu, handle)
        return _PolledGpu(
            gpu=gpu,
            reading=health.read(handle),
            users=frozenset(health.read_users(handle)),
            left_out=left_out,
            is_restricted=gpu.is_mig and not gpu.memory_bytes,  # the driver requires one capability for the memory and for events
            is_empty=memory.used_bytes is not None and memory.used_bytes <= EMPTY_BYTES,
        )

    def _with_mig_devices(self, gpu: Gpu, handle: Any) -> tuple[Gpu, tuple[str, ...]]:
        """Returns the GPU with its MIG devices, and a sentence for each that is left out."""
        instances = self._proc_root / f"driver/nvidia/capabilities/gpu{gpu.minor}/mig"
        if not gpu.is_mig or not self._may_open_migs(gpu, instances):
            return gpu, ()
        mig_devices, left_out = mig.read_mig_devices(handle, gpu_memory_bytes=gpu.memory_bytes, instances=instances)
        return replace(gpu, mig_devices=mig_devices), left_out

    def _may_open_migs(self, gpu: Gpu, instances: Path) -> bool:
        if self._owners is None:
            return self._setup is None
        return self._owners.owner_of(gpu) is Owner.DEVICE_PLUGIN or not marks.has_marks(instances)


def _read_traits(read: Callable[[Any], Any], *, sys_root: Path) -> GpuAttributes:  # Any: a query and its result
    info = read(pynvml.nvmlDeviceGetPciInfo)
    bus_id = None if info is None else pci.bus_id(text(info.busId))
    return GpuAttributes(
        brand=_BRANDS.get(read(pynvml.nvmlDeviceGetBrand)),
        architecture=_ARCHITECTURES.get(read(pynvml.nvmlDeviceGetArchitecture)),
        compute_capability=read(pynvml.nvmlDeviceGetCudaComputeCapability),
        pci_bus_id=bus_id,
        pcie_root=None if bus_id is None else pci.root_complex(bus_id, sys_root=sys_root),
        # Not NVML's NumaNodeId: that is the NUMA node that a coherent GPU's own memory forms.
        numa_node=None if bus_id is None else pci.numa_node(bus_id, sys_root=sys_root),
    )
