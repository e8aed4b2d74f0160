"""Sets and restores the time slices of GPUs. NVML has no call for that, so this runs `nvidia-smi compute-policy`.

Source: the manual page of nvidia-smi, for the option and the exit codes.
"""

import os
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path

from vgpu_daemon.kernel.child_process import run_with_timeout
from vgpu_gpu_setup.journal import SetupJournal, TimeSliceEntry
from vgpu_gpus.driver.root import DriverRoot
from vgpu_gpus.driver_files import find_nvml, why_no_driver
from vgpu_gpus.setup.gpu import GpuGone
from vgpu_state import ids
from vgpu_state.errors import MalformedInput, NotReady, PreconditionFailed
from vgpu_state.ids import ClaimUid, GpuUuid

_DEFAULT = "Default"
_INTERVALS = (_DEFAULT, "Short", "Medium", "Long")  # the index is nvidia-smi's number
_RUN_S = 30.0
_UNSUPPORTED = frozenset({2, 3})  # an invalid argument; not available on this GPU
_GONE = frozenset({6, 9, 15})  # GPU not found; driver not loaded; GPU inaccessible


class _OutcomeUnknown(NotReady):
    """Raised when nvidia-smi was terminated, so that it may have changed the time slice."""


class TimeSlices:
    """The GPUs' time slices. The caller holds the GPU's lock. Methods raise NotReady if nvidia-smi fails, and StorageFailed."""

    def __init__(self, journal: SetupJournal, driver_root: Path) -> None:
        self._journal = journal
        self._driver_root = driver_root
        self._applied: dict[GpuUuid, int | None] = {}  # with the driver load at that time

    def set(self, claim: ClaimUid, gpu: GpuUuid, interval: str, *, driver_load: int | None) -> None:
        """Sets the time slice. The default changes nothing, so that an administrator's own setting stays.

        Raises:
            MalformedInput: there is no such interval.
            PreconditionFailed: another claim has set it, or the GPU does not support it.
        """
        if interval not in _INTERVALS:
            raise MalformedInput(f"the time slice is {ids.shown(interval)}; expected one of {', '.join(_INTERVALS)}")
        before = self._journal.time_slice(gpu)
        if before is not None and before.claim != claim and not before.is_released:
            raise PreconditionFailed(f"the time slice of GPU {gpu} is set for claim {before.claim}")
        if interval != _DEFAULT:
            self._change(TimeSliceEntry(claim=claim, gpu=gpu, interval=interval), before)
            self._applied[gpu] = driver_load
        elif before is not None:
            self._restore(before)

    def reconcile(self, gpu: GpuUuid, *, driver_load: int | None) -> None:
        """Restores a released time slice. Reapplies an active one if the GPU may have been reset since."""
        entry = self._journal.time_slice(gpu)
        if entry is None:
            return
        if entry.is_released:
            self._restore(entry)
        elif gpu not in self._applied or self._applied[gpu] != driver_load:
            self._run(gpu, entry.interval)
            self._applied[gpu] = driver_load

    def note_unreachable(self, gpu: GpuUuid) -> None:
        """Records that the GPU is unreachable. It may return with the default time slice, so `reconcile` sets it again."""
        self._applied.pop(gpu, None)

    def _change(self, entry: TimeSliceEntry, before: TimeSliceEntry | None) -> None:
        self._journal.put(entry)
        self._applied.pop(entry.gpu, None)
        try:
            self._run(entry.gpu, entry.interval)
        except _OutcomeUnknown:
            raise
        except NotReady, PreconditionFailed:  # nothing was changed, so nothing must be restored
            if before is None:
                self._journal.remove(entry)
            else:
                self._journal.put(before)
            raise

    def _restore(self, entry: TimeSliceEntry) -> None:
        with suppress(PreconditionFailed):  # the GPU has no time slice to restore, for example because it is in MIG mode now
            self._run(entry.gpu, _DEFAULT)
        self._journal.remove(entry)

    def _run(self, gpu: GpuUuid, interval: str) -> None:
        failure = f"cannot set the time slice of GPU {gpu} to {interval}"
        program, library = self._find()
        command = [program, "compute-policy", "-i", gpu, "--set-timeslice", str(_INTERVALS.index(interval))]
        try:
            # Not LD_LIBRARY_PATH: the host's C library beside NVML would not fit our container's loader.
            process = run_with_timeout(command, env={**os.environ, "LD_PRELOAD": str(library)}, timeout_s=_RUN_S)
        except subprocess.TimeoutExpired as exc:
            raise _OutcomeUnknown(f"{failure}: nvidia-smi timed out after {_RUN_S:g} s") from exc
        except OSError as exc:
            raise NotReady(f"{failure}: cannot run {program}: {exc.strerror}") from exc
        if code := process.returncode:
            kind = PreconditionFailed if code in _UNSUPPORTED else GpuGone if code in _GONE else NotReady
            output = " ".join((process.stdout + process.stderr).split())
            raise (_OutcomeUnknown if code < 0 else kind)(f"{failure}: nvidia-smi exited with {code}: {output}")

    def _find(self) -> tuple[str, Path]:
        library = find_nvml(self._driver_root)
        if library is None:
            raise GpuGone(why_no_driver(self._driver_root))
        directories = (str(self._driver_root / directory) for directory in DriverRoot(self._driver_root).program_dirs())
        program = shutil.which("nvidia-smi", path=os.pathsep.join(directories))
        if program is None:
            raise NotReady(f"no nvidia-smi under {self._driver_root} (--driver-root); install the driver's package that has it")
        return program, library
