"""A tmpfs for a test's containerd, which syncs its file system for every container. On a shared disk that stalls all workers."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def mounted_tmpfs(directory: Path) -> Iterator[None]:
    """Covers an empty directory. Needs root."""
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=700", "vgpu-test", directory], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", directory], check=True)
