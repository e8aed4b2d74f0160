"""A host's /proc and /sys/fs/cgroup as two folders of files, which services read instead of the machine's own.

`FakeHost` shows processes that need not run. `HostFiles` is the part that also serves processes of this machine.
"""

import os
import shutil
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from vgpu_state import mountinfo

_DISK = "8:1"
_TMPFS = "0:77"


class HostFiles:
    """Writes processes and cgroups; `proc_root` and `cgroup_root` are what services take as --proc-root and --cgroup-root.

    The host has cgroup v2, or, where `hierarchies` names some, cgroup v1 beside an unused cgroup v2 (hybrid). A reader never
    finds a file, nor a new process, half written.
    """

    def __init__(self, folder: Path, *, hierarchies: Sequence[str] = ()) -> None:
        self.proc_root = folder / "proc"
        self.cgroup_root = folder / "cgroup"
        self._hierarchies = hierarchies
        self.cgroup_trees = [self.cgroup_root / name for name in hierarchies] or [self.cgroup_root]
        self.proc_root.mkdir(parents=True)
        for tree in self.cgroup_trees:
            tree.mkdir(parents=True)
            (tree / "cgroup.procs").touch()

    def write_process(self, pid: int, *, cgroup: str, files: Mapping[str, str | Path]) -> None:
        """Shows a process in a cgroup. `files` are its others by name: a text, or the path that a link leads to."""
        folder = self.proc_root / str(pid)
        is_new = not folder.exists()
        place = self.proc_root / f".{pid}" if is_new else folder
        place.mkdir(exist_ok=True)
        _replace(place / "cgroup", self._cgroup_lines(cgroup))
        for name, content in files.items():
            if isinstance(content, Path):
                (place / name).symlink_to(content)
            else:
                _replace(place / name, content)
        if is_new:
            place.rename(folder)

    def remove_process(self, pid: int) -> None:
        """The process has ended; bears repetition."""
        shutil.rmtree(self.proc_root / str(pid), ignore_errors=True)

    def populate(self, cgroup: str, pids: Iterable[int]) -> None:
        """The cgroup exists and has exactly these processes."""
        text = "".join(f"{pid}\n" for pid in pids)
        for tree in self.cgroup_trees:
            folder = tree / cgroup.lstrip("/")
            folder.mkdir(parents=True, exist_ok=True)
            _replace(folder / "cgroup.procs", text)

    def remove_cgroup(self, cgroup: str) -> None:
        """The cgroup is gone with all below it; bears repetition."""
        for tree in self.cgroup_trees:
            shutil.rmtree(tree / cgroup.lstrip("/"), ignore_errors=True)

    def _cgroup_lines(self, cgroup: str) -> str:
        if not self._hierarchies:
            return f"0::{cgroup}\n"
        lines = [f"{number}:{name}:{cgroup}\n" for number, name in enumerate((*self._hierarchies, "name=systemd"), start=1)]
        return "".join([*reversed(lines), "0::/\n"])


class FakeHost(HostFiles):
    """A host with cgroup v2, whose files all lie on one disk; real mount tables show more."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        for process in ("self", "1"):
            (self.proc_root / process).mkdir()
            (self.proc_root / process / "mountinfo").write_text(_line(1, 0, _DISK, "/", "/"))
        self.boot("11111111-1111-4111-8111-111111111111")

    def boot(self, boot_id: str) -> None:
        """The kernel's id of this boot is `boot_id`."""
        file = self.proc_root / "sys/kernel/random/boot_id"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"{boot_id}\n")

    def show_process(self, pid: int, *, cgroup: str, mounts: Mapping[str, str] | None = None, started_ticks: int = 1000) -> None:
        """A process that sees `mounts`: host path by destination, "tmpfs" for a fresh one; its root is an image's.

        All but a tmpfs are read-only.

        Its command's name holds what makes the file `stat` hard to parse.
        """
        stat = f"{pid} (a b) c) S {'0 ' * 18}{started_ticks} 0\n"
        self.write_process(pid, cgroup=cgroup, files={"stat": stat, "mountinfo": "".join(_container_table(mounts or {}))})


def _replace(path: Path, text: str) -> None:
    staged = path.with_name(f".new-{path.name}")
    staged.write_text(text)
    staged.rename(path)


def _container_table(mounts: Mapping[str, str]) -> list[str]:
    lines = [_line(1, 0, _DISK, "/image", "/")]
    table = list(mountinfo.parse_mountinfo(lines[0]))
    for number, (destination, source) in enumerate(sorted(mounts.items()), start=2):
        parent = mountinfo.visible_mount(table, destination)
        assert parent is not None
        device, root = (f"{_TMPFS}{number}", "/") if source == "tmpfs" else (_DISK, os.path.realpath(source))
        kind, options = ("tmpfs", "rw") if source == "tmpfs" else ("ext4", "ro")
        lines.append(_line(number, parent.mount_id, device, root, destination, kind=kind, options=options))
        table += mountinfo.parse_mountinfo(lines[-1])
    return lines


def _line(number: int, parent: int, device: str, root: str, destination: str, *, kind: str = "ext4", options: str = "rw") -> str:
    return f"{number} {parent} {device} {root} {destination} {options} - {kind} none rw\n"
