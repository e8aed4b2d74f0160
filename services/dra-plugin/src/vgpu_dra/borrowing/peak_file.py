"""Stores the peaks of the GPUs' reservations, so that released shares stay unlent across a restart or a reboot."""

from pathlib import Path

from vgpu_daemon.saved_file import SavedFile
from vgpu_dra.borrowing.policy import peaks
from vgpu_state.ids import GpuUuid


class PeakFile:
    """The file reserved-memory.json in the manager directory. Its methods block. A disk fault is logged, and fails no call."""

    def __init__(self, manager_dir: Path) -> None:
        self._file = SavedFile(manager_dir / "reserved-memory.json", "reservations")
        self._stored: dict[GpuUuid, int] = {}

    def read(self) -> dict[GpuUuid, int]:
        self._stored = self._file.read(peaks.decode_peaks) or {}
        return self._stored

    def write(self, by_gpu: dict[GpuUuid, int]) -> None:
        """Writes the peaks, unless the file has them."""
        if by_gpu != self._stored and self._file.write(peaks.encode_peaks(by_gpu)):
            self._stored = by_gpu
