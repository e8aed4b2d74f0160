"""Lists, creates and destroys the GPU instances of one GPU. These NVML calls require privileges: only gpu-setup makes them.

Every function raises NVMLError. Handles are pynvml's opaque pointers.
Source: nvml.h, Multi Instance GPU Management.
"""

import ctypes
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import pynvml

from vgpu_gpus.nvml import mig
from vgpu_gpus.setup.placements import MigPlacement

_MOST = 64  # of instances or placements in one list; no GPU has more than 8
_NO_PROFILE = frozenset({pynvml.NVML_ERROR_NOT_SUPPORTED, pynvml.NVML_ERROR_INVALID_ARGUMENT})


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuInstance:
    """A GPU instance, with or without a usable MIG device. `compute_instances` is how many it has."""

    id: int
    profile_id: int
    start: int
    size: int
    compute_instances: int

    @property
    def slices(self) -> frozenset[int]:
        return frozenset(range(self.start, self.start + self.size))


@dataclass(frozen=True, slots=True, kw_only=True)
class Profiles:
    """The MIG profiles of a GPU. They do not change while MIG mode is on. Source: nvml.h.

    `placements` has every profile at every start. By the board's ID of a profile, `kinds` has NVML's number, and `compute_ids`
    the compute instance profiles. Those can only be read from an instance, so `read_instances` adds them.
    """

    placements: tuple[MigPlacement, ...]
    kinds: Mapping[int, int]
    compute_ids: dict[int, list[int]] = field(default_factory=dict)


def read_profiles(gpu: Any, *, gpu_memory_bytes: int) -> Profiles:
    profiles = _gpu_profiles(gpu)
    placements = tuple(
        MigPlacement(
            profile=mig.profile_name(
                compute_slices=profile.sliceCount,
                slices=profile.sliceCount,
                memory_mib=profile.memorySizeMB,
                gpu_memory_bytes=gpu_memory_bytes,
                kind=kind,
            ),
            profile_id=profile.id,
            start=place.start,
            size=place.size,
            memory_bytes=profile.memorySizeMB << 20,
            multiprocessors=profile.multiprocessorCount,
            copy_engines=profile.copyEngineCount,
            decoders=profile.decoderCount,
            encoders=profile.encoderCount,
            jpeg_engines=profile.jpegCount,
            ofa_engines=profile.ofaCount,
        )
        for kind, profile in profiles.items()
        for place in read_places(gpu, profile.id)
    )
    return Profiles(placements=placements, kinds={profile.id: kind for kind, profile in profiles.items()})


def read_places(gpu: Any, profile_id: int) -> list[Any]:
    """NVML's possible placements of one profile, each with `start` and `size`. Empty if it does not support the profile."""
    try:
        ask = partial(pynvml.nvmlDeviceGetGpuInstancePossiblePlacements, gpu, profile_id)
        return _listed(ask, pynvml.c_nvmlGpuInstancePlacement_t)
    except pynvml.NVMLError_NotSupported:
        return []


def read_instances(gpu: Any, profiles: Profiles) -> tuple[GpuInstance, ...]:
    """All GPU instances. The list is complete, or the call fails."""
    instances = []
    for profile_id in profiles.kinds:
        for handle in _listed(partial(pynvml.nvmlDeviceGetGpuInstances, gpu, profile_id), pynvml.c_nvmlGpuInstance_t):
            if profile_id not in profiles.compute_ids:
                profiles.compute_ids[profile_id] = _compute_ids(handle)
            instances.append(
                _describe(handle, compute_instances=len(_compute_instances(handle, profiles.compute_ids[profile_id])))
            )
    return tuple(instances)


def create_gpu_instance(gpu: Any, placement: MigPlacement) -> Any:
    """The handle of a new GPU instance."""
    place = pynvml.c_nvmlGpuInstancePlacement_t(start=placement.start, size=placement.size)
    return pynvml.nvmlDeviceCreateGpuInstanceWithPlacement(gpu, placement.profile_id, ctypes.byref(place))


def create_compute_instance(handle: Any) -> None:
    """Fills the GPU instance with one compute instance. Which profile does that differs between boards."""
    largest = max(_compute_profiles(handle).values(), key=lambda profile: (profile.sliceCount, profile.multiprocessorCount))
    pynvml.nvmlGpuInstanceCreateComputeInstance(handle, largest.id)


def destroy(gpu: Any, instance_id: int) -> None:
    """Destroys the GPU instance after its compute instances."""
    handle = pynvml.nvmlDeviceGetGpuInstanceById(gpu, instance_id)
    for compute_instance in _compute_instances(handle, _compute_ids(handle)):
        pynvml.nvmlComputeInstanceDestroy(compute_instance)
    pynvml.nvmlGpuInstanceDestroy(handle)


def _describe(handle: Any, *, compute_instances: int) -> GpuInstance:
    info = pynvml.nvmlGpuInstanceGetInfo(handle)
    place = info.placement
    return GpuInstance(
        id=info.id, profile_id=info.profileId, start=place.start, size=place.size, compute_instances=compute_instances
    )


def _compute_instances(handle: Any, profile_ids: Iterable[int]) -> list[Any]:
    return [
        compute_instance
        for profile_id in profile_ids
        for compute_instance in _listed(
            partial(pynvml.nvmlGpuInstanceGetComputeInstances, handle, profile_id), pynvml.c_nvmlComputeInstance_t
        )
    ]


def _compute_ids(handle: Any) -> list[int]:
    return [profile.id for profile in _compute_profiles(handle).values()]


def _gpu_profiles(gpu: Any) -> dict[int, Any]:
    ask = partial(pynvml.nvmlDeviceGetGpuInstanceProfileInfo, gpu, version=1)
    return _profiles(ask, pynvml.NVML_GPU_INSTANCE_PROFILE_COUNT)


def _compute_profiles(handle: Any) -> dict[int, Any]:
    shared = pynvml.NVML_COMPUTE_INSTANCE_ENGINE_PROFILE_SHARED
    ask = partial(pynvml.nvmlGpuInstanceGetComputeInstanceProfileInfo, handle, engProfile=shared, version=1)
    return _profiles(ask, pynvml.NVML_COMPUTE_INSTANCE_PROFILE_COUNT)


def _profiles(ask: Callable[[int], Any], count: int) -> dict[int, Any]:
    """The profiles by NVML's number. Having none is an error: the instances, which are listed by profile, would seem gone."""
    profiles = {}
    for kind in range(count):
        try:
            profiles[kind] = ask(kind)
        except pynvml.NVMLError as exc:
            if exc.value not in _NO_PROFILE:
                raise
    if not profiles:
        raise pynvml.NVMLError(pynvml.NVML_ERROR_NOT_SUPPORTED)
    return profiles


def _listed(ask: Callable[[Any, Any], object], item: Any) -> list[Any]:
    items, count = (item * _MOST)(), ctypes.c_uint(_MOST)
    ask(items, ctypes.byref(count))
    return list(items[: count.value])
