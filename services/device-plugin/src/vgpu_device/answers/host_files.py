"""What this node has for containers with a GPU, as a value: files of the driver, and of technologies beside the GPUs."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from vgpu_device.resources.values import Device
from vgpu_device.settings.values import Extra
from vgpu_gpus.edits import DeviceNode, NodeFiles
from vgpu_state.container_abi import Mount


@dataclass(frozen=True, slots=True, kw_only=True)
class ExtraFiles:
    """The device nodes of a technology, at least one, and what its programs need beside them."""

    nodes: tuple[DeviceNode, ...]
    mounts: tuple[Mount, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class HostFiles:
    """The files that exist now. `extras` and `imex_channels` have only what the settings ask for.

    `display_nodes` are control nodes that only programs with a display or graphics need. `why_cuda_fails` says why no program for
    CUDA can start with these files, and `why_nodes_missing` the same if a control node is the reason.
    """

    driver: NodeFiles
    why_cuda_fails: str | None = None
    why_nodes_missing: str | None = None
    display_nodes: tuple[DeviceNode, ...] = ()
    extras: Mapping[Extra, ExtraFiles] = field(default_factory=dict)
    imex_channels: Mapping[int, DeviceNode] = field(default_factory=dict)

    def nodes_of(self, device: Device) -> tuple[DeviceNode, ...]:
        """The device nodes that open a device. Empty if one of them is missing."""
        mig = None if device.mig is None else device.mig.uuid
        try:
            return self.driver.nodes_of(device.gpu.uuid, mig)
        except KeyError:
            return ()
