"""Encodes sm_util.config, from which each container's external library reads the GPU utilization per process.

Without this file, each process with a share queries NVML itself. The file has a part for each GPU, by its NVML index. The library
locks a byte of the part while it reads, and queries NVML if the part is five seconds old.

Source: vgpu-manager, library/include/hook.h, library/src/cuda_hook.c and pkg/device/manager/watcher.go.
"""

import struct
from collections.abc import Sequence
from typing import Final

from vgpu_state import container_abi

NAME: Final = "sm_util.config"
FILE_BYTES: Final = 1311232

_PART_BYTES = FILE_BYTES // container_abi.MAX_DEVICES
_MOST = 1024  # processes in each of the three lists
# pid, time in µs, percent of compute, memory bandwidth, video encoder and decoder: nvmlProcessUtilizationSample_t
_LOAD = struct.Struct("<I4xQ4I")
# pid, bytes, GPU instance, compute instance: nvmlProcessInfo_t
_PROCESS = struct.Struct("<I4xQ2I")
_COUNT = struct.Struct("<I")
_SINCE = struct.Struct("<Q")
# The offsets of the fields within one GPU's part.
_LOADS_AT, _LOAD_COUNT_AT, _SINCE_AT = 0, 32768, 32776
_COMPUTE_AT, _COMPUTE_COUNT_AT = 32784, 57360
_GRAPHICS_AT, _GRAPHICS_COUNT_AT = 57368, 81944
_LOCK_AT = 81948

Load = tuple[int, int, int, int, int, int]
"""One process's utilization sample, in the order of `_LOAD`."""
Process = tuple[int, int, int, int]
"""One process's memory usage and MIG instance, in the order of `_PROCESS`."""


def lock_at(index: int) -> int:
    """Returns the offset of the byte that readers and writers of this GPU's part lock."""
    return index * _PART_BYTES + _LOCK_AT


def encode_part(
    index: int, *, since_us: int, loads: Sequence[Load] | None, compute: Sequence[Process], graphics: Sequence[Process]
) -> dict[int, bytes]:
    """Returns the bytes to write for one GPU, by their offset in the file.

    `loads` older than `since_us` do not count. None keeps the samples that are in the file, when NVML had no newer ones.
    """
    parts = {
        _SINCE_AT: _SINCE.pack(since_us),
        _COMPUTE_AT: _packed(_PROCESS, compute),
        _COMPUTE_COUNT_AT: _COUNT.pack(min(len(compute), _MOST)),
        _GRAPHICS_AT: _packed(_PROCESS, graphics),
        _GRAPHICS_COUNT_AT: _COUNT.pack(min(len(graphics), _MOST)),
    }
    if loads is not None:
        parts |= {_LOADS_AT: _packed(_LOAD, loads), _LOAD_COUNT_AT: _COUNT.pack(min(len(loads), _MOST))}
    return {index * _PART_BYTES + offset: raw for offset, raw in parts.items() if raw}


def _packed(form: struct.Struct, rows: Sequence[Sequence[int]]) -> bytes:
    return b"".join(form.pack(*row) for row in rows[:_MOST])
