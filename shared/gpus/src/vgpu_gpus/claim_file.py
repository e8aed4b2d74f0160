"""Finds the CDI specs of claims, and the GPUs in them. dra-plugin writes them.

The specs still identify a claim's GPUs when the claim's record cannot be read.
"""

import json
import re
from collections.abc import Callable
from pathlib import PurePosixPath
from typing import Any

from vgpu_gpus.edits import GPU_NODE
from vgpu_state.driver import ADMIN_DEVICE, HOTPLUG_DEVICE
from vgpu_state.errors import StorageFailed
from vgpu_state.ids import ClaimUid
from vgpu_state.reader import read_file

VENDOR = "k8s.manager.nvidia.com"
MAX_BYTES = 4 << 20
_PREFIX = f"{VENDOR}-claim_"
_SUFFIX = ".json"
_HOTPLUG = re.compile(rf"-{HOTPLUG_DEVICE}(-[0-9a-f]{{8}}-[-0-9a-f]{{27}})?\Z")  # with or without a share ID
_ADMIN = re.compile(rf"-{ADMIN_DEVICE}-\d+\Z")  # ends with the GPU's minor number
_UID_LENGTH = 36

# The specs that claims share have these names in place of a claim UID.
SHARED_WHOLE = "shared.gpu"  # whole GPUs and MIG devices
SHARED_VGPU = "shared.vgpu"
SHARED_MEMORY_ONLY = "shared.memory-only"
SHARED_NAMES = (SHARED_WHOLE, SHARED_VGPU, SHARED_MEMORY_ONLY)
MAX_SHARED_BYTES = 64 << 20


def spec_path(directory: PurePosixPath, uid: ClaimUid) -> PurePosixPath:
    return directory / file_name(uid)


def read_gpu_minors(directory: PurePosixPath, uid: ClaimUid) -> frozenset[int]:
    """The minor numbers of the GPUs in the claim's CDI devices. Empty if their spec is missing or cannot be read."""
    own = _read_gpu_minors(spec_path(directory, uid), is_wanted=lambda _: True)
    return own.union(
        *(
            _read_gpu_minors(spec_path(directory, ClaimUid(name)), is_wanted=lambda device: _occupies(device["name"], uid))
            for name in SHARED_NAMES
        )
    )


def file_name(uid: ClaimUid) -> str:
    return f"{_PREFIX}{uid}{_SUFFIX}"


def claim_of_file(name: str) -> str | None:
    """The claim uid in the name of a CDI file, as text. None for a file that is not ours."""
    if not (name.startswith(_PREFIX) and name.endswith(_SUFFIX)):
        return None
    return name[len(_PREFIX) : -len(_SUFFIX)]


def is_temporary(name: str) -> bool:
    """Whether a file in the CDI directory was left by an interrupted write of ours."""
    return name.startswith(f".{_PREFIX}")


def _read_gpu_minors(path: PurePosixPath, *, is_wanted: Callable[[Any], bool]) -> frozenset[int]:
    try:
        devices = filter(is_wanted, json.loads(read_file(path, limit=MAX_SHARED_BYTES) or b"")["devices"])
        nodes = [node["path"] for device in devices for node in device["containerEdits"]["deviceNodes"]]
        return frozenset(int(match.group(1)) for node in nodes if (match := GPU_NODE.match(node)))
    except StorageFailed, ValueError, KeyError, TypeError, RecursionError:
        return frozenset()


def claim_of_device(name: str) -> str:
    """The claim UID with which the name of a CDI device starts, as text."""
    return name[:_UID_LENGTH]


def _occupies(device: str, uid: ClaimUid) -> bool:
    """Whether the claim holds the GPUs of this CDI device. `hotplug` and `admin` have the nodes of all GPUs, but hold none."""
    return claim_of_device(device) == uid and not _HOTPLUG.search(device) and not _ADMIN.search(device)
