"""Locates the files that `make nvidia` puts into its cache folder."""

import os
from pathlib import Path

# The drivers in front of which the library is tested. `make test-library-platforms` names others.
DRIVERS = os.environ.get("VGPU_NVIDIA_DRIVERS", "535 550").split()


def toolkit_dir() -> Path:
    """The directory with nvidia-ctk, nvidia-cdi-hook and nvidia-container-runtime."""
    return _cached("toolkit")


def device_plugin_dir() -> Path:
    """The directory with nvidia-device-plugin, and its static manifest nvidia-device-plugin.yml."""
    return _cached("device-plugin")


def nvml_header() -> Path:
    return _cached("include/nvml.h")


def cuda_header() -> Path:
    return site_packages() / "nvidia/cu13/include/cuda.h"


def cuda_runtime() -> Path:
    return site_packages() / "nvidia/cu13/lib/libcudart.so.13"


def ptxas(cuda: int) -> Path:
    """The PTX assembler of CUDA 12 or 13."""
    return site_packages() / {12: "nvidia/cuda_nvcc", 13: "nvidia/cu13"}[cuda] / "bin/ptxas"


def python() -> Path:
    """The interpreter that has cuda-bindings and nvitop."""
    return _cached("venv/bin/python")


def site_packages() -> Path:
    """The packages of that interpreter."""
    (path,) = _cached("venv/lib").glob("python3.*/site-packages")
    return path


def driver_dir(branch: str) -> Path:
    """The root of the unpacked packages of a driver such as "535". Tests must not change it."""
    return _cached(f"driver-{branch}")


def old_glibc(machine: str) -> Path:
    """The libraries of glibc 2.17 for a machine, as in `uname -m`."""
    return _cached(f"glibc-{machine}/{machine}-conda-linux-gnu/sysroot/lib64")


def _cached(name: str) -> Path:
    path = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "vgpu-nvidia", name)
    if not path.exists():
        raise FileNotFoundError(f"{path} is missing: run make nvidia")
    return path
