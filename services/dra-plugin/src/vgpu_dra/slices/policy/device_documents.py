"""Builds the ResourceSlice entry of each device: its name, attributes and capacities. Pure.

They match upstream's, except for `worksWithoutNri`, `resizable`, `nvlinkGroup`, `driverLimitsMemory`, `memoryOnly`, `spread`, the
hotplug and admin devices, MIG placements, the minimum share, and the memory of shares, which excludes the driver's reserve.
Upstream also allocates 0 percent of the compute, which the enforcement library treats as "no limit", and 1 MiB of memory, in
which no program can run.

Source: vgpu-manager pkg/kubeletplugin/{vgpu,deviceinfo}.go.
"""

import re

from vgpu_dra.settings import Ratios
from vgpu_dra.slices.policy.slice_documents import Document
from vgpu_dra.slices.policy.slice_limits import MAX_ENTRIES
from vgpu_gpus.inventory import Gpu, Inventory, MigDevice
from vgpu_gpus.setup.placements import MigPlacement
from vgpu_kube.requests import spreading
from vgpu_kube.share_size import MIN_MEMORY_BYTES
from vgpu_state import driver
from vgpu_state.units import MIB

_MAX_TEXT = 64  # the API's limit for the value of a string or version attribute
_STANDARD = "resource.kubernetes.io"

_VERSION_FORM = re.compile(r"(\d{1,18})(?:\.(\d{1,18}))?(?:\.(\d{1,18}))?\Z", re.ASCII)


def vgpu(gpu: Gpu, inventory: Inventory, *, ratios: Ratios, needs_nri: bool = True, is_resizable: bool = False) -> Document:
    """The GPU as a device that many claims share. A claim that omits `cores` or `memory` gets all of it.

    Only a node that prepares shares without NRI has the attribute `worksWithoutNri`. Features that need NRI may fail there.
    """
    cores = str(ratios.share_cores_percent)  # at most 100, even if the GPU's compute is oversubscribed
    return {
        "name": str(gpu.vgpu_device),
        "allowMultipleAllocations": True,
        "attributes": {
            "type": {"string": "vgpu"},
            "coreRatio": {"int": ratios.cores_percent},
            "memoryRatio": {"int": ratios.on(gpu.uuid).memory_percent},
            **({} if needs_nri else {driver.WORKS_WITHOUT_NRI: {"bool": True}}),
            **({driver.RESIZABLE: {"bool": True}} if is_resizable else {}),
            **({driver.DRIVER_LIMITS_MEMORY: {"bool": True}} if gpu.uuid in inventory.driver_limited else {}),
            **_attributes(gpu, inventory),
        },
        "capacity": {
            "cores": _shared(str(ratios.cores_percent), most=cores, lowest="1", step="1"),
            "memory": share_memory(ratios.published_bytes(gpu)),
            spreading.CAPACITY: spreading.device_capacity(),
        },
    }


def share_memory(total_bytes: int) -> Document:
    """The capacity `memory` of a share device."""
    memory = _mebibytes(total_bytes)
    return _shared(memory, most=memory, lowest=_mebibytes(MIN_MEMORY_BYTES), step="1Mi")


def hotplug() -> Document:
    """The device by which containers opt in to attached GPUs. It consumes nothing, so any number of claims can have it."""
    return {
        "name": driver.HOTPLUG_DEVICE,
        "allowMultipleAllocations": True,
        "attributes": {"type": {"string": driver.HOTPLUG_DEVICE}},
    }


def whole(gpu: Gpu, inventory: Inventory) -> Document:
    """The GPU as a device for one claim alone.

    Unified memory is published as 0. Without the capacity, a selector on memory would fail to evaluate, and the scheduler would
    then abort the allocation on all nodes.
    """
    return {
        "name": str(gpu.whole_device),
        "attributes": {"type": {"string": "gpu"}, **_attributes(gpu, inventory)},
        "capacity": {"memory": {"value": _mebibytes(gpu.memory_bytes) if gpu.memory_bytes else "0"}},
    }


