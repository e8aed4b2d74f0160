"""For the tests of single modules: temporary files in memory, a disk that is full, and a heap that is not frozen."""

import os
import resource
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from unittest.mock import Mock

import pytest

from vgpu_daemon import memory

_TMPFS = "/dev/shm"
_NEEDED_BYTES = 2 << 30


@pytest.fixture(scope="session")
def scratch_root() -> Iterator[Path]:
    """A directory on tmpfs, where fsync costs nothing. On disk if tmpfs is small or `noexec`, as in a Docker container."""
    mount = os.statvfs(_TMPFS) if os.access(_TMPFS, os.W_OK) else None
    is_usable = mount is not None and not mount.f_flag & os.ST_NOEXEC and mount.f_bavail * mount.f_frsize >= _NEEDED_BYTES
    root = tempfile.mkdtemp(prefix="vgpu-tests-", dir=_TMPFS if is_usable else None)
    yield Path(root)
    # shutil.rmtree fails on the unreadable and the deeply nested directories that tests leave.
    subprocess.run(["chmod", "-R", "u+rwX", root], check=True)
    subprocess.run(["rm", "-rf", root], check=True)


@pytest.fixture
def tmp_path(scratch_root: Path) -> Path:
    """Replaces pytest's fixture. The process tests in tests/system stay on disk."""
    return Path(tempfile.mkdtemp(dir=scratch_root))


@pytest.fixture
def full_disk() -> Callable[[int], AbstractContextManager[None]]:
    """Within the context no file can grow beyond so many bytes: a write ends part of the way with EFBIG, as one does with
    ENOSPC on a full disk.
    """

    @contextmanager
    def fill(size_bytes: int) -> Iterator[None]:
        soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
        resource.setrlimit(resource.RLIMIT_FSIZE, (size_bytes, hard))
        try:
            yield
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))

    return fill


@pytest.fixture
def freeze_caches(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """Keeps a leader from freezing the objects of the test process, and records its calls."""
    monkeypatch.setattr(memory, "freeze_caches", Mock())
    return memory.freeze_caches
