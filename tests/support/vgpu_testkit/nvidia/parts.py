"""Locates the files that `make nvidia` puts into its cache folder."""

from __future__ import annotations

import os
from pathlib import Path


def toolkit_dir() -> Path:
    """The directory with nvidia-ctk, nvidia-cdi-hook and nvidia-container-runtime."""
    return _cached("toolkit")


def nvml_header() -> Path:
    return _cached("include/nvml.h")


def driver_dir(branch: str) -> Path:
    """The root of Debian's unpacked packages of driver "535" or "550". Tests must not change it."""
    return _cached(f"driver-{branch}")


def _cached(name: str) -> Path:
    path = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "vgpu-nvidia", name)
    if not path.exists():
        raise FileNotFoundError(f"{path} is missing: run make nvidia")
    return path
