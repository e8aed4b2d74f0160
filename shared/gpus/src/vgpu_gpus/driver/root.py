"""Looks up files below a driver root, in every layout that the NVIDIA Container Toolkit finds.

Source: nvidia-container-toolkit, pkg/lookup.
"""

import errno
import os
import platform
import posixpath
import re
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from vgpu_state.reader import SETTLED_NS

NVML = "libnvidia-ml.so.1"
_MULTIARCH = [f"{prefix}lib/{machine}-linux-gnu" for prefix in ("usr/", "") for machine in ("x86_64", "aarch64")]
LIBRARY_SEARCH = (
    "usr/lib64",
    *_MULTIARCH,
    "lib64",
    *(f"{directory}/nvidia/current" for directory in _MULTIARCH),  # Debian
    # The toolkit finds the next ones through ld.so.cache, which a pod that mounts only the host's /usr cannot read.
    "usr/lib",
    "lib",
    "usr/local/glibc/usr/lib",
    "usr/local/lib",
    "usr/lib/nvidia/tesla",
    ".",
)
PROGRAM_SEARCH = ("usr/bin", "usr/sbin", "usr/local/bin", "usr/local/sbin", "bin", "sbin", "usr/lib/nvidia/current")
CONFIG_SEARCH = ("etc", "usr/local/share", "usr/share", ".")
LOADER_CACHE = "etc/ld.so.cache"
# Both formats of the cache end in a table of NUL-terminated paths.
_CACHED_DIRECTORY = re.compile(rb"\0/([^\0]+)/lib(?:cuda|nvidia-)[^/\0]*(?=\0)")
_DEBIAN_FLAVOR = re.compile(r"tesla(-\d+)?")
_ELF_32_BIT = b"\x7fELF\x01"
_MAX_LINKS = 40  # the kernel's limit
# Any other error, such as a lack of file descriptors, may end while the files stay as they are.
_LASTING_ERRORS = frozenset({errno.ENOENT, errno.ENOTDIR, errno.EINVAL, errno.EACCES, errno.EISDIR})


