"""Mounts the shared memory of MPS and its clients: a tmpfs on the host, which containers see as /dev/shm.

It is a separate file system, because programs fill their /dev/shm, and the MPS root is below the node's /run.
This module also makes the other mounts of the MPS pod.
"""

import ctypes
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import structlog

from vgpu_daemon.kernel.syscalls import call_libc
from vgpu_daemon.run import StartFailed
from vgpu_gpus.mps import paths
from vgpu_state.durable import storage

_log = structlog.get_logger()

# include/uapi/linux/mount.h and sched.h, and umount(2)
_NOSUID, _NODEV, _NOEXEC, _BIND, _REC, _SLAVE, _RELATIME = 0x2, 0x4, 0x8, 0x1000, 0x4000, 0x80000, 0x200000
_REMOUNT, _NOSYMFOLLOW = 0x20, 0x100
_ST_NOSYMFOLLOW = 0x2000  # statfs(2)
_CLONE_NEWNS, _MNT_DETACH = 0x20000, 0x2
_TMPFS_FLAGS = _NOSUID | _NODEV | _NOEXEC | _RELATIME


def ensure_mounted(root: Path, *, own: Path = Path(paths.SHARED_MEMORY)) -> None:
    """Mounts the tmpfs below the MPS root, unless an earlier instance has, and also as this container's /dev/shm.

    Like any tmpfs, it may fill half the node's memory. The host sees the mount if the MPS root is mounted with Bidirectional
    propagation.

    Raises:
        StartFailed: this process may not mount.
    """
    shared = paths.shared_memory(root)
    if not os.path.ismount(shared):
        _mount("tmpfs", shared, kind=b"tmpfs", flags=_TMPFS_FLAGS)
    if not os.path.samefile(shared, own):
        _mount(str(shared), own, kind=None, flags=_BIND)


def ensure_tmpfs(directory: Path, *, options: str = "") -> None:
    """Mounts a tmpfs at `directory` unless something is mounted there. Raises StorageFailed if that fails."""
    with storage("mount a tmpfs at", directory):
        directory.mkdir(exist_ok=True)
        if not os.path.ismount(directory):
            call_libc("mount", b"tmpfs", os.fsencode(directory), b"tmpfs", ctypes.c_ulong(_TMPFS_FLAGS), options.encode())


def unmount(directory: Path) -> None:
    """Unmounts `directory` if it is a mount point. Raises StorageFailed if that fails."""
    with storage("unmount", directory):
        if os.path.ismount(directory):
            call_libc("umount2", os.fsencode(directory), _MNT_DETACH)


def run_confined(start: Callable[[], None], *, pipes: Path, shared: Path) -> None:
    """Calls `start` so that the programs it starts have `shared` as /dev/shm. MPS has no setting for that path.

    In both directories those programs follow no symbolic link and open no device node, whenever a client creates one.
    A mount namespace belongs to a thread, so the rest of this process, the host and the clients keep their mounts.

    Raises:
        StorageFailed: this process may not mount.
    """

    def in_new_namespace() -> None:
        with storage("create a mount namespace for", pipes):
            call_libc("unshare", _CLONE_NEWNS)
            # Otherwise the next mounts would propagate to the host, and hide the shared memory of device-plugin's clients.
            call_libc("mount", None, b"/", None, ctypes.c_ulong(_REC | _SLAVE), None)
            _bind_untrusted(pipes, pipes)
            _bind_untrusted(shared, Path(paths.SHARED_MEMORY))
            if not os.statvfs(pipes).f_flag & _ST_NOSYMFOLLOW:  # an older kernel ignores the flag
                reason = "the kernel lacks nosymfollow; upgrade to Linux 5.10 or newer, or run MPS clients as non-root"
                _log.warning("MPS daemon follows its clients' links", path=str(pipes), reason=reason)
        start()

    with ThreadPoolExecutor(max_workers=1) as thread:
        thread.submit(in_new_namespace).result()


def _bind_untrusted(source: Path, target: Path) -> None:
    call_libc("mount", os.fsencode(source), os.fsencode(target), None, ctypes.c_ulong(_BIND), None)
    flags = _REMOUNT | _BIND | _NOSUID | _NODEV | _NOEXEC | _NOSYMFOLLOW
    call_libc("mount", None, os.fsencode(target), None, ctypes.c_ulong(flags), None)


def _mount(source: str, target: Path, *, kind: bytes | None, flags: int) -> None:
    try:
        target.mkdir(exist_ok=True)
        call_libc("mount", os.fsencode(source), os.fsencode(target), kind, ctypes.c_ulong(flags), None)
    except OSError as exc:
        raise StartFailed(
            f"cannot mount {source} at {target}: {exc.strerror}; the container must be privileged, and have the MPS root "
            "mounted with mountPropagation: Bidirectional"
        ) from exc
