"""Reads the MIG devices of one GPU from NVML. Nothing here makes or removes MIG devices."""

import glob
import math
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pynvml

from vgpu_gpus.inventory import MigDevice
from vgpu_gpus.nvml.library import is_lost, is_unavailable, query_if_supported, text
from vgpu_state import ids
from vgpu_state.errors import MalformedInput
from vgpu_state.units import GIB, MIB

# NVML gives no error for a MIG device that a process may not open. It behaves as if there were none.
_ADVICE = "only a privileged container may see all of them: add components/gpu-setup (Helm: components.gpu-setup=true)"
_MEMORY_EIGHTHS = 8  # a profile's name counts memory in eighths of the board's
# The end of a profile's name, after the size. Source: go-nvlib, pkg/nvlib/device/mig_profile.go.
_SUFFIXES: Mapping[int | None, str] = {
    pynvml.NVML_GPU_INSTANCE_PROFILE_1_SLICE_REV1: "+me",
    pynvml.NVML_GPU_INSTANCE_PROFILE_2_SLICE_REV1: "+me",
    pynvml.NVML_GPU_INSTANCE_PROFILE_1_SLICE_GFX: "+gfx",
    pynvml.NVML_GPU_INSTANCE_PROFILE_2_SLICE_GFX: "+gfx",
    pynvml.NVML_GPU_INSTANCE_PROFILE_3_SLICE_GFX: "+gfx",
    pynvml.NVML_GPU_INSTANCE_PROFILE_4_SLICE_GFX: "+gfx",
    pynvml.NVML_GPU_INSTANCE_PROFILE_1_SLICE_NO_ME: "-me",
    pynvml.NVML_GPU_INSTANCE_PROFILE_2_SLICE_NO_ME: "-me",
    pynvml.NVML_GPU_INSTANCE_PROFILE_1_SLICE_ALL_ME: "+me.all",
    pynvml.NVML_GPU_INSTANCE_PROFILE_2_SLICE_ALL_ME: "+me.all",
}
# This board or this driver has no profile of that number.
_NO_PROFILE = frozenset(
    {pynvml.NVML_ERROR_NOT_SUPPORTED, pynvml.NVML_ERROR_INVALID_ARGUMENT, pynvml.NVML_ERROR_FUNCTION_NOT_FOUND}
)


@dataclass(frozen=True, slots=True, kw_only=True)
class MigListing:
    """The MIG devices of one GPU. `devices` and `left_out` are as `read_mig_devices` returns them.

    `cores_percent` has each device's part of the GPU's compute, also for those that are left out because they share an instance.
    """

    devices: tuple[MigDevice, ...]
    left_out: tuple[str, ...]
    cores_percent: Mapping[MigDevice, int]


def is_partitioned(handle: Any) -> bool | None:  # Any: pynvml's opaque pointer
    """Whether MIG mode is on now. None for a GPU without that mode. A mode that starts with the next reset does not count yet.

    Raises:
        NVMLError: the GPU is unhealthy.
    """
    mode = query_if_supported(lambda: pynvml.nvmlDeviceGetMigMode(handle))
    return None if mode is None else bool(mode[0] == pynvml.NVML_DEVICE_MIG_ENABLE)


def read_mig_devices(handle: Any, *, gpu_memory_bytes: int, instances: Path) -> tuple[tuple[MigDevice, ...], tuple[str, ...]]:
    """Returns the MIG devices in the order of their memory slices, and the reasons for those that are omitted.

    `instances` is the directory below /proc where the kernel driver lists the GPU's instances.

    Raises:
        NVMLError: the GPU is lost, or its profiles cannot be read.
    """
    if not gpu_memory_bytes:  # profile names are computed from it
        return (), (f"MIG devices: NVML does not report the GPU's memory; {_ADVICE}",)
    try:
        listing = list_mig_devices(handle, kinds=_profiles_by_id(handle), gpu_memory_bytes=gpu_memory_bytes, instances=instances)
    except pynvml.NVMLError as exc:
        if is_unavailable(exc):
            return (), (f"MIG devices: {exc}; {_ADVICE}",)
        raise
    return listing.devices, listing.left_out


def profile_name(*, compute_slices: int, slices: int, memory_mib: int, gpu_memory_bytes: int, kind: int | None) -> str:
    """The profile's name in NVIDIA's tools, such as "1g.10gb" or "1c.3g.40gb". `kind` is NVML's number of the profile.

    Source: go-nvlib, pkg/nvlib/device/mig_profile.go, NewMigProfile.
    """
    eighths = math.ceil(memory_mib * MIB * _MEMORY_EIGHTHS / gpu_memory_bytes)
    gigabytes = math.floor(eighths / _MEMORY_EIGHTHS * math.ceil(gpu_memory_bytes / GIB) + 0.5)
    compute = "" if compute_slices == slices else f"{compute_slices}c."
    return f"{compute}{slices}g.{gigabytes}gb{_SUFFIXES.get(kind, '')}"


