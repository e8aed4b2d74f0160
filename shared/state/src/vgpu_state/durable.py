"""Writes, renames and removes files so that a crash leaves the old state or the new one. Daemons write files only through it.

An interrupted write leaves a file whose name begins with `.new-` (in the CDI directory: with a dot). Readers ignore such a file,
and the next start removes it.
"""

import errno
import fcntl
import os
import stat
import struct
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import PurePath

from vgpu_state.errors import StorageFailed
from vgpu_state.layout import TEMPORARY_PREFIX

_WRITE = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW | os.O_CLOEXEC
_LOCK_ATTEMPTS = 50
_LOCK_RETRY_S = 0.001

# O_NONBLOCK: a container that takes a lease on its file would otherwise block a worker thread for 45 s.
_IN_PLACE = os.O_NONBLOCK | os.O_NOFOLLOW | os.O_CLOEXEC


@contextmanager
def storage(action: str, path: PurePath) -> Iterator[None]:
    """Turns an OSError in the block into StorageFailed, which names the path and the errno."""
    try:
        yield
    except OSError as exc:
        raise StorageFailed(action=action, path=str(path), error=exc) from exc


@contextmanager
def unless_full() -> Iterator[None]:
    """Abandons the block without an error if the file system is full."""
    try:
        yield
    except StorageFailed as exc:
        if not exc.is_full:
            raise


def replace_file(path: PurePath, content: bytes, *, mode: int, temporary: PurePath | None = None) -> None:
    """Writes the file so that it survives a power cut: temporary file, fsync, rename, fsync of the directory."""
    _replace(path, content, mode=mode, temporary=temporary, is_durable=True)


def replace_file_unsynced(path: PurePath, content: bytes, *, mode: int, temporary: PurePath | None = None) -> None:
    """Replaces the file atomically, without fsync. A power failure may undo the write, or leave an empty file.

    An fsync takes seconds while the node pulls an image, so it is used only for files that must survive a reboot.
    """
    _replace(path, content, mode=mode, temporary=temporary, is_durable=False)


def write_new_file(path: PurePath, content: bytes, *, mode: int) -> None:
    """Writes a file in a directory that has no readers yet."""
    with storage("write", path):
        _write(path, content, mode=mode, is_durable=False)


def write_in_place(path: PurePath, writes: Sequence[tuple[int, bytes]]) -> None:
    """Writes bytes at these offsets, in order, into a file that others have mapped. A crash may leave only the first writes.

    A reader can wait for the writes to finish by locking the first byte written.
    """
    with storage("write", path):
        fd = os.open(path, os.O_WRONLY | _IN_PLACE)
        try:
            with suppress(OSError):  # never wait: a container can hold a read lock forever
                fcntl.fcntl(fd, fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, os.SEEK_SET, writes[0][0], 1, 0))
            for offset, content in writes:
                done = 0
                while done < len(content):
                    done += os.pwrite(fd, content[done:], offset + done)
        finally:
            os.close(fd)


def overwrite_file(path: PurePath, content: bytes) -> None:
    """Overwrites a small file, under an exclusive flock. This needs no new inode, and no new block while the content fits.

    `content` must be at least as long as the file. If it does not fit, the file keeps its old content.
    """
    with storage("write", path):
        fd = os.open(path, os.O_RDWR | _IN_PLACE)
        try:
            before = os.pread(fd, len(content), 0)
            _lock_briefly(fd)
            if os.pwrite(fd, content, 0) < len(content):
                os.pwrite(fd, before, 0)
                os.ftruncate(fd, len(before))
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        finally:
            os.close(fd)


def replace_with_spare(path: PurePath, content: bytes, *, spare: PurePath) -> None:
    """Replaces the file as `replace_file_unsynced` does, but reuses the inode, blocks and mode of the existing file `spare`."""
    write_in_place(spare, [(0, content)])
    with storage("write", path):
        os.truncate(spare, len(content))
        os.rename(spare, path)


def touch(path: PurePath) -> None:
    """Sets the modification time to now."""
    with storage("touch", path):
        os.utime(path)


def copy_device_node(source: PurePath, path: PurePath) -> None:
    """Creates a node with mode 000 for the same device, which requires CAP_MKNOD. An existing node stays as it is."""
    with storage("stat", source):
        status = os.stat(source)
    with storage("create device node", path), suppress(FileExistsError):
        os.mknod(path, stat.S_IFMT(status.st_mode), status.st_rdev)


def make_directory(path: PurePath, *, mode: int) -> None:
    """Makes the directory with this mode, if the umask is 022. An existing directory stays as it is."""
    with storage("create directory", path):
        try:
            os.mkdir(path, mode)
        except FileExistsError:
            if not os.path.isdir(path):
                raise


def set_mode(path: PurePath, mode: int) -> None:
    """Gives the file or directory this mode, if there is one. Writes nothing if it has the mode already."""
    with storage("change the mode of", path), suppress(FileNotFoundError):
        if stat.S_IMODE(os.stat(path).st_mode) != mode:
            os.chmod(path, mode)


def _sync_directory(path: PurePath) -> None:
    """Makes all earlier changes of the directory's entries survive a power cut."""
    with storage("sync directory", path):
        fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)


def rename(source: PurePath, destination: PurePath) -> None:
    with storage("rename", source):
        os.rename(source, destination)


def remove_file(path: PurePath) -> bool:
    """Removes the file. Returns whether there was one."""
    with storage("remove", path):
        try:
            os.unlink(path)
        except FileNotFoundError:
            return False
    return True


def remove_tree(path: PurePath) -> None:
    """Removes the directory and everything in it. Follows no link. Another thread may remove it at the same time."""
    with storage("remove", path), suppress(FileNotFoundError):
        for _, directories, files, fd in os.fwalk(path, topdown=False):
            for name in files:
                with suppress(FileNotFoundError):
                    os.unlink(name, dir_fd=fd)
            for name in directories:
                _remove_directory(name, fd)
        _remove_directory(os.fspath(path), None)


def _lock_briefly(fd: int) -> None:
    """Tries to take an exclusive flock for 50 ms, then continues without it: a container can hold a shared lock forever."""
    for _ in range(_LOCK_ATTEMPTS):
        with suppress(BlockingIOError):
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return
        time.sleep(_LOCK_RETRY_S)


def _remove_directory(name: str, fd: int | None) -> None:
    with suppress(FileNotFoundError):
        try:
            os.rmdir(name, dir_fd=fd)
        except NotADirectoryError:  # a link to a directory, which fwalk lists among the directories
            os.unlink(name, dir_fd=fd)


def _replace(path: PurePath, content: bytes, *, mode: int, temporary: PurePath | None, is_durable: bool) -> None:
    temporary = temporary or path.with_name(TEMPORARY_PREFIX + path.name)
    with storage("write", path):
        try:
            _write(temporary, content, mode=mode, is_durable=is_durable)
            os.rename(temporary, path)
        except OSError:
            # On a full disk the unfinished file would keep the disk full.
            with suppress(OSError):
                os.unlink(temporary)
            raise
    if is_durable:
        _sync_directory(path.parent)


def _write(path: PurePath, content: bytes, *, mode: int, is_durable: bool) -> None:
    fd = os.open(path, _WRITE, mode)
    try:
        view = memoryview(content)
        while view:
            view = view[os.write(fd, view) :]
        if is_durable:
            os.fsync(fd)
    finally:
        os.close(fd)
