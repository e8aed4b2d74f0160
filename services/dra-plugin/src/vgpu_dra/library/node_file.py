"""Writes a file of an enforcement library below the manager directory, where containers mount it."""

import os
import stat
import threading
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from vgpu_state import durable, layout
from vgpu_state.container_abi import Library
from vgpu_state.layout import Layout


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeFile:
    """A file as it should be. The functions of this module raise StorageFailed."""

    path: PurePosixPath
    content: bytes
    mode: int


def read_status(file: NodeFile) -> os.stat_result | None:
    """Returns None if nothing is at the file's path."""
    with durable.storage("read", file.path):
        try:
            return os.lstat(file.path)
        except FileNotFoundError:
            return None


def is_intact(file: NodeFile, status: os.stat_result | None) -> bool:
    if status is None or status.st_mode != stat.S_IFREG | file.mode or status.st_size != len(file.content):
        return False
    with durable.storage("read", file.path):
        return Path(file.path).read_bytes() == file.content


def write(file: NodeFile, agent: Layout) -> None:
    """Creates the file's directories, and replaces it by a rename, so running containers keep the file that they have."""
    directory = agent.root
    for name in file.path.parts[len(agent.root.parts) : -1]:
        directory /= name
        mode = _mode_of(directory, agent)
        durable.make_directory(directory, mode=mode)
        durable.set_mode(directory, mode)
    if os.path.isdir(file.path):
        durable.remove_tree(file.path)
    # Another thread or a standby may write at the same time. All have the host's PID namespace, so their thread IDs differ.
    temporary = file.path.with_name(f"{layout.TEMPORARY_PREFIX}{threading.get_native_id()}")
    durable.replace_file_unsynced(file.path, file.content, mode=file.mode, temporary=temporary)
    durable.set_mode(file.path, file.mode)


def _mode_of(directory: PurePosixPath, agent: Layout) -> int:
    if directory == agent.scratch:
        return 0o700  # the users of the node must not write what containers begin with
    return 0o777 if directory.parent == agent.scratch_of(Library.BUILTIN) else 0o755
