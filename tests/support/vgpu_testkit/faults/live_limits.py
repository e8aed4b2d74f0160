"""A container's limits and gates as its processes see them. Decoded without our code; source: vgpu_config.h."""

import mmap
import struct
from collections.abc import Mapping
from pathlib import Path

Sizes = Mapping[int, tuple[float, int]]
"""GiB and percent of the cores, by GPU index."""

DETACHED = (0, 1)
SLOT_OFFSETS = range(512, 2560, 128)
_SLOT = struct.Struct("<I52xQ8xi4xi4xi4xi")  # seq, total_memory, hard_core, core_limit, memory_limit, activate


class MappedLimits:
    """Maps the limits file once, as the enforcement library does: a file that replaces it is not seen."""

    def __init__(self, partition: Path) -> None:
        self._partition = partition
        self._file = partition / "config/vgpu.config"
        with self._file.open("rb") as file:
            self._map = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
        self._seen: set[int] = set()

    def enforced(self) -> Sizes:
        """The limits of the GPUs that are not detached. Checks what must hold at every instant, also after a crash.

        Raises:
            AssertionError: a GPU that the container can open, or may still have open, is without a limit.
        """
        sizes = {}
        for index, at in enumerate(SLOT_OFFSETS):
            _, memory_bytes, cores, *switches = _SLOT.unpack_from(self._map, at)
            if any(switches) or index in self._seen:
                assert all((cores, *switches)), f"GPU {index} has no limit in {self._file}"
                self._seen.add(index)
                sizes[index] = (memory_bytes / (1 << 30), cores)
        attached = {index: size for index, size in sizes.items() if size != DETACHED}
        unlimited = [index for index, mode in self._gates().items() if mode and index not in attached]
        assert not unlimited, f"the gates of GPUs {unlimited} are open without a share in {self._partition}"
        return attached

    def is_complete(self, sizes: Sizes) -> bool:
        """Whether the file has these limits, no write is unfinished, and exactly their gates are open."""
        slots = [_SLOT.unpack_from(self._map, at) for at in SLOT_OFFSETS]
        found = {index: (memory / (1 << 30), cores) for index, (_, memory, cores, *_) in enumerate(slots) if memory}
        has_gates = all(mode == (0o666 if index in sizes else 0) for index, mode in self._gates().items())
        return found == sizes and has_gates and not any(sequence % 2 for sequence, *_ in slots)

    def check(self, sizes: Sizes) -> None:
        """Checks that exactly these limits are in force."""
        assert self.enforced() == sizes, f"{self._file} has {self.enforced()}, should have {sizes}"
        assert self.is_complete(sizes), f"{self._partition} has an odd sequence counter, or wrong gates: {self._gates()}"
        assert self._map[:] == self._file.read_bytes(), f"{self._file} was replaced"

    def check_announced(self) -> None:
        """Checks that the monitor notices the last write: it caches a partition by the modification time of its directory."""
        assert self._partition.stat().st_mtime_ns >= self._file.stat().st_mtime_ns, "readers keep the old limits"

    def _gates(self) -> dict[int, int]:
        gates = self._partition.glob("gates/nvidia*")
        return {int(gate.name.removeprefix("nvidia")): gate.stat().st_mode & 0o777 for gate in gates}
