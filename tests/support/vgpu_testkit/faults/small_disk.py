"""A small tmpfs that a test can fill. Needs root."""

import errno
import os
import shutil
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from threading import Event


@dataclass(frozen=True)
class SmallDisk:
    root: Path

    @contextmanager
    def full(self, of: str = "blocks") -> Iterator[None]:
        """No free "blocks" or "inodes". Deleting a file frees nothing, as if another writer took the space at once."""
        filler = self.root / ".filler"
        with ExitStack() as held:
            for path in self.root.rglob("*"):
                held.callback(os.close, os.open(path, os.O_PATH | os.O_NOFOLLOW))
            filler.mkdir()
            held.callback(shutil.rmtree, filler)
            _fill(filler, of)
            # A file without a name cannot be held, and dra-plugin's check of the disk may have had some open just now.
            ended = Event()
            held.callback(held.enter_context(ThreadPoolExecutor()).submit(_keep_filling, filler, of, ended).result)
            held.callback(ended.set)
            yield

    @contextmanager
    def read_only(self) -> Iterator[None]:
        subprocess.run(["mount", "-o", "remount,ro", self.root], check=True)
        try:
            yield
        finally:
            subprocess.run(["mount", "-o", "remount,rw", self.root], check=True)


@contextmanager
def small_disk(directory: Path) -> Iterator[SmallDisk]:
    """Moves the directory's content to a tmpfs of 4 MiB and 400 inodes, mounted in its place."""
    before = directory.with_name(f"{directory.name}.before")
    directory.mkdir(parents=True, exist_ok=True)
    directory.rename(before)
    directory.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4m,nr_inodes=400", "vgpu-test", directory], check=True)
    try:
        shutil.copytree(before, directory, dirs_exist_ok=True)
        yield SmallDisk(directory)
    finally:
        subprocess.run(["umount", "--lazy", directory], check=True)


def _fill(filler: Path, of: str) -> None:
    try:
        for number in count(len(list(filler.iterdir()))):
            with (filler / str(number if of == "inodes" else 0)).open("ab", buffering=0) as file:
                file.write(bytes(0 if of == "inodes" else 1 << 20))
    except OSError as exc:
        if exc.errno != errno.ENOSPC:
            raise


def _keep_filling(filler: Path, of: str, ended: Event) -> None:
    while not ended.wait(0.01):
        _fill(filler, of)