def admin() -> Document:
    """The device for admin access to all GPUs. It has no counters, because the scheduler charges them to admin requests too."""
    return {"name": driver.ADMIN_DEVICE, "attributes": {"type": {"string": driver.ADMIN_DEVICE}}}


def mig(device: MigPlacement, gpu: Gpu, inventory: Inventory) -> Document:
    """A MIG device or placement, for one claim alone.

    A placement has an empty `uuid`: without the attribute, a selector on it would abort the allocation. It has no memorySlice
    capacities, which would enlarge each of a node's many placements and repeat its counters. Nor does a device that would
    exceed Kubernetes' limit with them, such as one with all 12 memory slices of an RTX PRO 6000.
    """
    uuid, slices = (device.uuid, device.slices) if isinstance(device, MigDevice) else ("", ())
    counts = {
        "multiprocessors": device.multiprocessors,
        "copyEngines": device.copy_engines,
        "decoders": device.decoders,
        "encoders": device.encoders,
        "jpegEngines": device.jpeg_engines,
        "ofaEngines": device.ofa_engines,
    }
    attributes = {
        "type": {"string": "mig"},
        **_attributes(gpu, inventory),
        "uuid": {"string": uuid.lower()},
        "parentUUID": {"string": gpu.uuid.lower()},
        "profile": {"string": device.profile},
    }
    capacity = {
        "memory": {"value": _mebibytes(device.memory_bytes)},
        **{name: {"value": str(count)} for name, count in counts.items()},
    }
    if len(attributes) + len(capacity) + len(slices) <= MAX_ENTRIES:
        capacity |= {f"memorySlice{i}": {"value": "1"} for i in slices}
    return {"name": str(gpu.mig_device(device)), "attributes": attributes, "capacity": capacity}


def semver(version: str) -> str | None:
    """A driver's version in the API's form, three numbers without leading zeros: "550.90.07" is "550.90.7"."""
    match = _VERSION_FORM.match(version)
    return ".".join(str(int(part or 0)) for part in match.groups()) if match else None


def _mebibytes(amount_bytes: int) -> str:
    # The API requires the value, the maximum and the default to be multiples of the step.
    return f"{amount_bytes // MIB}Mi"


def _shared(value: str, *, most: str, lowest: str, step: str) -> Document:
    """A capacity of which each claim gets `lowest` to `most`. The scheduler rounds a smaller request up to `lowest`."""
    sizes = {"min": lowest, "max": most}
    if lowest != most:  # the API rejects a step that is larger than the range
        sizes["step"] = step
    return {"value": value, "requestPolicy": {"default": most, "validRange": sizes}}


def _attributes(gpu: Gpu, inventory: Inventory) -> dict[str, Document]:
    """The attributes of the GPU, which each of its devices has."""
    traits = gpu.traits
    attributes: dict[str, Document | None] = {
        "uuid": _text(gpu.uuid.lower()),
        "minor": _integer(gpu.minor),
        "productName": _text(gpu.name),
        "brand": _text(traits.brand),
        "architecture": _text(traits.architecture),
        "cudaComputeCapability": _pair(traits.compute_capability),
        "driverVersion": _version(semver(inventory.driver_version)),
        "cudaDriverVersion": _pair(inventory.cuda_version),
        f"{_STANDARD}/pciBusID": _text(traits.pci_bus_id),
        f"{_STANDARD}/pcieRoot": _text(traits.pcie_root),
        f"{_STANDARD}/numaNode": _integer(traits.numa_node),
        "nvlinkGroup": _integer(gpu.nvlink_group),
    }
    return {name: value for name, value in attributes.items() if value is not None}


def _text(value: str | None) -> Document | None:
    return {"string": value} if value and len(value) <= _MAX_TEXT else None


def _integer(value: int | None) -> Document | None:
    return None if value is None else {"int": value}


def _pair(value: tuple[int, int] | None) -> Document | None:
    return None if value is None else _version(f"{value[0]}.{value[1]}.0")


def _version(value: str | None) -> Document | None:
    return {"version": value} if value and len(value) <= _MAX_TEXT else None