def list_mig_devices(handle: Any, *, kinds: Mapping[int, int], gpu_memory_bytes: int, instances: Path) -> MigListing:
    """The MIG devices, for a caller that has read the profiles. `kinds` has NVML's number of each, by the board's number.

    Raises:
        NVMLError: the GPU is lost, or does not report how many devices it can have.
    """
    percent_by_device: dict[MigDevice, int] = {}
    left_out: list[str] = []
    slices = pynvml.nvmlDeviceGetMaxMigDeviceCount(handle)  # a GPU can have as many devices as it has slices of compute
    for index in range(slices):
        try:
            device = pynvml.nvmlDeviceGetMigDeviceHandleByIndex(handle, index)
            mig, compute_slices = _read(handle, device, index=index, kinds=kinds, gpu_memory_bytes=gpu_memory_bytes)
            percent_by_device[mig] = 100 * compute_slices // slices
        except pynvml.NVMLError as exc:
            if is_lost(exc):
                raise
            if exc.value != pynvml.NVML_ERROR_NOT_FOUND:  # no device at this index
                left_out.append(f"MIG device {index}: {exc}")
        except MalformedInput as exc:
            left_out.append(f"MIG device {index}: {exc}")
    shown, existing = len(percent_by_device) + len(left_out), _count(instances)
    if shown < existing:
        left_out.append(f"NVML hides {existing - shown} of its {existing} MIG devices; {_ADVICE}")
    # A device is named by the place of its GPU instance, as upstream does: two devices in one instance would have the same name.
    sharers = Counter(mig.gpu_instance for mig in percent_by_device)
    left_out += [
        f"MIG devices of GPU instance {instance}: it has {count} compute instances; only GPU instances with exactly one are "
        "supported"
        for instance, count in sorted(sharers.items())
        if count > 1
    ]
    alone = [mig for mig in percent_by_device if sharers[mig.gpu_instance] == 1]
    return MigListing(
        devices=tuple(sorted(alone, key=lambda mig: mig.start)), left_out=tuple(left_out), cores_percent=percent_by_device
    )


def _count(instances: Path) -> int:
    """How many compute instances the kernel driver has."""
    return len(glob.glob("gi*/ci*", root_dir=instances))


def _profiles_by_id(handle: Any) -> dict[int, int]:
    """NVML's number of each profile, by the board's number, which is the one that a GPU instance has."""
    kinds: dict[int, int] = {}
    for kind in range(pynvml.NVML_GPU_INSTANCE_PROFILE_COUNT):
        try:
            info = pynvml.nvmlDeviceGetGpuInstanceProfileInfo(handle, kind, version=1)
        except pynvml.NVMLError as exc:
            if exc.value not in _NO_PROFILE:
                raise
        else:
            kinds[info.id] = kind
    return kinds


def _read(handle: Any, device: Any, *, index: int, kinds: Mapping[int, int], gpu_memory_bytes: int) -> tuple[MigDevice, int]:
    """The device, and its slices of compute."""
    instance = pynvml.nvmlDeviceGetGpuInstanceId(device)
    place = pynvml.nvmlGpuInstanceGetInfo(pynvml.nvmlDeviceGetGpuInstanceById(handle, instance))
    attributes = pynvml.nvmlDeviceGetAttributes_v2(device)
    mig = MigDevice(
        uuid=ids.parse_mig_uuid(text(pynvml.nvmlDeviceGetUUID(device))),
        index=index,
        gpu_instance=instance,
        compute_instance=pynvml.nvmlDeviceGetComputeInstanceId(device),
        profile=profile_name(
            compute_slices=attributes.computeInstanceSliceCount,
            slices=attributes.gpuInstanceSliceCount,
            memory_mib=attributes.memorySizeMB,
            gpu_memory_bytes=gpu_memory_bytes,
            kind=kinds.get(place.profileId),
        ),
        profile_id=place.profileId,
        start=place.placement.start,
        size=place.placement.size,
        memory_bytes=attributes.memorySizeMB * MIB,
        multiprocessors=attributes.multiprocessorCount,
        copy_engines=attributes.sharedCopyEngineCount,
        decoders=attributes.sharedDecoderCount,
        encoders=attributes.sharedEncoderCount,
        jpeg_engines=attributes.sharedJpegCount,
        ofa_engines=attributes.sharedOfaCount,
    )
    return mig, attributes.computeInstanceSliceCount
