"""MIG devices on a fake node: their entry in the state file of the NVML mock, and the driver's capability files.

A container may use a MIG device when it may open the capability nodes of its GPU instance and its compute instance. Files below
/proc name these nodes.

Source: NVIDIA driver, /proc/driver/nvidia/capabilities and /proc/driver/nvidia-caps/mig-minors.
"""

import os
import shutil
import stat
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

NVIDIA_MAJOR, DRM_MAJOR = 195, 226
# The kernel allocates these dynamically, from 254 down to 234 and then from 511 down to 384. No real driver gets that far.
UVM_MAJOR, CAPS_MAJOR, IMEX_MAJOR = 386, 385, 384

_NUMBERS_BY_NAME = {
    "nvidiactl": (NVIDIA_MAJOR, 255),
    "nvidia-modeset": (NVIDIA_MAJOR, 254),
    "nvidia-uvm": (UVM_MAJOR, 0),
    "nvidia-uvm-tools": (UVM_MAJOR, 1),
}
_MAJOR_BY_STEM = {
    "nvidia": NVIDIA_MAJOR,
    "nvidia-cap": CAPS_MAJOR,
    "channel": IMEX_MAJOR,
    "card": DRM_MAJOR,
    "renderD": DRM_MAJOR,
}
_PROC_DEVICES = f"""Character devices:
  1 mem
{NVIDIA_MAJOR} nvidia
{NVIDIA_MAJOR} nvidia-modeset
{NVIDIA_MAJOR} nvidiactl
{DRM_MAJOR} drm
{IMEX_MAJOR} nvidia-caps-imex-channels
{CAPS_MAJOR} nvidia-caps
{UVM_MAJOR} nvidia-uvm

Block devices:
259 blkext
"""

_CONFIG, _MONITOR = 1, 2
_INSTANCES, _COMPUTE_INSTANCES = 15, 8  # of one GPU, and of one GPU instance, that the table of minors has room for
_USUAL_SIZES = {0: 8, 5: 4, 9: 4, 14: 2, 15: 2, 19: 1, 20: 1}  # the memory slices of an A100's or H100's profiles, by ID


def device(gpu_uuid: str, *, profile_id: int, start: int, profiles: Sequence[Mapping[str, Any]] = ()) -> dict[str, Any]:
    """A MIG device of the state file that fills its GPU instance. `profiles` are the board's; by default, an H100's."""
    sizes = {one["id"]: one["size"] for one in profiles} or _USUAL_SIZES
    # As in native/nvml/gpu_instances.c, an ID is the position in a binary tree of the memory.
    instance = max(sizes.values()) // sizes[profile_id] - 1 + start // sizes[profile_id]
    uuid = f"MIG-{gpu_uuid.removeprefix('GPU-')[:-12]}{profile_id:04}{start:04}{gpu_uuid[-4:]}"
    return {"uuid": uuid, "profile_id": profile_id, "start": start, "gpu_instance": instance, "compute_instance": 0}


def device_numbers(name: str) -> tuple[int, int]:
    """The major and minor number of the driver's device node with this file name."""
    stem = name.rstrip("0123456789")
    return _NUMBERS_BY_NAME.get(name) or (_MAJOR_BY_STEM[stem], int(name.removeprefix(stem)))


def make_device_node(path: Path, *, numbers: tuple[int, int] | None = None) -> None:
    """A character device with `numbers` or those of its name, or an empty file where the process may make none.

    Without a kernel driver, opening it fails with ENXIO if the device cgroup allows it, and with EPERM if not.
    """
    try:
        os.mknod(path, stat.S_IFCHR, os.makedev(*(numbers or device_numbers(path.name))))
    except PermissionError:
        path.touch()
    path.chmod(0o666)


def make_driver_capabilities(proc_root: Path, dev_root: Path) -> None:
    """The capabilities of the driver as a whole, which are there without any MIG device, and its major numbers."""
    (dev_root / "nvidia-caps").mkdir(exist_ok=True)
    for name, minor in (("config", _CONFIG), ("monitor", _MONITOR)):
        _make_capability(_capabilities(proc_root) / "mig" / name, dev_root, minor=minor)
    (proc_root / "devices").write_text(_PROC_DEVICES)


def make_capabilities(proc_root: Path, dev_root: Path, *, minor: int, devices: Sequence[dict[str, Any]]) -> None:
    """The capabilities of one GPU's MIG devices; those of its earlier ones are gone."""
    folder = _capabilities(proc_root) / f"gpu{minor}" / "mig"
    for file in folder.rglob("access"):
        (dev_root / "nvidia-caps" / f"nvidia-cap{_minor_of(file)}").unlink(missing_ok=True)
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    for one in devices:
        instance, compute = one["gpu_instance"], one["compute_instance"]
        number = 3 + (minor * _INSTANCES + instance) * (_COMPUTE_INSTANCES + 1)
        _make_capability(folder / f"gi{instance}/access", dev_root, minor=number)
        _make_capability(folder / f"gi{instance}/ci{compute}/access", dev_root, minor=number + 1 + compute)


def capability_minors(gpu_minor: int) -> range:
    """The minor numbers of the capabilities of all instances that this GPU can have."""
    count = _INSTANCES * (_COMPUTE_INSTANCES + 1)
    return range(3 + gpu_minor * count, 3 + (gpu_minor + 1) * count)


def reset(gpu: dict[str, Any], *, proc_root: Path, dev_root: Path) -> None:
    """Gives a GPU of the state file the effect of a reset: no instances, and the default time slice and compute mode.

    It keeps its MIG mode. Later MIG devices get new UUIDs. The real driver repeats them, but does not promise to.
    """
    gpu.pop("time_slice", None)
    gpu.pop("compute_mode", None)
    if gpu.get("mig_mode"):
        gpu.update(mig_devices=[], empty_instances=[], processes=[], mig_epoch=gpu.get("mig_epoch", 0) + 1)
        make_capabilities(proc_root, dev_root, minor=gpu["minor"], devices=[])


def _capabilities(proc_root: Path) -> Path:
    return proc_root / "driver/nvidia/capabilities"


def _make_capability(file: Path, dev_root: Path, *, minor: int) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    mode = 0o400 if minor == _CONFIG else 0o444
    file.write_text(f"DeviceFileMinor: {minor}\nDeviceFileMode: {mode}\nDeviceFileModify: 1\n")
    node = dev_root / "nvidia-caps" / f"nvidia-cap{minor}"
    if not node.exists():  # a GPU instance has several compute instances
        make_device_node(node)


def _minor_of(file: Path) -> int:
    return int(file.read_text().split()[1])
