"""Installs the external library's three files on a node. It replaces none unless all are valid."""

import argparse
import hashlib
import os
import platform
import sys
from collections.abc import Callable
from pathlib import Path, PurePosixPath

from vgpu_dra.library.probe import probe_library
from vgpu_state import durable
from vgpu_state.errors import PreconditionFailed, StorageFailed
from vgpu_state.files.library import validate_elf, validate_preload_list
from vgpu_state.layout import Layout

_MODE = 0o755


def main() -> None:
    """The command of the container `install` in components/library-set."""
    parser = argparse.ArgumentParser(
        prog="python -m vgpu_dra.library.install",
        description="Installs the external library's three files on a node. It replaces none unless all are valid.",
    )
    parser.add_argument("source", type=PurePosixPath, help="a copy of /installed from vgpu-manager's image")
    parser.add_argument("manager_dir", type=PurePosixPath, help="the node's /etc/vgpu-manager")
    arguments = parser.parse_args()
    source, node = Layout(arguments.source), Layout(arguments.manager_dir)
    os.umask(0o022)
    try:
        library = _find_library(source, os.environ.get("VGPU_LIBRARY_VERSION", ""))
        # The library is last: a new node prepares no share until it exists.
        files = {
            Path(node.device_client): _validated(Path(source.device_client), _validate_client),
            Path(node.preload_list): _validated(Path(source.preload_list), validate_preload_list),
            Path(node.library): _validated(library, probe_library),
        }
        changed = {path: content for path, content in files.items() if not path.is_file() or _read(path) != content}
        durable.make_directory(Path(node.registry), mode=0o711)
        _replace_all(changed)
        for path in files:
            durable.set_mode(path, _MODE)
            sys.stdout.write(f"{'installed' if path in changed else 'unchanged'} {path}\n")
    except PreconditionFailed as exc:
        sys.exit(f"library rejected: {exc}. No file was replaced. Use another image: see docs/operate/enforcement-library.md")
    except StorageFailed as exc:
        sys.exit(f"library not installed: {exc}")
    sys.stdout.write(f"library sha256:{hashlib.sha256(files[Path(node.library)]).hexdigest()}\n")


def _find_library(source: Layout, version: str) -> Path:
    """Finds the library. Upstream's images have it in driver/, older ones at the top. Its name may end in a version."""
    name = source.library.name
    for folder in (Path(source.root / "driver"), Path(source.root)):
        by_name = {path.name: path for path in sorted(folder.glob(f"{name}*"))}
        if chosen := by_name.get(f"{name}.{version}") or by_name.get(name):
            return chosen
        if len(by_name) > 1:
            raise PreconditionFailed(f"{folder} has several libraries ({', '.join(by_name)}); VGPU_LIBRARY_VERSION selects none")
        if by_name:
            return by_name.popitem()[1]
    raise PreconditionFailed(f"{name} is in neither {source.root}/driver nor {source.root}")


def _validated(path: Path, validate: Callable[[bytes], str | None]) -> bytes:
    if not path.is_file():
        raise PreconditionFailed(f"{path} is missing")
    content = _read(path)
    if fault := validate(content):
        raise PreconditionFailed(f"{path} {fault}")
    return content


def _validate_client(program: bytes) -> str | None:
    return None if program.startswith(b"#!") else validate_elf(program, machine=platform.machine())


def _read(path: Path) -> bytes:
    with durable.storage("read", path):
        return path.read_bytes()


def _replace_all(files: dict[Path, bytes]) -> None:
    """Writes all files before it renames one, so that a full disk leaves the old set. Running containers keep the old files."""
    staged = {path: Path(f"{path}.new") for path in files}
    try:
        for path, new in staged.items():
            durable.replace_file(new, files[path], mode=_MODE, temporary=Path(f"{path}.partial"))
        for path, new in staged.items():
            durable.rename(new, path)
    finally:
        for new in staged.values():
            durable.remove_file(new)


if __name__ == "__main__":
    main()
