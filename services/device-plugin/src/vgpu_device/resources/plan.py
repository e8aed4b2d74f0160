"""Decides which resources a node has: whole GPUs, and MIG devices by the MIG strategy, each once or in replicas.

A problem withholds only the devices that it affects. All others are advertised.
Source: k8s-device-plugin, internal/rm/device_map.go.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Container, Sequence
from dataclasses import dataclass

from vgpu_device.resources import kubelet_limit, mps_limits
from vgpu_device.resources.values import Device, Resource
from vgpu_device.settings.values import GPU, RESOURCE_DOMAIN, SHARED_SUFFIX, MigStrategy, Settings, Sharing, SharingKind
from vgpu_gpus.inventory import Gpu, Inventory, MigDevice
from vgpu_state.ids import GpuUuid

_PART_OF_INSTANCE = re.compile(r"\d+c\.", re.ASCII)  # "1c.3g.40gb": a compute instance that is smaller than its GPU instance


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The resources to advertise, and a message for each GPU, MIG device or resource that cannot be advertised as configured."""

    resources: tuple[Resource, ...]
    faults: tuple[str, ...] = ()
    oversized: tuple[str, ...] = ()  # those faults that are about a limit of kubelet


def plan_resources(inventory: Inventory, settings: Settings, *, ours: Container[GpuUuid]) -> Plan:
    """The resources of the GPUs that are `ours`. Whole GPUs come first, and devices are in the order of their indexes."""
    gpus = [gpu for gpu in inventory.gpus if gpu.uuid in ours]
    strategy = settings.mig_strategy
    if strategy is MigStrategy.SINGLE and (why := _why_not_uniform(gpus)):
        return Plan(resources=(), faults=(f"no {GPU} is advertised: {why}",))
    devices: defaultdict[str, list[Device]] = defaultdict(list)
    faults = [why for gpu in gpus if (why := _why_unusable(gpu, strategy))]
    for device in (device for gpu in gpus for device in _used_as(gpu, strategy)):
        if strategy is MigStrategy.MIXED and (why := _why_nameless(device)):
            faults.append(why)
        else:
            devices[_resource_of(device, strategy)].append(device)
    resources, oversized = [], []
    for name in sorted(devices, key=lambda name: name != GPU):
        resource = _resource(name, devices[name], settings.sharing)
        # Without MPS, a pod that requests a share would get the whole GPU.
        if resource.shared_by is SharingKind.MPS and (why := mps_limits.why_not_shared(resource)):
            faults.append(f"no {resource.name} is advertised: {why}")
        elif why := kubelet_limit.why_too_large(resource):
            oversized.append(f"no {resource.name} is advertised: {why}")
        else:
            resources.append(resource)
    return Plan(resources=tuple(resources), faults=(*faults, *oversized), oversized=tuple(oversized))


def whole_gpu(gpu: Gpu) -> Device:
    return Device(gpu=gpu, index=str(gpu.index))


def mig_devices(gpu: Gpu) -> tuple[Device, ...]:
    """The MIG devices of the GPU, in the order of their indexes."""
    in_order = sorted(gpu.mig_devices, key=lambda mig: mig.index)
    return tuple(Device(gpu=gpu, index=f"{gpu.index}:{mig.index}", mig=mig) for mig in in_order)


def _used_as(gpu: Gpu, strategy: MigStrategy) -> tuple[Device, ...]:
    return mig_devices(gpu) if gpu.is_mig and strategy is not MigStrategy.NONE else (whole_gpu(gpu),)


def _resource_of(device: Device, strategy: MigStrategy) -> str:
    if device.mig is None or strategy is not MigStrategy.MIXED:
        return GPU
    return f"{RESOURCE_DOMAIN}/mig-{device.mig.profile.replace('+', '.')}"


def _why_not_uniform(gpus: Sequence[Gpu]) -> str | None:
    """Returns why the strategy `single` cannot put all devices into one resource: they differ, and pods could not choose."""
    split = [str(gpu.index) for gpu in gpus if gpu.is_mig]
    whole = [str(gpu.index) for gpu in gpus if not gpu.is_mig]
    if split and whole:
        return (
            f"migStrategy is single, and MIG mode is on for GPU {', '.join(split)} and off for GPU {', '.join(whole)}; make it "
            "the same for all, or set migStrategy to mixed"
        )
    migs = [mig for gpu in gpus for mig in gpu.mig_devices]
    if len({_properties(mig) for mig in migs}) <= 1:
        return None
    counts = ", ".join(f"{count} × {profile}" for profile, count in sorted(Counter(mig.profile for mig in migs).items()))
    return (
        f"migStrategy is single, but the MIG devices have different profiles ({counts}); use one profile, or set migStrategy to "
        "mixed"
    )


def _properties(mig: MigDevice) -> tuple[object, ...]:
    """The properties of a MIG device that a program can observe. The same profile may differ in them between two models."""
    engines = (mig.copy_engines, mig.decoders, mig.encoders, mig.jpeg_engines, mig.ofa_engines)
    return (mig.profile, mig.memory_bytes, mig.multiprocessors, *engines)


def _why_unusable(gpu: Gpu, strategy: MigStrategy) -> str | None:
    """Why nothing can run on the GPU as it is advertised."""
    if not gpu.is_mig:
        return None
    if strategy is MigStrategy.NONE:
        return (
            f"GPU {gpu.index} is in MIG mode but is advertised as a whole GPU, because migStrategy is none: applications may "
            "find no usable device; set migStrategy to single or mixed, or disable MIG mode on the GPU"
        )
    if gpu.mig_devices:
        return None
    return (
        f"GPU {gpu.index} is not advertised: it is in MIG mode and has no MIG device; create some with `nvidia-smi mig -cgi`, "
        "or disable MIG mode"
    )


def _why_nameless(device: Device) -> str | None:
    if device.mig is None or not _PART_OF_INSTANCE.match(device.mig.profile):
        return None
    return (
        f"MIG device {device.index} is not advertised: its profile {device.mig.profile} covers only part of a GPU instance, for "
        "which migStrategy mixed has no resource; create a full-size compute instance"
    )


def _resource(name: str, devices: Sequence[Device], sharing: Sharing | None) -> Resource:
    if sharing is None or name not in sharing.replicas:
        return Resource(name=name, devices=tuple(devices))
    return Resource(
        name=f"{name}{SHARED_SUFFIX}" if sharing.renames else name,
        devices=tuple(devices),
        replicas=sharing.replicas[name],
        shared_by=sharing.kind,
        fails_above_one=sharing.fails_above_one,
    )
