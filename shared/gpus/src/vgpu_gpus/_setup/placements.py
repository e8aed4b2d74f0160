"""The places on a GPU in MIG mode at which an instance can be created."""

from __future__ import annotations

import re
from dataclasses import dataclass

from vgpu_state.ids import DeviceName

_NAME = re.compile(r"gpu-\d+-mig-(\d+)-(\d+)-(\d+)\Z", re.ASCII)


@dataclass(frozen=True, slots=True, kw_only=True)
class MigPlacement:
    """A profile at one of its starts. The fields have the values that `MigDevice` has for an instance created there."""

    profile: str
    profile_id: int
    start: int
    size: int
    memory_bytes: int
    multiprocessors: int
    copy_engines: int
    decoders: int
    encoders: int
    jpeg_engines: int
    ofa_engines: int


def memory_slices(device: DeviceName) -> frozenset[int]:
    """The memory slices of the MIG device or placement with this name. Empty for any other device."""
    found = _NAME.match(device)
    return frozenset(range(int(found[2]), int(found[2]) + int(found[3])) if found else ())
