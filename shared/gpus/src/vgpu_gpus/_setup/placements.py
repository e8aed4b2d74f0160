"""The places on a GPU in MIG mode at which an instance can be created."""

from __future__ import annotations

from dataclasses import dataclass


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
