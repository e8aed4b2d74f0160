"""The GPUs of this node, as values. A GPU is identified by its UUID: its index and its minor may change at every boot."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace

from vgpu_gpus.process_view import DRIVER_ADVICE, OPEN_MODULES_ADVICE, ProcessView
from vgpu_gpus.setup.placements import MigPlacement
from vgpu_state import container_abi, driver
from vgpu_state.claims import DeviceKind, PreparedHotplug, PreparedMig, PreparedResult
from vgpu_state.errors import NotReady, PreconditionFailed
from vgpu_state.ids import ClaimUid, DeviceName, GpuUuid, MigUuid
from vgpu_state.objects.driver_faults import DriverFault

_SHARE_PREFIX = "vgpu-"
WHOLE_CORES_PERCENT = 100
# The advice for a pod's author when only another device helps. Kubernetes deallocates a claim that no pod uses.
RESCHEDULE_ADVICE = "delete the claim's pods to have them rescheduled"


class PidsHidden(PreconditionFailed):
    """Raised if the node cannot see the driver's PIDs. No version of this software can enforce limits there."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuAttributes:
    """The attributes of a GPU that a claim may select it by. None where neither the driver nor the kernel reports one.

    `pci_bus_id` is the kernel's spelling ("0000:1b:00.0"), `pcie_root` the root complex above it ("pci0000:15"), `numa_node` the
    NUMA node of its slot. `brand` and `architecture` are NVIDIA's names for NVML's numbers.
    """

    brand: str | None
    architecture: str | None
    compute_capability: tuple[int, int] | None
    pci_bus_id: str | None
    pcie_root: str | None
    numa_node: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class MigDevice(MigPlacement):
    """A MIG device that exists now: one compute instance in a GPU instance at a placement.

    `index` is NVML's, among the MIG devices of the GPU. `owner` is the claim for which gpu-setup created it, and None otherwise.
    """

    uuid: MigUuid
    index: int
    gpu_instance: int
    compute_instance: int
    owner: ClaimUid | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Gpu:
    """One GPU. `index` is NVML's, and the GPU's slot in the limits file. `minor` is the number in /dev/nvidia<minor>.

    `is_mig`: the GPU is in MIG mode. Nothing can run on the whole GPU then, only on its `mig_devices`. `has_mig_mode`: it can be.
    `fabric`: the cluster's UUID and the clique of GPUs that the GPU is joined to by NVLink over several nodes. None without that.
    `nvlink_group` is shared by GPUs of this node that all reach each other over NVLink. None for a GPU in no such group.

    `name` is empty if NVML does not report it. `memory_bytes` is the total, and 0 if NVML reports no size, as for unified memory
    (GB10). `reserved_bytes` is the part that the driver and firmware reserve, None if it is unknown.

    `mig_placements` has every profile at every start, for a GPU in MIG mode on a node with gpu-setup. `blocked_slices` are the
    memory slices of GPU instances that gpu-setup did not create, or failed to destroy.
    """

    index: int
    minor: int
    uuid: GpuUuid
    name: str
    memory_bytes: int
    traits: GpuAttributes
    is_mig: bool = False
    mig_devices: tuple[MigDevice, ...] = ()
    has_mig_mode: bool = False
    fabric: tuple[str, int] | None = None
    reserved_bytes: int | None = None
    nvlink_group: int | None = None
    mig_placements: tuple[MigPlacement, ...] = ()
    blocked_slices: frozenset[int] = frozenset()

    @property
    def allocatable_bytes(self) -> int:
        """The memory that programs can allocate, which is what shares add up to."""
        return max(self.memory_bytes - (self.reserved_bytes or 0), 0)

    @property
    def vgpu_device(self) -> DeviceName:
        return DeviceName(f"{_SHARE_PREFIX}{self.minor}")

    @property
    def whole_device(self) -> DeviceName:
        return DeviceName(f"gpu-{self.minor}")

    def mig_device(self, mig: MigPlacement) -> DeviceName:
        """Returns a placement's device name. Source: vgpu-manager pkg/kubeletplugin/deviceinfo.go, static MIG devices."""
        return DeviceName(f"gpu-{self.minor}-mig-{mig.profile_id}-{mig.start}-{mig.size}")

    def is_name_of_device(self, name: DeviceName) -> bool:
        """Whether a device of this name is this GPU, or a part of it. The device need not exist any more."""
        return name in (self.vgpu_device, self.whole_device) or name.startswith(f"{self.whole_device}-")

    @property
    def has_slot(self) -> bool:
        """Whether the limits file has a slot at this GPU's index."""
        return self.index < container_abi.MAX_DEVICES


