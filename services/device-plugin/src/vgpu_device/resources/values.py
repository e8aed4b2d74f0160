"""A resource and its devices, as they are advertised to kubelet."""

from dataclasses import dataclass
from functools import cached_property

from vgpu_device.settings.values import SharingKind
from vgpu_gpus.inventory import Gpu, MigDevice
from vgpu_state.ids import GpuUuid, MigUuid

_REPLICA = "::"


@dataclass(frozen=True, slots=True, kw_only=True)
class Device:
    """A whole GPU, or a MIG device of it. `index` is "3" for a GPU, and "3:1" for the second MIG device of that GPU."""

    gpu: Gpu
    index: str
    mig: MigDevice | None = None

    @property
    def uuid(self) -> GpuUuid | MigUuid:
        return self.gpu.uuid if self.mig is None else self.mig.uuid


@dataclass(frozen=True, kw_only=True)
class Resource:
    """A resource, such as "nvidia.com/gpu", with its devices in the order of their indexes.

    `replicas` is how often each device is advertised. For an unshared resource it is 1, and `shared_by` is None.
    """

    name: str
    devices: tuple[Device, ...]
    replicas: int = 1
    shared_by: SharingKind | None = None
    fails_above_one: bool = False

    @cached_property
    def device_of(self) -> dict[str, Device]:
        """The device that each of kubelet's ids stands for. A replica's id is the UUID, "::" and a number from 0."""
        if self.shared_by is None:
            return {str(device.uuid): device for device in self.devices}
        return {f"{device.uuid}{_REPLICA}{number}": device for device in self.devices for number in range(self.replicas)}
