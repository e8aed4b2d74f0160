"""Decodes the ledger in which the built-in library counts each process's managed memory, which NVML does not see.

The processes of a container write the file, so its content may be anything. We never write it. library/generate.py gives the
library these numbers, and the compiler checks its structure against them. Running containers keep their library through an
update, so a change needs a new version, and a reader for both.
"""

import struct
from collections.abc import Callable, Collection
from typing import Final

from vgpu_state import container_abi
from vgpu_state.files.vmem_node import LedgerUnusable, Read

VERSION: Final = 1
ROWS: Final = 1024
COUNTERS: Final = 3  # of each slot
MANAGED_COUNTER: Final = 1
LOCKS: Final = 2  # of each row, on one byte each. The row's process holds the first while it lives

HEADER: Final = struct.Struct("<II")  # version, and the number of rows that have ever had a process
ROW: Final = struct.Struct(f"<8x{container_abi.MAX_DEVICES * COUNTERS}Q")  # after the PID, the counters by slot


def used_bytes_by_gpu(read: Read, indexes: Collection[int], *, is_locked: Callable[[int], bool]) -> dict[int, int]:
    """Returns the managed memory of the container's live processes, for each of these NVML indexes that has a slot.

    `is_locked` returns whether a process has locked the byte at an offset.

    Raises:
        LedgerUnusable: no process has used the file yet, it has another layout, or it became shorter meanwhile.
        OSError: `read` or `is_locked` raised it.
    """
    try:
        version, count = HEADER.unpack(read(HEADER.size, 0))
        if version != VERSION:
            raise LedgerUnusable(f"memory ledger has version {version}; expected {VERSION}")
        rows = ROW.iter_unpack(read(min(count, ROWS) * ROW.size, HEADER.size))
    except struct.error as exc:
        raise LedgerUnusable(f"memory ledger is truncated: {exc}") from exc
    managed = (row[MANAGED_COUNTER::COUNTERS] for row in rows)
    # The row of a process that has exited keeps its counters until another process needs the memory.
    live = [by_slot for number, by_slot in enumerate(managed) if any(by_slot) and is_locked(number * LOCKS)]
    return {index: sum(by_slot[index] for by_slot in live) for index in indexes if index < container_abi.MAX_DEVICES}
