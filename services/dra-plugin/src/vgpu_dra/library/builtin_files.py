"""Installs the built-in enforcement library on the node, and repairs its files. It leaves those of the external library alone."""

import glob
import hashlib
import mmap
import os
import platform
import threading
from functools import cached_property, lru_cache
from pathlib import Path, PurePosixPath

import structlog

from vgpu_dra.library import mounted_front, node_file
from vgpu_dra.library.node_file import NodeFile
from vgpu_state import container_abi, durable, layout
from vgpu_state.container_abi import Library
from vgpu_state.errors import MalformedInput, PreconditionFailed, StorageFailed
from vgpu_state.files.library import validate_elf
from vgpu_state.layout import Layout

_log = structlog.get_logger()

LIBRARY = "libvgpu-control.so"
CUDA_FRONT = "front/cuda.so"
NVML_FRONT = "front/nvml.so"

_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


def built_folder(machine: str = "") -> Path:
    """Returns the folder with the library and its fronts for a machine, as in `uname -m`; by default for this one."""
    machine = machine or platform.machine()
    return Path(__file__).with_name("builtin") / _ARCHITECTURES.get(machine, machine)


class BuiltinFiles:
    """The built-in library's files below one manager directory. Thread-safe. Its constructor does no I/O.

    While `is_standby`, only missing files are written, because the active dra-plugin may have another build.
    """

    def __init__(self, agent: Layout, built: Path | None = None) -> None:
        self._agent = agent
        self.built = built or built_folder()
        self.is_standby = False
        self.digest = ""  # the SHA-256 of the library in hexadecimal, once it is installed
        self._lock = threading.Lock()
        self._verified: dict[NodeFile, tuple[int, int, int]] = {}
        self._mounted_front: tuple[NodeFile, ...] = ()

    def ensure_installed(self) -> None:
        """Writes each file that is missing or differs. Costs one stat for each file while none changes.

        A file is replaced by a rename, so running containers keep the library that they have.

        Raises:
            PreconditionFailed: this build lacks the library, or a file cannot be written.
        """
        with self._lock:
            for file in (*self._mounted_front, *self._files):
                try:
                    self._ensure(file)
                except StorageFailed as exc:
                    remedy = "free disk space on this node" if exc.is_full else "check the manager directory's file system"
                    raise PreconditionFailed(f"the enforcement library is not installed: {exc}; {remedy}") from exc
            self.digest = self.digest or hashlib.sha256(self._files[-1].content).hexdigest()

    def install_mounted_front(self, driver: Path) -> bool:
        """Writes the front for this libcuda, unless it is current. Returns False if `driver` is not a readable library.

        `ensure_installed` repairs the file from then on.

        Raises:
            StorageFailed: it cannot be written.
        """
        try:
            content = _encode_front(driver, _identity(os.stat(driver)))
        except OSError, ValueError, MalformedInput:  # mmap raises ValueError for an empty file
            return False
        file = NodeFile(path=self._agent.mounted_front, content=content, mode=0o755)
        with self._lock:
            self._mounted_front = (file,)
            self._ensure(file)
        return True

    @cached_property
    def _files(self) -> tuple[NodeFile, ...]:
        agent, scratch = self._agent, self._agent.scratch_of(Library.BUILTIN)
        ledgers = (
            NodeFile(path=scratch / PurePosixPath(directory).name / name, content=b"", mode=0o666)
            for directory, names in Library.BUILTIN.scratch_files.items()
            for name in names
        )
        fronts = (
            NodeFile(path=agent.fronts / Path(name).name, content=self._read_built(name), mode=0o755)
            for name in (CUDA_FRONT, NVML_FRONT)
        )
        # The library is last: no container with it can start before it exists.
        return (
            *ledgers,
            *fronts,
            NodeFile(path=agent.preload_list_of(Library.BUILTIN), content=f"{container_abi.LIBRARY}\n".encode(), mode=0o644),
            NodeFile(path=agent.library_of(Library.BUILTIN), content=self._read_built(LIBRARY), mode=0o755),
        )

    def _read_built(self, name: str) -> bytes:
        path = self.built / name
        try:
            content = path.read_bytes()
        except OSError as exc:
            fault: str | None = f"cannot be read ({exc.strerror})"
        else:
            fault = validate_elf(content, machine=platform.machine())
        if fault:
            raise PreconditionFailed(
                f"this build of dra-plugin has no usable enforcement library: {path} {fault}; use a released image, or run "
                "`make native` in a clone"
            )
        return content

    def _ensure(self, file: NodeFile) -> None:
        status = node_file.read_status(file)
        if status is not None and (self.is_standby or self._verified.get(file) == _identity(status)):
            return
        self._remove_interrupted_writes(file.path.parent)
        if status is None or not node_file.is_intact(file, status):
            node_file.write(file, self._agent)
            _log.info("enforcement library file installed", path=str(file.path))
        else:
            # Only a status from before the comparison proves that the file has not changed since.
            self._verified[file] = _identity(status)

    def _remove_interrupted_writes(self, directory: PurePosixPath) -> None:
        """Only the active dra-plugin does this. A standby whose write it disturbs finds the file at its next poll."""
        if not self.is_standby:
            for name in glob.glob(f"{layout.TEMPORARY_PREFIX}*", root_dir=directory):
                durable.remove_file(directory / name)


def _identity(status: os.stat_result) -> tuple[int, int, int]:
    return status.st_ino, status.st_ctime_ns, status.st_size


@lru_cache(maxsize=1)
def _encode_front(driver: Path, _version: tuple[int, int, int]) -> bytes:
    with open(driver, "rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as content:
        return mounted_front.encode_front(content)
