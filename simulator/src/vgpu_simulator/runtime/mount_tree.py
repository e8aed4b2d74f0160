"""Replaces the mounts and devices of a container without namespaces by a tree of links, and points the mock driver at it.

The tree's path is short, so that the paths of sockets in it are valid.
"""

import os
from collections.abc import Iterable, Mapping
from pathlib import Path

PATH_LIBRARY = "/usr/local/lib/libmapped_paths.so"
"""Where an image has native/driver/mapped_paths.c. Without it, no library is preloaded into such a container."""

_LIBRARY_DIR = "usr/lib64"


def build_tree(root: Path, sources: Mapping[str, str], *, devices: Iterable[str]) -> None:
    """Creates a link to the source of each destination, and an empty file for each device. Changes no source."""
    root.mkdir(parents=True)
    for destination in sorted(sources, key=len):
        _make_room(root, destination).symlink_to(sources[destination])
    for device in devices:
        _make_room(root, device).touch()


def mock_environment(root: Path, *, rootfs: Path) -> dict[str, str]:
    """Returns the variables with which the simulator's native programs find their files in the tree."""
    environment = {"VGPU_MOCK_ROOT": str(root), "VGPU_MOCK_DEV_DIR": str(root / "dev")}
    nvml = root / _LIBRARY_DIR / "libnvidia-ml.so.1"
    if nvml.exists():
        environment["LD_LIBRARY_PATH"] = str(nvml.parent)
        environment["VGPU_MOCK_NVML"] = str(nvml.resolve().with_name("libnvidia-ml.mock.json"))
    preload_list, path_library = root / "etc/ld.so.preload", f"{rootfs}{PATH_LIBRARY}"
    if preload_list.exists() and os.path.exists(path_library):
        environment["LD_PRELOAD"] = " ".join([*(f"{root}{path}" for path in preload_list.read_text().split()), path_library])
    return environment


def _make_room(root: Path, destination: str) -> Path:
    """Returns the free place of `destination`. A link above it becomes a directory of links, so nothing is written through it."""
    *parents, name = destination.strip("/").split("/")
    directory = root
    for part in parents:
        directory /= part
        entries = list(directory.resolve().iterdir()) if directory.is_symlink() and directory.is_dir() else []
        if directory.is_symlink():
            directory.unlink()
        directory.mkdir(exist_ok=True)
        for entry in entries:
            (directory / entry.name).symlink_to(entry)
    (directory / name).unlink(missing_ok=True)
    return directory / name
