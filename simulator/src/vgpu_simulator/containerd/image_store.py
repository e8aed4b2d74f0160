"""Unpacks an image archive once, so that any number of private containerds have its images from their start.

An import checks and unpacks every layer, which takes many times the CPU time of a cluster's start. A store is the root folder
of a containerd that has done this. Another containerd gets copies of its databases, and links to its blobs and layers. It
never changes those, and removes only the link when it deletes one.
"""

import fcntl
import shutil
import tempfile
from pathlib import Path

from vgpu_simulator.containerd.daemon import Containerd
from vgpu_simulator.containerd.process import version_of

_DATABASES = ("io.containerd.metadata.v1.bolt/meta.db", "io.containerd.snapshotter.v1.overlayfs/metadata.db")
_IMMUTABLE = ("io.containerd.content.v1.content/blobs/sha256", "io.containerd.snapshotter.v1.overlayfs/snapshots")


def ensure_store(archive: Path, *, containerd: Path) -> Path:
    """Returns the archive's store for this containerd program. It is beside the archive, and is replaced when that changes."""
    prefix = f"{archive.stem}-unpacked-by-{version_of(containerd)}-"
    store = archive.with_name(f"{prefix}{archive.stat().st_mtime_ns}")
    with archive.open("rb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not store.exists():
            for outdated in archive.parent.glob(f"{prefix}*"):
                shutil.rmtree(outdated)
            incomplete = archive.with_name(f"{prefix}incomplete")
            _unpack(archive, incomplete, containerd)
            incomplete.rename(store)
    return store


def link_store(store: Path, folder: Path) -> None:
    """Gives the store's images to a `Containerd` that will start in `folder` for the first time."""
    root = folder / "root"
    for name in _IMMUTABLE:
        (root / name).mkdir(parents=True)
        for entry in (store / name).iterdir():
            (root / name / entry.name).symlink_to(entry)
    for name in _DATABASES:
        (root / name).parent.mkdir(exist_ok=True)
        shutil.copy(store / name, root / name)


def _unpack(archive: Path, store: Path, program: Path) -> None:
    store.mkdir()
    with tempfile.TemporaryDirectory(prefix="vc") as folder:  # the store's path may be too long for a socket
        Path(folder, "root").symlink_to(store)
        containerd = Containerd(program, Path(folder), nri=False)
        try:
            containerd.start()
            containerd.import_image(archive)
        finally:
            containerd.stop()
