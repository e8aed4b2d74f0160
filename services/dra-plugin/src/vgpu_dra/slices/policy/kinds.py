"""Whether a GPU is published for shares, whole or both, also while claims may still hold it in the other kind. Pure.

The scheduler sees a conflict between `vgpu-N` and `gpu-N` only if both are published with counters. It charges nothing for an
allocated device that is no longer published (kubernetes#140806).

Source: k8s.io/dynamic-resource-allocation, structured/internal/incubating/allocator_incubating.go, checkAvailableCounters.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from vgpu_dra.settings import PublishSettings
from vgpu_dra.slices.policy.features import Features
from vgpu_dra.slices.policy.slice_documents import Document
from vgpu_gpus.inventory import Gpu, is_share_device
from vgpu_state import driver
from vgpu_state.claims import DeviceKind
from vgpu_state.ids import DeviceName

_BOTH = (DeviceKind.VGPU, DeviceKind.GPU)


@dataclass(frozen=True, slots=True, kw_only=True)
class PublishedKinds:
    """How one GPU is published. The device `retired` gets no new claims. `withheld` says why the pool's kind is missing."""

    kinds: tuple[DeviceKind, ...]
    has_counters: bool
    retired: DeviceName | None = None
    withheld: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredDevices:
    """The devices in a node's ResourceSlices. Those in `retired` have the taint that blocks new claims."""

    has_slices: bool
    devices: frozenset[DeviceName]
    retired: frozenset[DeviceName]


def parse_published(specs: Sequence[Document]) -> StoredDevices:
    """What the specs of a node's ResourceSlices contain."""
    devices = [device for spec in specs for device in spec.get("devices") or ()]
    retired = (
        device for device in devices if any(taint["key"] == driver.RETIRED_KIND_TAINT for taint in device.get("taints") or ())
    )
    return StoredDevices(
        has_slices=bool(specs),
        devices=frozenset(device["name"] for device in devices),
        retired=frozenset(device["name"] for device in retired),
    )


def single_kind(settings: PublishSettings, features: Features) -> DeviceKind | None:
    """The one kind that the pool or a cluster without counters restricts the node to. None if there is no such restriction."""
    if settings.kind is None and settings.has_shares and not features.has_counters:
        return settings.kind_without_counters
    return settings.kind


def conflicts(device: DeviceName, kind: DeviceKind, gpus: Collection[Gpu]) -> bool:
    """Whether the device is of the other kind. Its GPU may be missing. A GPU without a memory size is always published whole."""
    if kind is DeviceKind.GPU:
        return is_share_device(device)
    return device.removeprefix("gpu-").isdigit() and all(gpu.memory_bytes for gpu in gpus if gpu.whole_device == device)


def plan_kinds(gpu: Gpu, *, settings: PublishSettings, features: Features, used: Collection[DeviceName]) -> PublishedKinds:
    """The forms of a GPU. `used` are the devices of prepared claims."""
    kind = single_kind(settings, features)
    if kind is None:
        return PublishedKinds(kinds=_BOTH if settings.has_shares else (DeviceKind.GPU,), has_counters=features.has_counters)
    if not gpu.memory_bytes:  # it has no shares that could conflict with the whole GPU
        return PublishedKinds(kinds=_BOTH if kind is DeviceKind.VGPU else (kind,), has_counters=False)
    other_device = gpu.whole_device if kind is DeviceKind.VGPU else gpu.vgpu_device
    if gpu.is_mig or not (settings.is_switching or other_device in settings.allocated):
        return PublishedKinds(kinds=(kind,), has_counters=False)
    if features.has_counters and features.has_taints:
        return PublishedKinds(kinds=_BOTH, has_counters=True, retired=other_device)
    is_held = other_device in settings.allocated or other_device in used
    until = (
        f"the claims on {other_device} are released" if is_held else f"the node has checked that no claim holds {other_device}"
    )
    return PublishedKinds(
        kinds=tuple(other_kind for other_kind in _BOTH if other_kind is not kind) if is_held and features.has_taints else (),
        has_counters=False,
        retired=other_device,
        withheld=f"GPU {gpu.uuid}: it is published as {kind} when {until}",
    )