class DriverRoot:
    """Searches below `path`. All other paths are relative to it. Results are cached: reuse it only if it `is_current`.

    `clock` gives the wall-clock time in ns, as file systems use it.
    """

    def __init__(self, path: Path, *, clock: Callable[[], int] = time.time_ns) -> None:
        self._path = str(path)
        self._clock = clock
        self._resolved: dict[str, str | None] = {"": ""}
        self._stamps: dict[str, _Stamp | None] = {}
        self._is_reusable = True

    def is_current(self) -> bool:
        """Whether a new object would find the same. Costs one stat for each directory and file that was read."""
        return self._is_reusable and all(self._stamp(path) == stamp for path, stamp in self._stamps.copy().items())

    def resolve(self, path: str, links_left: int = _MAX_LINKS) -> str | None:
        """The path without symbolic links, or None if it does not exist. Absolute links start at the driver root."""
        path = path.strip("/")
        if path not in self._resolved:
            directory, name = posixpath.split(path)
            parent = self.resolve(directory, links_left)
            self._resolved[path] = None if parent is None else self._resolve_entry(parent, name, links_left)
        return self._resolved[path]

    def find(self, name: str, directories: Iterable[str]) -> str | None:
        """The resolved path of `name` in the first directory that has it."""
        return next((path for directory in directories if (path := self.resolve(f"{directory}/{name}"))), None)

    def find_library(self, name: str) -> str | None:
        """The resolved path of a 64-bit library."""
        return next((path for directory in self.library_dirs() if (path := self.library(f"{directory}/{name}"))), None)

    def library(self, path: str) -> str | None:
        """The resolved path, unless it is a 32-bit library: Red Hat has those in /usr/lib, under the same names."""
        resolved = self.resolve(path)
        return resolved if resolved and self._read(resolved, len(_ELF_32_BIT)) != _ELF_32_BIT else None

    def library_dirs(self) -> Iterator[str]:
        """The directories to search for libraries, in order."""
        yield from LIBRARY_SEARCH
        yield from self._debian_flavors(_MULTIARCH)
        if cache := self.resolve(LOADER_CACHE):
            yield from dict.fromkeys(map(os.fsdecode, _CACHED_DIRECTORY.findall(self._read(cache))))

    def program_dirs(self) -> Iterator[str]:
        """The directories to search for programs, in order."""
        yield from PROGRAM_SEARCH
        yield from self._debian_flavors(["usr/lib"])

    def firmware_dirs(self) -> list[str]:
        """The directories that the kernel searches for firmware, in order."""
        below = (f"updates/{platform.release()}", "updates", platform.release(), "")
        return [*(f"{prefix}lib/firmware/{name}" for name in below for prefix in ("", "usr/")), "firmware"]

    def entries(self, directories: Iterable[str], pattern: re.Pattern[str]) -> Iterator[tuple[str, str]]:
        """Directory and name of each entry whose name matches. A directory that has several paths is listed once."""
        for directory in dict.fromkeys(resolved for path in directories if (resolved := self.resolve(path)) is not None):
            self._depend_on(directory)
            try:
                names = os.listdir(f"{self._path}/{directory}")
            except OSError as exc:  # unreadable, or unmounted since it was resolved
                self._note_error(exc)
                continue
            yield from ((directory, name) for name in sorted(filter(pattern.fullmatch, names)))

    def _debian_flavors(self, parents: Iterable[str]) -> Iterator[str]:
        flavors = self.entries((f"{parent}/nvidia" for parent in parents), _DEBIAN_FLAVOR)
        return (f"{directory}/{name}" for directory, name in flavors)

    def _resolve_entry(self, parent: str, name: str, links_left: int) -> str | None:
        if name in (".", ".."):
            return parent if name == "." else posixpath.dirname(parent)
        path = posixpath.join(parent, name)
        self._depend_on(parent)
        try:
            target = os.readlink(f"{self._path}/{path}")
        except OSError as exc:
            self._note_error(exc)
            return path if exc.errno == errno.EINVAL else None  # EINVAL: it exists and is not a link
        return self.resolve(posixpath.join(parent, target), links_left - 1) if links_left else None

    def _read(self, path: str, size: int = -1) -> bytes:
        self._depend_on(path)
        try:
            with open(f"{self._path}/{path}", "rb", buffering=0) as file:
                return file.read(size)
        except OSError as exc:  # the container runtime may be able to read a file that we cannot
            self._note_error(exc)
            return b""

    def _depend_on(self, path: str) -> None:
        """Records the state of a file or directory for `is_current`. Call it before reading, so that no change is missed."""
        if path not in self._stamps:
            stamp = self._stamps.setdefault(path, self._stamp(path))
            if stamp is not None and abs(self._clock() - stamp.changed_ns) <= SETTLED_NS:
                self._is_reusable = False

    def _stamp(self, path: str) -> _Stamp | None:
        try:
            status = os.stat(f"{self._path}/{path}")
        except OSError as exc:
            self._note_error(exc)
            return None
        return _Stamp(status.st_dev, status.st_ino, status.st_ctime_ns)

    def _note_error(self, error: OSError) -> None:
        if error.errno not in _LASTING_ERRORS:
            self._is_reusable = False


class DriverRoots:
    """Reuses the search below each path until the files there change, as in a driver upgrade. Several threads may use it."""

    def __init__(self, *, clock: Callable[[], int] = time.time_ns) -> None:
        self._clock = clock
        self._roots: dict[Path, DriverRoot] = {}

    def drop_outdated(self) -> None:
        """Discards the searches whose files have changed. Call it before each use of the roots."""
        self._roots = {path: root for path, root in self._roots.copy().items() if root.is_current()}

    def at(self, path: Path) -> DriverRoot:
        return self._roots.get(path) or self._roots.setdefault(path, DriverRoot(path, clock=self._clock))


class _Stamp(NamedTuple):
    """Identifies a version of a file. It uses the ctime, because package managers set the mtime.

    A mount changes the device or the inode.
    """

    device: int
    inode: int
    changed_ns: int
