"""Finds this machine's driver and the GPU to check, with the readers that the services use."""

import os
import platform
from dataclasses import dataclass
from pathlib import Path

from vgpu_gpus.driver.root import NVML
from vgpu_gpus.driver_files import NodePaths, find_nvml
from vgpu_gpus.inventory import Gpu, Inventory
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_gpus.nvml.reader import NvmlReader
from vgpu_gpus.readings import GpuSnapshot
from vgpu_state.errors import NotReady

_ROOTS = (Path("/"), Path("/run/nvidia/driver"))  # the second is the GPU Operator's
_NVIDIA_SMI = "check that `nvidia-smi` lists a GPU: docs/operate/driver.md"
_WSL = "WSL is not supported; run the check on a Linux machine: docs/reference/compatibility.md"


class CannotCheck(Exception):
    """Raised if the check cannot run. The message is for the user."""


class DriverUnavailable(CannotCheck):
    """Raised if the machine is at fault, not the user's input. The run then still gets a report."""

    def __init__(self, problem: str, remedy: str) -> None:
        super().__init__(f"{problem}; {remedy}")
        self.problem, self.remedy = problem, remedy


@dataclass(frozen=True, slots=True, kw_only=True)
class Machine:
    """This machine's driver and the selected GPU.

    `snapshot` has the GPUs from before the check started any process. `nvml` has an open session.
    """

    paths: NodePaths
    library_dir: Path
    nvml: NvmlLibrary
    snapshot: GpuSnapshot
    gpu: Gpu


def open_machine() -> Machine:
    """Opens the driver and selects the GPU.

    Raises:
        DriverUnavailable: there is no driver, or it cannot read the GPU.
        CannotCheck: the user must select exactly one GPU.
    """
    library = _find_library()
    # The outermost directory that dra-plugin could have as its driver root.
    root = next(
        parent for parent in reversed(library.parents) if (candidate := find_nvml(parent)) and candidate.samefile(library)
    )
    nvml = NvmlLibrary(root)
    try:
        snapshot = NvmlReader(nvml, sys_root=_find_beside(library, "sys", "module/nvidia")).poll()
    except NotReady as exc:
        is_wsl = library.parent.match("usr/lib/wsl/*") or "microsoft" in platform.release().lower()
        raise DriverUnavailable(f"the NVIDIA driver does not work: {exc}", _WSL if is_wsl else _NVIDIA_SMI) from exc
    dev_root = _find_beside(library, "dev", "nvidiactl")
    return Machine(
        paths=NodePaths(driver_root=root, host_driver_root=root, dev_root=dev_root, proc_root=Path("/proc")),
        library_dir=library.parent,
        nvml=nvml,
        snapshot=snapshot,
        gpu=_select_gpu(snapshot.inventory, os.environ.get("CUDA_VISIBLE_DEVICES")),
    )


def _find_library() -> Path:
    """Finds NVML. LD_LIBRARY_PATH comes first, as for the loader: hosted notebooks keep the driver in their own directory."""
    listed = [Path(entry).absolute() for entry in os.environ.get("LD_LIBRARY_PATH", "").split(":") if entry]
    # A directory may only link to the driver's files, as on NixOS. `find_nvml` follows no link out of its root.
    roots = [root for entry in listed for root in (entry, Path(os.path.realpath(entry / NVML)).parent)]
    if library := next(filter(None, map(find_nvml, (*roots, *_ROOTS))), None):
        return library
    raise DriverUnavailable(
        f"no NVIDIA driver: {NVML} is not in the system's library directories or in LD_LIBRARY_PATH",
        "install the driver, give the container a GPU, or select a GPU runtime for the notebook",
    )


def _find_beside(library: Path, name: str, entry: str) -> Path:
    """Returns the directory /dev or /sys of the innermost root around the library that has the driver's entry in it."""
    return next((root / name for root in library.parents if os.path.exists(root / name / entry)), Path("/", name))


def _select_gpu(inventory: Inventory, selection: str | None) -> Gpu:
    """Returns the GPU to check. The user must choose among several, because the check loads it, and others may be using it."""
    chosen = [gpu for gpu in inventory.gpus if selection is None or any(_is_named(gpu, name) for name in selection.split(","))]
    if len(chosen) == 1:
        return chosen[0]
    if not chosen and inventory.unreadable:
        raise DriverUnavailable(f"NVML cannot read the selected GPU: {'; '.join(inventory.unreadable)}", _NVIDIA_SMI)
    listed = ", ".join(f"{gpu.index} ({gpu.name})" for gpu in inventory.gpus)
    count = len(chosen) or "no"
    problem = f"this machine has {count} GPUs" if selection is None else f"CUDA_VISIBLE_DEVICES selects {count} GPUs"
    example = f"CUDA_VISIBLE_DEVICES={inventory.gpus[0].index}"
    raise CannotCheck(f"{problem}, and the check tests one; select an idle one, such as with {example}. The GPUs are {listed}")


def _is_named(gpu: Gpu, name: str) -> bool:
    """Returns whether the name selects the GPU: by nvidia-smi's index, or as in CUDA by a prefix of its UUID."""
    return name == str(gpu.index) or (name.startswith("GPU-") and gpu.uuid.startswith(name))
