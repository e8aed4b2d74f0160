"""The node's files for GPU containers, as a value: those of the driver, and of related technologies such as GDS."""

from collections.abc import Mapping
from dataclasses import dataclass

from vgpu_device.resources.values import Device
from vgpu_device.settings.values import Extra
from vgpu_gpus.edits import DeviceNode, NodeFiles
from vgpu_state.container_abi import Mount


@dataclass(frozen=True, slots=True, kw_only=True)
class ExtraFiles:
    """The device nodes of a related technology (at least one), and the mounts that its programs need."""

    nodes: tuple[DeviceNode, ...]
    mounts: tuple[Mount, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class HostFiles:
    """The files that exist now. `extras` and `imex_channels` have only what the settings enable.

    `display_nodes` are control nodes that only graphics programs need. `why_cuda_fails` is why no CUDA program can start with
    these files. `why_nodes_missing` is that reason if a control node is missing.
    """

    driver: NodeFiles
    why_cuda_fails: str | None
    why_nodes_missing: str | None
    display_nodes: tuple[DeviceNode, ...]
    extras: Mapping[Extra, ExtraFiles]
    imex_channels: Mapping[int, DeviceNode]

    def nodes_of(self, device: Device) -> tuple[DeviceNode, ...]:
        """The device nodes that are needed to use a device. Empty if one of them is missing."""
        mig = None if device.mig is None else device.mig.uuid
        try:
            return self.driver.nodes_of(device.gpu.uuid, mig)
        except KeyError:
            return ()
