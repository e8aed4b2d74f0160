"""Reads the claims/ tree. It opens files to read them; `durable` writes them.

It never follows links, reads files only up to a limit, and ignores names that begin with a dot: those are being made or deleted.
"""

import errno
import os
import stat
import time
from collections.abc import Callable, Iterator
from pathlib import PurePosixPath
from typing import NamedTuple

from vgpu_state import ids
from vgpu_state.claims import Binding, ClaimRecord, ClaimRef
from vgpu_state.errors import MalformedInput, StorageFailed
from vgpu_state.files import bindings, records
from vgpu_state.ids import ClaimUid, PartitionName
from vgpu_state.layout import Layout

# A file system's clock advances in steps of some milliseconds, so a change right after a read can leave the mtime unchanged. An
# equal mtime therefore proves nothing unless it was already this old when the directory was read.
SETTLED_NS = 1_000_000_000
_READ_BYTES = 64 << 10


class Stamp(NamedTuple):
    """The inode and mtime of a directory. They change when an entry is added, removed or replaced by a rename."""

    inode: int
    changed_ns: int


class ClaimsReader:
    """The records and bindings of one manager directory. Every call reads the disk."""

    def __init__(self, layout: Layout) -> None:
        self._layout = layout

    def claim_uids(self) -> list[ClaimUid]:
        """The claims that have a directory, in ascending order. [] when there is no tree yet."""
        return [uid for name in self._names(self._layout.claims) if (uid := _claim_uid(name)) is not None]

    def partitions(self, uid: ClaimUid) -> list[PartitionName]:
        """The partitions of a claim, in ascending order. [] when the claim is gone."""
        return [partition for name in self._names(self._layout.claim(uid)) if (partition := _partition(name)) is not None]

    def record(self, uid: ClaimUid) -> ClaimRecord | None:
        """The claim's record. None when there is no file.

        Raises:
            RecordUnusable: the file is corrupt, or needs a newer version of this software.
            StorageFailed: the file cannot be read.
        """
        raw = read_file(self._layout.record(uid), limit=records.MAX_BYTES)
        return None if raw is None else records.decode_record(raw)

    def claim_ref(self, uid: ClaimUid) -> ClaimRef | None:
        """Namespace and name of a claim, also from a record that is otherwise unusable. None when they cannot be read."""
        try:
            raw = read_file(self._layout.record(uid), limit=records.MAX_BYTES)
        except StorageFailed:
            return None
        claim = None if raw is None else records.decode_claim_ref(raw)
        return claim if claim is not None and claim.uid == uid else None

    def binding(self, uid: ClaimUid, partition: PartitionName) -> Binding | None:
        """The binding of the partition. None when there is no file.

        Raises:
            BindingUnusable: the file is corrupt.
            StorageFailed: the file cannot be read.
        """
        raw = read_file(self._layout.binding(uid, partition), limit=bindings.MAX_BYTES)
        return None if raw is None else bindings.decode_binding(raw)

    def _names(self, path: PurePosixPath) -> Iterator[str]:
        try:
            with os.scandir(path) as entries:
                names = sorted(entry.name for entry in entries if entry.is_dir(follow_symlinks=False))
        except FileNotFoundError, NotADirectoryError:
            return iter(())
        except OSError as exc:
            raise StorageFailed(action="list", path=str(path), error=exc) from exc
        return iter(names)


class DirectoryCache[T]:
    """Caches content that is read from a directory, until the directory changes. `content` is None if it could not be read.

    `clock` gives the wall-clock time in ns, as file systems use it.
    """

    def __init__(self, path: PurePosixPath, *, read: Callable[[], T | None], clock: Callable[[], int] = time.time_ns) -> None:
        self._path = os.fspath(path)  # a string, since converting the path each time costs more than the system call
        self._read = read
        self._clock = clock
        self._stamp: Stamp | None = None
        self._is_settled = False
        self.content: T | None = None

    def refresh(self) -> bool:
        """Reads the content again if the directory has changed. Returns whether it did.

        Raises:
            StorageFailed: the directory cannot be read. The next call tries again.
        """
        is_settled, self._is_settled = self._is_settled, False
        stamp = directory_stamp(self._path)
        if is_settled and stamp == self._stamp:
            self._is_settled = True
            return False
        was_old = stamp is None or abs(self._clock() - stamp.changed_ns) > SETTLED_NS
        self._stamp, self.content = stamp, None
        self.content = self._read()
        self._is_settled = was_old
        return True


def directory_stamp(path: str) -> Stamp | None:
    """The stamp of the directory at `path`. None when there is no directory.

    Raises:
        StorageFailed: the directory cannot be read.
    """
    try:
        status = os.lstat(path)
    except FileNotFoundError, NotADirectoryError:
        return None
    except OSError as exc:
        raise StorageFailed(action="stat", path=path, error=exc) from exc
    return Stamp(status.st_ino, status.st_mtime_ns)


def read_file(path: PurePosixPath, *, limit: int) -> bytes | None:
    """The content of a regular file of at most `limit` bytes. None when it does not exist.

    Raises:
        StorageFailed: the file cannot be read, is larger, or is a link or another special file.
    """
    try:
        fd = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC | os.O_NONBLOCK)
    except FileNotFoundError:
        return None
    except OSError as exc:
        raise StorageFailed(action="read", path=str(path), error=exc) from exc
    try:
        status = os.fstat(fd)
        if not stat.S_ISREG(status.st_mode) or status.st_size > limit:
            raise OSError(errno.EINVAL, f"not a regular file of at most {limit} bytes")
        content = b""
        while len(content) <= limit and (more := os.read(fd, min(limit + 1 - len(content), _READ_BYTES))):
            content += more
        return content
    except OSError as exc:
        raise StorageFailed(action="read", path=str(path), error=exc) from exc
    finally:
        os.close(fd)


def _claim_uid(name: str) -> ClaimUid | None:
    try:
        return ids.parse_claim_uid(name)
    except MalformedInput:
        return None


def _partition(name: str) -> PartitionName | None:
    try:
        return ids.parse_partition_name(name)
    except MalformedInput:
        return None
