"""The files of named configurations: a mounted ConfigMap, and the node's copy of the last valid configuration."""

import secrets
from dataclasses import dataclass
from pathlib import Path

from vgpu_state import durable


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfigFiles:
    """Each file in `directory` is a configuration. `saved` is a verbatim copy of one, in a place that survives a reboot.

    Methods that read or write content raise StorageFailed.
    """

    directory: Path
    saved: Path

    def versions(self) -> dict[str, tuple[int, ...] | None]:
        """The version of each configuration by its name. Names that start with two dots belong to kubelet."""
        try:
            paths = [path for path in self.directory.iterdir() if not path.name.startswith("..") and not path.is_dir()]
        except OSError:
            return {}
        return {path.name: file_version(path) for path in paths}

    def read(self, name: str) -> bytes:
        with durable.storage("read", self.directory / name):
            return (self.directory / name).read_bytes()

    def read_saved(self) -> bytes | None:
        with durable.storage("read", self.saved):
            return self.saved.read_bytes() if self.saved.exists() else None

    def ensure_saved(self, content: bytes) -> None:
        if content != self.read_saved():
            durable.make_directory(self.saved.parent, mode=0o700)
            temporary = self.saved.with_name(f".{self.saved.name}.{secrets.token_hex(4)}")  # both pods of an update may write
            durable.replace_file(self.saved, content, mode=0o600, temporary=temporary)


def file_version(path: Path) -> tuple[int, ...] | None:
    """A value that differs after every change of the content. None while there is no file."""
    try:
        status = path.stat()
    except OSError:
        return None
    return status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns
