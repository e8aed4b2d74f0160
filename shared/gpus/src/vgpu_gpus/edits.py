"""CDI container edits (device nodes, mounts, environment variables and hooks) as values, and their encoding in a CDI spec.

Other modules write the spec files. Source: CDI specification, containerEdits.
"""

import json
import platform
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from vgpu_state.container_abi import Mount
from vgpu_state.ids import GpuUuid, MigUuid

CDI_VERSION = "0.5.0"  # the lowest that lets a device's name begin with a digit and a node have a hostPath
GPU_NODE = re.compile(r"/dev/nvidia(\d+)\Z", re.ASCII)
# Where containers see the driver's libraries. Every loader searches one of these by default, so no container needs
# LD_LIBRARY_PATH: Red Hat, SUSE and Arch the first, Debian and Ubuntu the second, musl the third.
LIBRARY_DIRS = ("/usr/lib64", f"/usr/lib/{platform.machine()}-linux-gnu", "/usr/lib")
# Triton, PyTorch's compiler, does not use the loader. Without this variable it searches ld.so.cache for the driver, and only a
# hook updates that cache.
DRIVER_ENV = (("TRITON_LIBCUDA_PATH", LIBRARY_DIRS[0]),)


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceNode:
    """A device node: its path in the container and on the host.

    `numbers` (major, minor) is set only for a character device that has no node on the host. `mode` replaces the
    host's permissions in the container.
    """

    path: str
    host_path: str
    numbers: tuple[int, int] | None = None
    mode: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class CdiHook:
    """A program of the host that the runtime runs after it has mounted the container's files. `args` starts with argv[0]."""

    path: str
    args: tuple[str, ...]
    env: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Edits:
    """Mounts, environment variables and hooks to add to a container. `env` holds pairs of name and value."""

    mounts: tuple[Mount, ...] = ()
    env: tuple[tuple[str, str], ...] = ()
    hooks: tuple[CdiHook, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeFiles:
    """The driver's files on this node that containers need.

    `control_nodes` are the device nodes that every GPU needs. `caps_by_mig` has the two nodes that open a MIG device: of its GPU
    instance and of its compute instance. `graphics_by_gpu` has the nodes for rendering and display. `libraries` are the mounts
    of the driver's libraries and other files.
    """

    control_nodes: tuple[DeviceNode, ...] = ()
    node_by_gpu: dict[GpuUuid, DeviceNode] = field(default_factory=dict)
    caps_by_mig: dict[MigUuid, tuple[DeviceNode, ...]] = field(default_factory=dict)
    graphics_by_gpu: dict[GpuUuid, tuple[DeviceNode, ...]] = field(default_factory=dict)
    libraries: tuple[Mount, ...] = ()
    hooks: tuple[CdiHook, ...] = ()
    mig_monitor: DeviceNode | None = None  # lets a process read all instances of a GPU in MIG mode

    def nodes_of(self, gpu: GpuUuid, mig: MigUuid | None = None) -> tuple[DeviceNode, ...]:
        """The device nodes that open a whole GPU, or a MIG device of it.

        Raises:
            KeyError: one of the nodes does not exist.
        """
        return (self.node_by_gpu[gpu], *(self.graphics_by_gpu.get(gpu, ()) if mig is None else self.caps_by_mig[mig]))

    def driver_edits(self) -> Edits:
        """Returns the driver's mounts, variables and hooks. Empty if the node has no libraries, so the image's stay in use."""
        if not self.libraries:
            return Edits()
        # `void` keeps the legacy NVIDIA hook, where one is installed, from adding every GPU.
        env = (("NVIDIA_VISIBLE_DEVICES", "void"), *DRIVER_ENV)
        return Edits(mounts=self.libraries, env=env, hooks=self.hooks)


def encode_edits(edits: Iterable[Edits], *, nodes: Iterable[DeviceNode]) -> dict[str, Any]:
    """Returns the `containerEdits` of a CDI spec that combines these edits and device nodes."""
    all_edits = tuple(edits)
    hooks = [_hook(hook) for edit in all_edits for hook in edit.hooks]
    return {
        "env": [f"{name}={value}" for edit in all_edits for name, value in edit.env],
        "deviceNodes": [_node(node) for node in nodes],
        "mounts": [_mount(mount) for edit in all_edits for mount in edit.mounts],
        **({"hooks": hooks} if hooks else {}),
    }


def encode_document(fields: Mapping[str, Any]) -> bytes:
    """Encodes a CDI spec with these fields. Not indented: it has hundreds of mounts, and only compact JSON is encoded in C."""
    return json.dumps({"cdiVersion": CDI_VERSION, **fields}, separators=(",", ":")).encode()


def _hook(hook: CdiHook) -> dict[str, Any]:
    return {"hookName": "createContainer", "path": hook.path, "args": list(hook.args), "env": list(hook.env)}


def _node(node: DeviceNode) -> dict[str, Any]:
    if node.numbers is not None:
        return {"path": node.path, "type": "c", "major": node.numbers[0], "minor": node.numbers[1]}
    doc = {"path": node.path} if node.path == node.host_path else {"path": node.path, "hostPath": node.host_path}
    return doc if node.mode is None else {**doc, "fileMode": node.mode}


def _mount(mount: Mount) -> dict[str, Any]:
    # In a user namespace, crun crashes on a bind mount without a type.
    return {"hostPath": mount.source, "containerPath": mount.destination, "options": list(mount.options), "type": mount.type}
