"""Finds the driver's libraries, programs, ICD files and firmware, and the paths at which a container gets them."""

import posixpath
import re
from collections.abc import Iterable, Iterator
from functools import lru_cache
from pathlib import Path

from vgpu_gpus.driver import catalog
from vgpu_gpus.driver.catalog import Capabilities
from vgpu_gpus.driver.root import CONFIG_SEARCH, DriverRoot
from vgpu_gpus.edits import LIBRARY_DIRS
from vgpu_state.container_abi import Mount

_USR_LOCAL = "/usr/local/nvidia"


@lru_cache(maxsize=4)  # by the identity of the roots, which are reused only while they are current
def find_mounts(
    root: DriverRoot, version: str, capabilities: Capabilities, *, host_root: Path, icd_root: DriverRoot | None
) -> tuple[Mount, ...]:
    """The mounts for these capabilities. Empty if the node has no library of this driver version.

    `icd_root` shows more of the same directory as `root`.
    """
    libraries = [
        (f"{directory}/{name}", source)
        for file, (source, names) in _libraries(root, version).items()
        if catalog.capability_of(file) in capabilities
        for directory in LIBRARY_DIRS
        for name in names
    ]
    if not libraries:
        return ()
    programs = _programs(root, capabilities, "/usr/bin")
    return _mounts((*libraries, *programs, *_config_files(root, icd_root, capabilities), *_firmware(root, version)), host_root)


@lru_cache(maxsize=4)
def find_mounts_with_usr_local(
    root: DriverRoot, version: str, capabilities: Capabilities, *, host_root: Path, icd_root: DriverRoot | None
) -> tuple[Mount, ...]:
    """Returns the mounts of `find_mounts`, and the libraries and programs again in /usr/local/nvidia, as on GKE.

    CUDA images have its lib64 in LD_LIBRARY_PATH. The loader searches that before the image's cache, which can list another
    libcuda in cuda/compat.

    Only the library names that exist on the host are mounted. Many pods on GKE mount the host's driver directory at the same
    path. The runtime would create a missing mount point in that directory, or fail if the volume is read-only.

    Source: GoogleCloudPlatform/container-engine-accelerators, cmd/nvidia_gpu/nvidia_gpu.go and the pods in gpudirect-*.
    """
    libraries = [
        (f"{_USR_LOCAL}/lib64/{name}", source)
        for file, (source, names) in _libraries(root, version).items()
        if catalog.capability_of(file) in capabilities
        for name in names
        if root.find(name, [posixpath.dirname(source).removesuffix("/vdpau")])
    ]
    mounts = find_mounts(root, version, capabilities, host_root=host_root, icd_root=icd_root)
    programs = _programs(root, capabilities, f"{_USR_LOCAL}/bin")
    return mounts + _mounts((*libraries, *programs), host_root) if mounts else ()


def _mounts(files: Iterable[tuple[str, str]], host_root: Path) -> tuple[Mount, ...]:
    prefix = str(host_root).rstrip("/")
    return tuple(Mount(destination=destination, source=f"{prefix}/{source}") for destination, source in files)


@lru_cache(maxsize=2)
def _libraries(root: DriverRoot, version: str) -> dict[str, tuple[str, tuple[str, ...]]]:
    """The path below the root and the names of each library, by file name."""
    pattern = catalog.library_pattern(version)
    directories = [f"{directory}/{below}" for directory in root.library_dirs() for below in ("", "vdpau")]
    entries = list(root.entries(directories, re.compile(rf"{pattern.pattern}|lib(cuda|nv|.*_nvidia).*\.so(\.\d+)?")))
    sources: dict[str, str] = {}
    links: dict[str | None, list[str]] = {}
    for directory, name in entries:
        if not pattern.fullmatch(name):
            links.setdefault(root.resolve(f"{directory}/{name}"), []).append(name)
        elif name not in sources and (source := root.library(f"{directory}/{name}")):
            sources[name] = source
    return {file: (source, catalog.names_of(file, links.get(source, []))) for file, source in sorted(sources.items())}


def _programs(root: DriverRoot, capabilities: Capabilities, directory: str) -> Iterator[tuple[str, str]]:
    for name, capability in catalog.PROGRAMS.items():
        if capability in capabilities and (source := root.find(name, root.program_dirs())):
            yield f"{directory}/{name}", source


def _config_files(root: DriverRoot, icd_root: DriverRoot | None, capabilities: Capabilities) -> Iterator[tuple[str, str]]:
    for directory, name, capability in catalog.CONFIG_FILES:
        if capability not in capabilities:
            continue
        source = (icd_root.find(name, ["etc"]) if icd_root else None) or root.find(name, CONFIG_SEARCH)
        if source is None and name == catalog.OPTIX_DATA:  # Debian keeps it beside the libraries
            source = root.find(Path(name).name, root.library_dirs())
        if source:
            yield f"{directory}/{name}", source


def _firmware(root: DriverRoot, version: str) -> Iterator[tuple[str, str]]:
    if firmware_dir := root.find(f"nvidia/{version}", root.firmware_dirs()):
        for directory, name in root.entries([firmware_dir], catalog.FIRMWARE):
            if source := root.resolve(f"{directory}/{name}"):
                yield f"/lib/firmware/nvidia/{version}/{name}", source
