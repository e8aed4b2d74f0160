"""The kernel's cgroup controller dmem over a `FakeHost`, whose cgroups are plain directories.

A plain file accepts every write, and its last line for a region counts. That is enough for a service in another process.
`intercept` adds the kernel's errors and ignored writes, for code in the test's own process. tests/vm runs on a real kernel.

Source: Linux, kernel/cgroup/dmem.c and mm/page_counter.c; for subtree_control, kernel/cgroup/cgroup.c.
"""

import errno
import os
from pathlib import Path

import pytest


def region(pci_bus_id: str) -> str:
    return f"nvidia/{pci_bus_id}/vidmem"


class FakeDmem:
    """Gives the root cgroup the controller, without regions."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._regions: list[str] = []
        self.is_ignoring = False  # accepts every limit, and stores none
        self.accepts_below_usage = False  # as Linux 7.3 and newer do
        (root / "cgroup.controllers").write_text("cpu memory pids dmem\n")
        (root / "cgroup.subtree_control").write_text("cpu memory pids\n")
        self.register()

    def register(self, *regions: str) -> None:
        """Replaces the regions, as a driver does that is loaded again. Every limit is lost."""
        self._regions = list(regions)
        _replace(self._root / "dmem.capacity", "".join(f"{name} 85520809984\n" for name in regions))
        for file in self._root.rglob("dmem.max"):
            self._add_files(file.parent)

    def make(self, cgroup: str, *, has_dmem: bool = True, memory_max: str = "4294967296") -> Path:
        """Creates the cgroup and its parents. With `has_dmem` the new ones have the controller, as under runc."""
        directory = self._root
        for name in cgroup.strip("/").split("/"):
            directory /= name
            if not (directory / "cgroup.subtree_control").exists():
                directory.mkdir(exist_ok=True)
                (directory / "cgroup.subtree_control").touch()
                (directory / "cgroup.procs").touch()
                (directory / "memory.max").write_text("max\n")
                if has_dmem or "dmem" in (directory.parent / "cgroup.subtree_control").read_text().split():
                    self._add_files(directory)
        (directory / "memory.max").write_text(f"{memory_max}\n")
        return directory

    def limits(self, cgroup: str) -> dict[str, int]:
        """The cgroup's own limits by region, without those that are `max`."""
        found = _values(self._root / cgroup.strip("/") / "dmem.max")
        return {name: int(value) for name, value in found.items() if value != "max"}

    def use(self, cgroup: str, name: str, used_bytes: int) -> None:
        """Sets the usage of the cgroup, and of those above it."""
        directory = self._root / cgroup.strip("/")
        while directory != self._root:
            _store(directory / "dmem.current", name, str(used_bytes))
            directory = directory.parent

    def intercept(self, monkeypatch: pytest.MonkeyPatch) -> None:
        """Makes this process's writes to the cgroup files behave as in the kernel."""
        write = os.write

        def written(fd: int, data: bytes) -> int:
            path = Path(os.readlink(f"/proc/self/fd/{fd}"))
            if not path.is_relative_to(self._root):
                return write(fd, data)
            (self._limit if path.name == "dmem.max" else self._enable)(path.parent, data.decode().strip())
            return len(data)

        monkeypatch.setattr(os, "write", written)

    def _limit(self, directory: Path, line: str) -> None:
        name, _, value = line.partition(" ")
        if name not in self._regions or not value.isdigit():
            raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
        fits = int(value) >= int(_values(directory / "dmem.current")[name])
        if not self.is_ignoring and (fits or self.accepts_below_usage):
            _store(directory / "dmem.max", name, value)

    def _enable(self, directory: Path, line: str) -> None:
        assert line == "+dmem"
        if directory != self._root and not (directory / "dmem.max").exists():
            raise OSError(errno.ENOENT, os.strerror(errno.ENOENT))
        if directory != self._root and (directory / "cgroup.procs").read_text():
            raise OSError(errno.EBUSY, os.strerror(errno.EBUSY))
        _replace(directory / "cgroup.subtree_control", "cpu memory pids dmem\n")
        for child in directory.iterdir():
            if child.is_dir() and not (child / "dmem.max").exists():
                self._add_files(child)

    def _add_files(self, directory: Path) -> None:
        _replace(directory / "dmem.max", "".join(f"{name} max\n" for name in self._regions))
        _replace(directory / "dmem.current", "".join(f"{name} 0\n" for name in self._regions))


def _values(file: Path) -> dict[str, str]:
    return dict(line.split() for line in file.read_text().splitlines())


def _store(file: Path, name: str, value: str) -> None:
    _replace(file, "".join(f"{key} {found}\n" for key, found in (_values(file) | {name: value}).items()))


def _replace(file: Path, text: str) -> None:
    staged = file.with_name(f".new-{file.name}")
    staged.write_text(text)
    staged.rename(file)
