"""Finds the NVIDIA driver's files on this node: libraries under the driver root, device nodes under the dev root.

The kernel driver chooses which device node opens a MIG instance. That is read from its files below /proc, never computed.
NVIDIA's container toolkit is optional: each library is mounted in the loaders' default directories, under every name that it is
opened by.
Source: nvidia-container-toolkit, pkg/nvcdi.
"""

import glob
import os
import platform
import re
import stat
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from vgpu_gpus.driver.catalog import WHOLE_DRIVER, Capabilities, DriverCapability
from vgpu_gpus.driver.mounts import find_mounts, find_mounts_with_usr_local
from vgpu_gpus.driver.root import LIBRARY_SEARCH, LOADER_CACHE, NVML, DriverRoot
from vgpu_gpus.driver.toolkit import DEFAULT_TOOLKIT, ToolkitSettings, find_toolkit
from vgpu_gpus.edits import LIBRARY_DIRS, DeviceNode, NodeFiles
from vgpu_gpus.inventory import Gpu, Inventory, MigDevice
from vgpu_state.objects.driver_faults import DriverFault

_NEEDED_NODES = ("nvidiactl", "nvidia-uvm")
_CONTROL = (*_NEEDED_NODES, "nvidia-uvm-tools")  # the last one is for profilers
_NEEDED_LIBRARIES = ("libcuda.so", "libnvidia-ml.so")
_CAPABILITIES = "driver/nvidia/capabilities"
_CAPABILITY_MINOR = re.compile(r"^DeviceFileMinor:\s*(\d{1,7})\s*$", re.MULTILINE | re.ASCII)
_CAPABILITY_MAJOR = re.compile(r"^ *(\d{1,4}) nvidia-caps$", re.MULTILINE | re.ASCII)


@dataclass(frozen=True, slots=True, kw_only=True)
class NodePaths:
    """Where the driver, the device nodes and /proc are, as this process sees them. `dev_root` has `nvidiactl` in it.

    `host_driver_root` and `host_dev_root` are the same directories as the container runtime sees them: mounts and device nodes
    need these paths. Without `host_dev_root` the runtime sees the device nodes where we do. Below `icd_root` our pods mount the
    host's etc/OpenCL and etc/vulkan, since their driver root has only the host's /usr.
    """

    driver_root: Path
    host_driver_root: Path
    dev_root: Path
    proc_root: Path
    host_dev_root: Path | None = None
    icd_root: Path = Path("/host-icd")
    sys_root: Path = Path("/sys")
    toolkit: ToolkitSettings = DEFAULT_TOOLKIT

    def device_node(self, name: str) -> DeviceNode:
        """Returns the device node with this name below the dev root, whether it exists or not."""
        return DeviceNode(path=f"/dev/{name}", host_path=os.path.join(self.host_dev_root or self.dev_root, name))


def find_nvml(driver_root: Path) -> Path | None:
    """The path of NVML, the driver's management library. None when there is no driver under `driver_root`."""
    relative = DriverRoot(driver_root).find_library(NVML)
    return None if relative is None else driver_root / relative


def why_no_driver(driver_root: Path) -> str:
    """Returns the error message for a missing driver: where `find_nvml` searched, and which setting to change."""
    searched = ", ".join(name for name in LIBRARY_SEARCH if "-linux-gnu" not in name or platform.machine() in name)
    return (
        f"no {NVML} under {driver_root} (--driver-root): install the NVIDIA driver, or set driverRoot in the site settings or "
        f"Helm values; with the GPU Operator, add components/gpu-operator (Helm: components.gpu-operator=true): "
        f"docs/operate/driver.md; searched {searched} and the paths in {LOADER_CACHE}"
    )


def find_node_files(
    inventory: Inventory,
    paths: NodePaths,
    capabilities: Capabilities = WHOLE_DRIVER,
    *,
    cached_dirs: Sequence[str] = (),
    root_at: Callable[[Path], DriverRoot] = DriverRoot,
) -> NodeFiles:
    """The device nodes, files and hooks that exist now. A GPU or a MIG device without its device nodes is left out.

    `cached_dirs` are directories in the container that the loader's cache lists before the driver's. With `DriverRoots.at`
    as `root_at`, earlier searches are reused.
    """
    # The host's ICD files describe the host's driver, not one below another root.
    icd_root = root_at(paths.icd_root) if paths.host_driver_root == Path("/") else None
    root = root_at(paths.driver_root)
    toolkit = find_toolkit(paths.toolkit, root, driver_root=paths.driver_root, host_driver_root=paths.host_driver_root)
    # With the hook, the loader's cache selects libcuda. /usr/local/nvidia would override it, and disable forward compatibility.
    find = find_mounts if toolkit and toolkit.updates_loader_cache else find_mounts_with_usr_local
    dev_root = paths.dev_root
    return NodeFiles(
        control_nodes=tuple(paths.device_node(name) for name in _CONTROL if os.path.exists(os.path.join(dev_root, name))),
        node_by_gpu={
            gpu.uuid: paths.device_node(f"nvidia{gpu.minor}")
            for gpu in inventory.gpus
            if os.path.exists(os.path.join(dev_root, f"nvidia{gpu.minor}"))
        },
        caps_by_mig={
            mig.uuid: nodes for gpu in inventory.gpus for mig in gpu.mig_devices if (nodes := _capability_nodes(gpu, mig, paths))
        },
        graphics_by_gpu={gpu.uuid: nodes for gpu in inventory.gpus if (nodes := _graphics_nodes(gpu, paths, capabilities))},
        libraries=find(root, inventory.driver_version, capabilities, host_root=paths.host_driver_root, icd_root=icd_root),
        hooks=() if toolkit is None else toolkit.hooks(inventory, (*cached_dirs, LIBRARY_DIRS[0])),
        mig_monitor=_capability_node(paths.proc_root / _CAPABILITIES / "mig/monitor", paths),
    )


