"""Finds this machine's driver and the GPU to check, with the readers that the services use."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path

from vgpu_gpus.driver.root import NVML
from vgpu_gpus.driver_files import NodePaths, find_nvml
from vgpu_gpus.inventory import Gpu, Inventory
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_gpus.nvml.reader import NvmlReader
from vgpu_gpus.readings import Look
from vgpu_state.errors import NotReady

_ROOTS = (Path("/"), Path("/run/nvidia/driver"))  # the second is the GPU Operator's


class CannotCheck(Exception):
    """Raised with a message for the user."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Machine:
    """`look` was taken before the check started any process. `nvml` has an open session."""

    paths: NodePaths
    library_dir: Path
    nvml: NvmlLibrary
    look: Look
    gpu: Gpu


def open_machine() -> Machine:
    """Raises CannotCheck without a working driver, or unless exactly one GPU is selected."""
    library = _find_library()
    # The outermost directory that dra-plugin could have as its driver root.
    root = next(one for one in reversed(library.parents) if (found := find_nvml(one)) and found.samefile(library))
    dev_root = next((one / "dev" for one in library.parents if (one / "dev/nvidiactl").exists()), Path("/dev"))
    nvml = NvmlLibrary(root)
    try:
        look = NvmlReader(nvml).look()
    except NotReady as exc:
        raise CannotCheck(f"the NVIDIA driver does not work: {exc}; check that `nvidia-smi` lists a GPU") from exc
    return Machine(
        paths=NodePaths(driver_root=root, host_driver_root=root, dev_root=dev_root, proc_root=Path("/proc")),
        library_dir=library.parent,
        nvml=nvml,
        look=look,
        gpu=_select_gpu(look.inventory, os.environ.get("CUDA_VISIBLE_DEVICES")),
    )


def _find_library() -> Path:
    """LD_LIBRARY_PATH comes first, as for the loader: hosted notebooks keep the driver in a directory of their own."""
    listed = [Path(one).absolute() for one in os.environ.get("LD_LIBRARY_PATH", "").split(":") if one]
    if found := next(filter(None, map(find_nvml, (*listed, *_ROOTS))), None):
        return found
    raise CannotCheck(
        f"no NVIDIA driver: {NVML} is not in the system's library directories or in LD_LIBRARY_PATH; install the driver, "
        "give the container a GPU, or select a GPU runtime for the notebook"
    )


def _select_gpu(inventory: Inventory, selection: str | None) -> Gpu:
    """The user must choose among several, because the check loads the GPU, and others may be using it."""
    chosen = [gpu for gpu in inventory.gpus if selection is None or any(_is_named(gpu, name) for name in selection.split(","))]
    if len(chosen) == 1:
        return chosen[0]
    listed = ", ".join(f"{gpu.index} ({gpu.name})" for gpu in inventory.gpus)
    count = len(chosen) or "no"
    problem = f"this machine has {count} GPUs" if selection is None else f"CUDA_VISIBLE_DEVICES selects {count} GPUs"
    example = f"CUDA_VISIBLE_DEVICES={inventory.gpus[0].index}"
    raise CannotCheck(f"{problem}, and the check tests one; select an idle one, such as with {example}. The GPUs are {listed}")


def _is_named(gpu: Gpu, name: str) -> bool:
    """An index is nvidia-smi's. As in CUDA, the beginning of a UUID is enough."""
    return name == str(gpu.index) or (name.startswith("GPU-") and gpu.uuid.startswith(name))
