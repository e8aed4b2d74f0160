"""Finds the files of this node that containers with a GPU get."""

import glob
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from vgpu_device.answers.host_files import ExtraFiles, HostFiles
from vgpu_device.settings.values import Extra, Settings
from vgpu_gpus.driver.toolkit import DEFAULT_TOOLKIT, ToolkitSettings
from vgpu_gpus.driver_files import NodePaths, find_node_files, why_cuda_fails, why_nodes_missing
from vgpu_gpus.edits import DeviceNode
from vgpu_gpus.inventory import Inventory
from vgpu_state.container_abi import Mount

_DISPLAY_NODE = "nvidia-modeset"
_IMEX_CHANNEL = "nvidia-caps-imex-channels/channel"
# Source: nvidia-container-toolkit, internal/discover: gds.go, mofed.go, gdrcopy.go.
_EXTRA_NODES = {
    Extra.GDRCOPY: ("gdrdrv",),
    Extra.GDS: ("nvidia-fs*",),
    Extra.MOFED: ("infiniband/uverbs*", "infiniband/rdma_cm"),
}
_EXTRA_MOUNTS = {Extra.GDS: ("run/udev", "etc/cufile.json")}


def node_paths(
    settings: Settings, *, proc_root: Path, own_root: Path = Path("/"), toolkit: ToolkitSettings = DEFAULT_TOOLKIT
) -> NodePaths:
    """Where this process finds the driver. The host's driver root is mounted into our container, or is our own root.

    `own_root` is the root directory of this process.
    """
    mounted = own_root / settings.container_driver_root.relative_to("/")
    driver_root = mounted if mounted.is_dir() else own_root / settings.driver_root.relative_to("/")
    dev_root = driver_root / "dev"
    return NodePaths(
        driver_root=driver_root,
        host_driver_root=Path(settings.driver_root),
        dev_root=dev_root if dev_root.is_dir() else own_root / "dev",
        proc_root=proc_root,
        host_dev_root=Path(settings.dev_root / "dev"),
        toolkit=replace(toolkit, disabled_hooks=toolkit.disabled_hooks | settings.disabled_hooks),
    )


def find_host_files(inventory: Inventory, settings: Settings, paths: NodePaths, *, dev: Path = Path("/dev")) -> HostFiles:
    """The files that exist now. What is missing is left out.

    A driver that runs in a container has only the GPUs' device nodes below its root. Those of other drivers are in `dev`.
    """
    places = (paths, replace(paths, dev_root=dev, host_dev_root=Path("/dev")))
    extras = {}
    for extra in sorted(settings.extras):
        if nodes := next((place_nodes for place in places if (place_nodes := _nodes(place, _EXTRA_NODES[extra]))), ()):
            extras[extra] = ExtraFiles(nodes=nodes, mounts=_mounts(paths, _EXTRA_MOUNTS.get(extra, ())))
    channels = {number: _nodes(paths, (f"{_IMEX_CHANNEL}{number}",)) for number in settings.imex_channels}
    return HostFiles(
        driver=find_node_files(inventory, paths),
        why_cuda_fails=why_cuda_fails(inventory.driver_version, paths),
        why_nodes_missing=why_nodes_missing(paths),
        display_nodes=_nodes(paths, (_DISPLAY_NODE,)),
        extras=extras,
        imex_channels={number: nodes[0] for number, nodes in channels.items() if nodes},
    )


def _nodes(paths: NodePaths, patterns: Iterable[str]) -> tuple[DeviceNode, ...]:
    names = (name for pattern in patterns for name in sorted(glob.glob(pattern, root_dir=paths.dev_root)))
    return tuple(paths.device_node(name) for name in names if (paths.dev_root / name).exists())


def _mounts(paths: NodePaths, names: Iterable[str]) -> tuple[Mount, ...]:
    existing = (name for name in names if (paths.driver_root / name).exists())
    return tuple(Mount(destination=f"/{name}", source=str(paths.host_driver_root / name)) for name in existing)
