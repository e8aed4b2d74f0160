"""Decodes vmem_node.config, in which the external library counts the memory of a container that NVML does not see.

The library of each container writes its own file, so its content may be anything. We never write it.

Source: vgpu-manager, library/include/hook.h and pkg/config/vmem.
"""

import struct
from collections.abc import Callable, Collection
from typing import Final

from vgpu_state import container_abi
from vgpu_state.errors import VgpuError

FILE_BYTES: Final = 327680

_HEADER = struct.Struct("<4I")
_KNOWN = (0x564D4E44, 1, 262400, container_abi.MAX_DEVICES)  # magic, version, bytes in use, GPUs
_LEDGERS_AT = 128
_LEDGER_BYTES = 16392  # of one GPU: its processes, and how many there are
_PROCESS = struct.Struct("<i4xQ")  # pid, bytes
_MOST_PROCESSES = 1024
_COUNT = struct.Struct("<I")

Read = Callable[[int, int], bytes]  # takes a size and an offset in the file


class LedgerUnusable(VgpuError):
    """Raised when a file does not have the expected layout. That includes an empty, uninitialized file."""


def used_bytes_by_gpu(read: Read, indexes: Collection[int]) -> dict[int, int]:
    """Returns the container's memory that NVML does not see, for each of these NVML indexes. The file has the first 16 GPUs.

    Raises:
        LedgerUnusable: the file has another layout, or became shorter meanwhile.
        OSError: `read` raised it.
    """
    try:
        if _HEADER.unpack(read(_HEADER.size, 0)) != _KNOWN:
            raise LedgerUnusable("memory ledger has an invalid header; expected magic VMND, version 1, 262400 bytes, 16 GPUs")
        return {index: _used_bytes(read, _LEDGERS_AT + index * _LEDGER_BYTES) for index in indexes if index < _KNOWN[3]}
    except struct.error as exc:
        raise LedgerUnusable(f"memory ledger is truncated: {exc}") from exc


def _used_bytes(read: Read, ledger_at: int) -> int:
    (count,) = _COUNT.unpack(read(_COUNT.size, ledger_at + _MOST_PROCESSES * _PROCESS.size))
    processes = read(min(count, _MOST_PROCESSES) * _PROCESS.size, ledger_at) if count else b""
    return sum(used for _, used in _PROCESS.iter_unpack(processes))