def why_cuda_fails(version: str, paths: NodePaths, *, root_at: Callable[[Path], DriverRoot] = DriverRoot) -> str | None:
    """Why no program for CUDA can start on this node, and what to do. None if it has all files that each of them needs."""
    if why := why_nodes_missing(paths):
        return why
    root = root_at(paths.driver_root)
    if all(root.find_library(f"{name}.{version}") for name in _NEEDED_LIBRARIES):
        return None
    fault = DriverFault.MISMATCH if root.find_library("libcuda.so.1") else DriverFault.MISSING
    return (
        f"the driver's libraries of version {version} are not under {paths.driver_root} (--driver-root); NVML still reports "
        f"{version}: {fault.message}"
    )


def why_nodes_missing(paths: NodePaths) -> str | None:
    """Which of the device nodes that every CUDA program opens are missing, and what to do. None if all exist."""
    if missing := [f"{paths.dev_root}/{name}" for name in _NEEDED_NODES if not (paths.dev_root / name).exists()]:
        return (
            f"{' and '.join(missing)} must exist, or CUDA does not start in any container; run `nvidia-modprobe -u -c=0` on the "
            "node as root"
        )
    return None


def unlinked_nodes(dev_root: Path) -> tuple[str, ...]:
    """The driver's device nodes that have no link in /dev/char, by their names below `dev_root`.

    systemd's `daemon-reload` takes such a device from running containers, if runc was older than 1.1.7 when it started them.
    Source: github.com/opencontainers/runc, issue 3708.
    """
    if (dev_root.parent / "usr").is_dir() and dev_root != Path("/dev") and not (dev_root / "char").is_dir():
        return ()  # the /dev of a driver container: the links are in the host's /dev, which this process does not see
    names = glob.glob("nvidia*", root_dir=dev_root) + glob.glob("nvidia-caps/*", root_dir=dev_root)
    return tuple(sorted(name for name in names if _lacks_link(dev_root / name, dev_root)))


def _lacks_link(node: Path, dev_root: Path) -> bool:
    try:
        status = node.stat()
    except FileNotFoundError:  # removed since it was listed
        return False
    number = f"{os.major(status.st_rdev)}:{os.minor(status.st_rdev)}"
    return stat.S_ISCHR(status.st_mode) and not (dev_root / "char" / number).exists()


def _graphics_nodes(gpu: Gpu, paths: NodePaths, capabilities: Capabilities) -> tuple[DeviceNode, ...]:
    """The GPU's own DRM nodes, and the node for mode setting. Only sysfs knows which DRM nodes belong to which GPU."""
    names = []
    if gpu.traits.pci_bus_id is not None:
        with suppress(OSError):  # the kernel module nvidia-drm is optional
            names = [f"dri/{name}" for name in os.listdir(f"{paths.sys_root}/bus/pci/devices/{gpu.traits.pci_bus_id}/drm")]
    return tuple(
        # On the host only the groups render and video may open DRM nodes. A container's user is in neither.
        replace(paths.device_node(name), mode=0o666)
        for name in (*sorted(names), "nvidia-modeset")
        if (DriverCapability.GRAPHICS if name.startswith("dri/render") else DriverCapability.DISPLAY) in capabilities
        and os.path.exists(f"{paths.dev_root}/{name}")
    )


def _capability_nodes(gpu: Gpu, mig: MigDevice, paths: NodePaths) -> tuple[DeviceNode, ...]:
    """The device nodes of the GPU instance and of the compute instance. Empty where one of the two is missing."""
    instance = f"gpu{gpu.minor}/mig/gi{mig.gpu_instance}"
    files = [paths.proc_root / _CAPABILITIES / f"{instance}{ci}/access" for ci in ("", f"/ci{mig.compute_instance}")]
    nodes = tuple(node for file in files if (node := _capability_node(file, paths)))
    return nodes if len(nodes) == len(files) else ()


def _capability_node(file: Path, paths: NodePaths) -> DeviceNode | None:
    """The device node that a capability file names. A MIG device that was created in a container has none on the host.

    Source: the NVIDIA kernel driver; the file has the line "DeviceFileMinor: 12" and two on the node's mode.
    """
    minor = _capability_minor(file, paths.proc_root)
    if minor is None:
        return None
    name = f"nvidia-caps/nvidia-cap{minor}"
    if (paths.dev_root / name).exists():
        return paths.device_node(name)
    major = _read_number(paths.proc_root / "devices", _CAPABILITY_MAJOR)
    return None if major is None else replace(paths.device_node(name), numbers=(major, minor))


def _capability_minor(file: Path, proc_root: Path) -> int | None:
    """NVIDIA's legacy runtime hook hides the capability files. The driver also has a table of all minors, which stays visible.

    Source: open-gpu-kernel-modules, kernel-open/nvidia/nv-caps.c; its lines are like "monitor 2" and "gpu0/gi1/ci0/access 13".
    """
    root = proc_root / _CAPABILITIES
    if os.path.isdir(root):
        return _read_number(file, _CAPABILITY_MINOR)
    name = str(file.relative_to(root)).replace("mig/", "")
    return _read_number(proc_root / "driver/nvidia-caps/mig-minors", re.compile(rf"^{name} (\d{{1,7}})$", re.MULTILINE))


def _read_number(path: Path, pattern: re.Pattern[str]) -> int | None:
    try:
        match = pattern.search(path.read_text(errors="replace"))
    except OSError:
        return None
    return int(match.group(1)) if match else None
