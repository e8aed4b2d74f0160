"""What container runtimes and SELinux show in /proc, for a folder that stands in for it."""

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from vgpu_daemon.kernel import syscalls

CONFINED = "system_u:system_r:container_t:s0:c7,c301"
UNCONFINED = "system_u:system_r:spc_t:s0"

SHARED = "system_u:object_r:container_file_t:s0"

_ID = "5f" * 32
_TASK = f"/run/containerd/io.containerd.runtime.v2.task/k8s.io/{_ID}/rootfs"
_LABEL = 'context="system_u:object_r:container_file_t:s0:c7,c301"'

# Lines of a mount table, without the IDs.
CONTAINERENV = f"0:25 /containers/storage/overlay-containers/{_ID}/userdata/.containerenv /run/.containerenv rw - tmpfs tmpfs rw"
ETC_HOSTS = "8:2 /var/lib/kubelet/pods/0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11/etc-hosts /etc/hosts rw - xfs /dev/sda2 rw"
PLAIN_ROOTFS = f"0:90 / {_TASK} rw,relatime - overlay overlay rw,seclabel,lowerdir=/a"
LABELED_ROOTFS = f"0:91 / {_TASK} rw,relatime - overlay overlay rw,{_LABEL},lowerdir=/a"
PODMAN_ROOTFS = f"0:92 / /var/lib/containers/storage/overlay/{_ID}/merged rw - overlay overlay rw,{_LABEL},lowerdir=/a"


class FileLabels:
    """SELinux labels by inode, faked at the system calls because only root could set them. `error` fails each attempt to set one.

    Every file begins with `default`. None is a file system without labels.
    """

    def __init__(self, monkeypatch: pytest.MonkeyPatch, default: str | None) -> None:
        self.default = default
        self.error: int | None = None
        self.attempts = 0
        self._labels: dict[int, str] = {}
        monkeypatch.setattr(os, "getxattr", self._getxattr)
        monkeypatch.setattr(os, "setxattr", self._setxattr)

    def __getitem__(self, path: Path) -> str | None:
        return self._labels.get(path.lstat().st_ino, self.default)

    def __setitem__(self, path: Path, label: str) -> None:
        self._labels[path.lstat().st_ino] = label

    def reset(self, label: str) -> None:
        """Gives every file this label."""
        self.default, self._labels = label, {}

    def _getxattr(self, path: str | int, name: str, *, follow_symlinks: bool = True) -> bytes:
        assert name == "security.selinux"
        if (label := self._labels.get(os.stat(path, follow_symlinks=follow_symlinks).st_ino, self.default)) is None:
            raise OSError(errno.ENODATA, os.strerror(errno.ENODATA))
        return f"{label}\0".encode()

    def _setxattr(self, path: str, name: str, value: bytes, *, follow_symlinks: bool = True) -> None:
        assert name == "security.selinux"
        inode = os.stat(path, follow_symlinks=follow_symlinks).st_ino
        self.attempts += 1
        if self.error is not None:
            raise OSError(self.error, os.strerror(self.error))
        self._labels[inode] = value.decode().rstrip("\0")


def add_mounts(proc_root: Path, process: str, *mounts: str) -> None:
    """Adds lines to the mount table of "self" or "1"."""
    table = proc_root / process / "mountinfo"
    with table.open("a") as file:
        file.writelines(f"{number} 1 {mount}\n" for number, mount in enumerate(mounts, start=100 + len(table.read_text())))


def permissive_selinux(proc_root: Path, label: str) -> None:
    """The reader of /proc has this label, and may take any other."""
    staged = _staged_attribute(proc_root)
    staged.write_text(f"{label}\0")
    staged.replace(staged.with_name("current"))


@contextmanager
def enforcing_selinux(proc_root: Path, label: str) -> Iterator[None]:
    """The reader of /proc has this label, and may take no other. Afterwards SELinux is permissive."""
    # A sealed file rejects writes even by root.
    with open(syscalls.memfd_create("label"), "wb", buffering=0) as file:
        file.write(f"{label}\0".encode())
        syscalls.add_seals(file.fileno(), syscalls.F_SEAL_WRITE)
        staged = _staged_attribute(proc_root)
        staged.symlink_to(f"/proc/{os.getpid()}/fd/{file.fileno()}")
        staged.replace(staged.with_name("current"))
        try:
            yield
        finally:
            permissive_selinux(proc_root, label)


def _staged_attribute(proc_root: Path) -> Path:
    (proc_root / "self/attr").mkdir(exist_ok=True)
    return proc_root / "self/attr/.new"
