"""Reads the GPUs' health from the service that allocates them, so that it agrees with what the scheduler sees."""

from collections.abc import Collection
from pathlib import Path

from vgpu_daemon.kernel import procfs
from vgpu_gpus.health import diagnosis
from vgpu_gpus.health.file import HealthFile
from vgpu_gpus.health.values import NodeHealth
from vgpu_state.errors import NotReady


class SavedHealth:
    """The files in which dra-plugin and device-plugin store the health. Each of them checks all GPUs of the node."""

    def __init__(self, files: Collection[Path], *, proc_root: Path) -> None:
        self._files = files
        self._proc_root = proc_root

    def load(self) -> NodeHealth:
        """The health since this boot, from the file that was written last: the other service may be stopped.

        Raises:
            NotReady: there is no file yet.
            StorageFailed: the file cannot be read.
            HealthUnusable: the file cannot be decoded.
        """
        written = {file.stat().st_mtime_ns: file for file in self._files if file.exists()}
        if not written:
            raise NotReady(f"found neither {' nor '.join(map(str, self._files))}")
        return diagnosis.begin(HealthFile(written[max(written)]).load(), boot_id=procfs.boot_id(self._proc_root))
