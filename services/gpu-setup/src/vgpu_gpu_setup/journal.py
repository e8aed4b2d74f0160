"""journal.json: what gpu-setup has changed, or is about to change, for which claim. It is valid until the next boot."""

import threading
from dataclasses import dataclass
from pathlib import Path

from vgpu_daemon.run import StartFailed
from vgpu_gpus.setup import encoding
from vgpu_state import durable
from vgpu_state.ids import ClaimUid, GpuUuid
from vgpu_state.jsonshape import ShapeError


@dataclass(frozen=True, slots=True, kw_only=True)
class InstanceEntry:
    """A claim's instance. The entry is written before the instance is created, and removed after it was destroyed.

    `is_creating` is true until the instance is known to have its mark.
    """

    claim: ClaimUid
    gpu: GpuUuid
    profile_id: int
    start: int
    is_creating: bool = False
    is_released: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class TimeSliceEntry:
    """A time slice other than the default. The entry is written before it is set, and removed after it was restored."""

    claim: ClaimUid
    gpu: GpuUuid
    interval: str
    is_released: bool = False


Entry = InstanceEntry | TimeSliceEntry


@dataclass(frozen=True, slots=True, kw_only=True)
class _Content:
    boot_id: str
    instances: tuple[InstanceEntry, ...] = ()
    time_slices: tuple[TimeSliceEntry, ...] = ()


class SetupJournal:
    """The journal and its file. Thread-safe. A change that cannot be saved raises StorageFailed and has no effect.

    On a full disk, `update` and `remove` change only the memory, so that claims can be released. A crash before `flush` brings
    their entries back, and dra-plugin releases these again as orphans.
    """

    def __init__(self, directory: Path, *, boot_id: str) -> None:
        self._path = directory / "journal.json"
        self._content = _Content(boot_id=boot_id)
        self._is_saved = True
        self._lock = threading.Lock()

    def load(self) -> None:
        """Reads what an earlier process wrote since this boot.

        Raises:
            StartFailed: the file is unusable.
        """
        try:
            stored = encoding.decode(_Content, self._path.read_bytes())
        except FileNotFoundError:
            return
        except (OSError, ShapeError) as exc:
            raise StartFailed(
                f"cannot read {self._path}: {exc}; run the version that wrote it, or drain the node, delete the file, destroy "
                "the remaining instances with `nvidia-smi mig`, and uncordon the node"
            ) from exc
        if stored.boot_id == self._content.boot_id:
            self._content = stored

    def entries(self) -> tuple[Entry, ...]:
        content = self._content
        return (*content.instances, *content.time_slices)

    def instances(self, gpu: GpuUuid) -> list[InstanceEntry]:
        return [entry for entry in self._content.instances if entry.gpu == gpu]

    def time_slice(self, gpu: GpuUuid) -> TimeSliceEntry | None:
        return next((entry for entry in self._content.time_slices if entry.gpu == gpu), None)

    def put(self, entry: Entry) -> None:
        """Adds the entry, or replaces the one for the same placement or time slice."""
        with self._lock:
            if entry not in self.entries():
                self._save(self._with_entries([*self._without(entry), entry]))

    def update(self, entry: Entry) -> None:
        """Works like `put`, but tolerates a full disk. Use it for a change that adds no instance or time slice."""
        with self._lock:
            if entry not in self.entries():
                self._save_or_keep(self._with_entries([*self._without(entry), entry]))

    def remove(self, entry: Entry) -> None:
        with self._lock:
            self._save_or_keep(self._with_entries(self._without(entry)))

    def flush(self) -> None:
        """Saves the changes that a full disk has kept in memory, if there is space now."""
        with self._lock:
            if not self._is_saved:
                self._save_or_keep(self._content)

    def _without(self, entry: Entry) -> list[Entry]:
        return [existing for existing in self.entries() if _subject(existing) != _subject(entry)]

    def _with_entries(self, entries: list[Entry]) -> _Content:
        return _Content(
            boot_id=self._content.boot_id,
            instances=tuple(entry for entry in entries if isinstance(entry, InstanceEntry)),
            time_slices=tuple(entry for entry in entries if isinstance(entry, TimeSliceEntry)),
        )

    def _save_or_keep(self, content: _Content) -> None:
        with durable.unless_full():
            self._save(content)
            return
        self._content, self._is_saved = content, False

    def _save(self, content: _Content) -> None:
        # Synced although a reboot voids it: where /run is on a disk, a power cut must not leave an unusable file.
        durable.replace_file(self._path, encoding.encode(content), mode=0o600)
        self._content, self._is_saved = content, True


def _subject(entry: Entry) -> tuple[GpuUuid, int | None]:
    return entry.gpu, entry.start if isinstance(entry, InstanceEntry) else None
