"""Writes the CDI files that define our devices. A container with a device that no file defines does not start."""

from collections.abc import Mapping
from pathlib import Path, PurePosixPath

from vgpu_state import durable
from vgpu_state.reader import read_file

_MAX_BYTES = 4 << 20


def ensure_cdi_files(directory: Path, files: Mapping[str, bytes]) -> None:
    """Writes the files that are missing or differ. `files` has their content by name. If all are current, it only reads.

    Raises:
        StorageFailed: a file cannot be read or written.
    """
    for name, content in files.items():
        path = directory / name
        if read_file(PurePosixPath(path), limit=_MAX_BYTES) == content:
            continue
        durable.make_directory(directory, mode=0o755)
        # In the same directory, so that the runtime notices the rename. With a leading dot and without .json, so that the runtime
        # does not read an unfinished file.
        durable.replace_file(path, content, mode=0o644, temporary=path.with_name(f".{path.stem}.new"))