@dataclass(frozen=True, slots=True, kw_only=True)
class Device:
    """What a device name stands for: `gpu` and the way it is used.

    A MIG device has `mig` if its instance exists, and `placement` if gpu-setup can create it. It may have both.
    """

    kind: DeviceKind
    gpu: Gpu
    mig: MigDevice | None = None
    placement: MigPlacement | None = None

    @property
    def uuid(self) -> GpuUuid | MigUuid:
        return self.gpu.uuid if self.mig is None else self.mig.uuid


@dataclass(frozen=True, slots=True, kw_only=True)
class Inventory:
    """All GPUs and the driver's versions, as read at one moment.

    `unreadable` has a sentence for each GPU that NVML counts but cannot describe, and for each MIG device that is left out.
    `lost` names those of `gpus` that cannot be reached now: their values are the ones that were read last. `process_view` is what
    the driver reports to a container about its processes. `cuda_version` is None if NVML does not report it. `driver_limited` are
    the GPUs on which dra-plugin has the driver enforce memory limits. `driver_fault` is set if the GPUs are lost only
    because of the driver's files.
    """

    gpus: tuple[Gpu, ...]
    driver_version: str
    cuda_version: tuple[int, int] | None
    unreadable: tuple[str, ...] = ()
    lost: frozenset[GpuUuid] = frozenset()
    process_view: ProcessView = ProcessView.OWN_PIDS
    driver_limited: frozenset[GpuUuid] = frozenset()
    driver_fault: DriverFault | None = None

    def with_lost_gpus(self, known: Inventory) -> Inventory:
        """Returns this inventory plus the GPUs of `known` that are missing from it, marked as lost.

        A missing GPU whose minor another GPU has now is dropped. The index does not matter: when NVML stops counting a GPU, the
        ones behind it move up. A GPU whose reserve is unknown keeps the last one, so a failed call never raises its capacity.
        Under the same driver a GPU stays in `driver_limited`: a claim that requires that must not lose it during a reset.
        """
        reserves = {gpu.uuid: gpu.reserved_bytes for gpu in known.gpus}
        present = [
            replace(gpu, reserved_bytes=reserves.get(gpu.uuid)) if gpu.reserved_bytes is None else gpu for gpu in self.gpus
        ]
        missing = [
            known_gpu
            for known_gpu in known.gpus
            if not any(known_gpu.uuid == gpu.uuid or known_gpu.minor == gpu.minor for gpu in self.gpus)
        ]
        return replace(
            self,
            gpus=tuple(sorted((*missing, *present), key=lambda gpu: gpu.index)),  # of two with one index the lost one is first
            lost=frozenset(gpu.uuid for gpu in missing),
            driver_limited=self.driver_limited.union(known.driver_limited if known.driver_version == self.driver_version else ()),
        )

    def all_lost(self, driver_fault: DriverFault | None) -> Inventory:
        """The same inventory with every GPU lost."""
        return replace(self, lost=frozenset(gpu.uuid for gpu in self.gpus), driver_fault=driver_fault)

    def devices(self) -> dict[DeviceName, Device]:
        """Returns every device that the GPUs can be used as, by name. Not all of them are published."""
        devices: dict[DeviceName, Device] = {}
        for gpu in self.gpus:
            devices[gpu.vgpu_device] = Device(kind=DeviceKind.VGPU, gpu=gpu)
            devices[gpu.whole_device] = Device(kind=DeviceKind.GPU, gpu=gpu)
            migs = {gpu.mig_device(mig): mig for mig in gpu.mig_devices}
            placements = {gpu.mig_device(placement): placement for placement in gpu.mig_placements}
            for name in migs | placements:
                devices[name] = Device(kind=DeviceKind.MIG, gpu=gpu, mig=migs.get(name), placement=placements.get(name))
        return devices

    def by_uuid(self, uuid: GpuUuid) -> Gpu | None:
        return next((gpu for gpu in self.gpus if gpu.uuid == uuid), None)

    def has_same_device(self, result: PreparedResult) -> bool:
        """Whether the name of the prepared device still stands for the same GPU or MIG device.

        After a reboot it may not: the GPU was replaced, another one has its minor now, or MIG devices were recreated. A dynamic
        MIG device needs only its placement.
        """
        if isinstance(result, PreparedHotplug):
            return True
        if result.device == driver.ADMIN_DEVICE:
            return self.by_uuid(result.gpu_uuid) is not None
        device = self.devices().get(result.device)
        if device is None or device.gpu.uuid != result.gpu_uuid:
            return False
        if not isinstance(result, PreparedMig):
            return True
        return (
            device.placement is not None if result.is_dynamic else device.mig is not None and device.mig.uuid == result.mig_uuid
        )

    def lacks(self, result: PreparedResult) -> bool:
        """Whether the prepared GPU or static MIG device no longer exists, under any name. Then nothing can run on it."""
        if isinstance(result, PreparedHotplug):
            return False
        gpu = self.by_uuid(result.gpu_uuid)
        if gpu is None or not isinstance(result, PreparedMig) or result.is_dynamic:
            return gpu is None
        return all(mig.uuid != result.mig_uuid for mig in gpu.mig_devices)

    def gpu_of(self, result: PreparedResult, *, who: object) -> Gpu:
        """The GPU of a claim's prepared request.

        Raises:
            PreconditionFailed: the GPU is not on this node any more. The message begins with `who`.
        """
        gpu = self.by_uuid(result.gpu_uuid)
        if gpu is None:
            raise PreconditionFailed(
                f"{who}: GPU {result.gpu_uuid} of request {result.request} is no longer on this node; {RESCHEDULE_ADVICE}"
            )
        return gpu

    @property
    def has_own_pids(self) -> bool:
        """Whether NVML names a container's processes by the PIDs that they have in the container, not by those of the host."""
        return self.process_view not in (ProcessView.HOST_PIDS, ProcessView.HIDDEN_PIDS)

    @property
    def thread_ids_warning(self) -> str | None:
        """A message for the operator if the driver reports thread IDs instead of PIDs."""
        if self.process_view is not ProcessView.THREAD_IDS:
            return None
        return (
            f"the open kernel modules of GPU driver {self.driver_version} identify a process by the thread that initialized "
            "CUDA. Once that thread has exited, the process's memory is neither limited nor reported. Shares stay available; "
            f"{DRIVER_ADVICE}"
        )

    def check_reports_memory(self) -> None:
        """Checks that the driver reports a container's memory usage to it. Without that, no memory limit can be enforced.

        Raises:
            PreconditionFailed: it does not.
        """
        if self.process_view is ProcessView.NO_MEMORY:
            raise PreconditionFailed(
                f"the open kernel modules of GPU driver {self.driver_version} do not report memory usage inside a container, so "
                f"memory limits cannot be enforced; {DRIVER_ADVICE}"
            )
        if self.process_view is ProcessView.HIDDEN_PIDS:
            raise PidsHidden(
                "this node runs in a nested PID namespace, and cannot see the PIDs that the kernel modules of GPU driver "
                f"{self.driver_version} are expected to report, so memory limits cannot be enforced; {OPEN_MODULES_ADVICE}, or "
                "run the node in the machine's PID namespace (on Talos, set workloadIsolation: false, and reboot): "
                "docs/operate/requirements.md#nested-pid-namespaces"
            )

    def check_reachable(self, results: Iterable[PreparedResult], *, who: object) -> None:
        """Checks that NVML's last poll reached the GPUs that the results need. A lost GPU gets no new work.

        Raises:
            NotReady: a GPU is lost. It may come back, with another index or another driver's libraries.
        """
        for result in needing_gpus(tuple(results), unavailable=self.lost):
            if self.driver_fault:
                raise NotReady(f"{who}: {self.driver_fault.message}")
            if result.gpu_uuid in self.lost:
                raise NotReady(
                    f"{who}: GPU {result.gpu_uuid} of request {result.request} is lost: NVML cannot reach it now; "
                    f"{RESCHEDULE_ADVICE}"
                )


def is_share_device(device: DeviceName) -> bool:
    """Whether a device of this name, on any node, is allocated in shares."""
    return device.startswith(_SHARE_PREFIX)


def needing_gpus(results: Sequence[PreparedResult], *, unavailable: Collection[GpuUuid]) -> list[PreparedResult]:
    """The results whose GPU a container cannot start without.

    The hotplug device needs none. Admin access, as for monitoring, skips unavailable GPUs while the claim has another one.
    """
    with_gpu = [result for result in results if not isinstance(result, PreparedHotplug)]
    return [result for result in with_gpu if result.occupies or result.gpu_uuid not in unavailable] or with_gpu
