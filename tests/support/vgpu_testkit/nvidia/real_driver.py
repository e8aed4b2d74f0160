"""Puts NVIDIA's real driver files and hook on a fake node. Only NVML stays the mock: the real one needs the kernel driver."""

import os
import re
import shutil
import subprocess
from pathlib import Path

from vgpu_simulator.node.folders import Node
from vgpu_testkit.nvidia import parts

LIBRARIES = "usr/lib/x86_64-linux-gnu"


def library(branch: str, name: str) -> Path:
    """The real file of a library such as "libcuda"."""
    return next(parts.driver_dir(branch).rglob(f"{name}.so.{branch}.*"))


def install_driver(node: Node, branch: str) -> str:
    """Replaces the node's libraries with Debian's packages of this branch, in Debian's layout. Returns the driver's version."""
    version = library(branch, "libcuda").name.removeprefix("libcuda.so.")
    directory = node.nvml_library.parent
    mock = node.nvml_library.read_bytes()
    for file in (*directory.glob("lib*.so*"), *node.smi.parent.glob("nvidia-cuda-mps-*")):
        file.unlink()
    left_out = shutil.ignore_patterns("libnvidia-ml.*", "doc", "man")
    shutil.copytree(
        parts.driver_dir(branch), node.driver_root, symlinks=True, ignore=left_out, copy_function=link_or_copy, dirs_exist_ok=True
    )
    if not (node.driver_root / "lib").exists():
        (node.driver_root / "lib").symlink_to("usr/lib")
    (directory / f"libnvidia-ml.so.{version}").write_bytes(mock)
    node.nvml_library.symlink_to(f"libnvidia-ml.so.{version}")
    node.update_nvml(lambda state: state.update(driver_version=version))
    return version


def install_hook(node: Node) -> Path:
    """Installs nvidia-cdi-hook where the toolkit's packages do, and returns its path."""
    hook = node.driver_root / "usr/bin/nvidia-cdi-hook"
    link_or_copy(str(parts.toolkit_dir() / hook.name), str(hook))
    return hook


def link_or_copy(source: str, destination: str) -> None:
    try:
        os.link(source, destination)
    except OSError:  # another file system
        shutil.copy(source, destination)


def needed_libraries(*files: Path) -> dict[str, Path]:
    """The host's libraries that these files need, by their paths in an image. Its loader knows only the standard folders."""
    found = re.findall(r"(/\S+) \(0x", subprocess.check_output(["ldd", *files], text=True))
    return {path if path.startswith("/lib") else f"/lib/{Path(path).name}": Path(path) for path in found}
