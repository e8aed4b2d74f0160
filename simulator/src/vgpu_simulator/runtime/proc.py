"""Shows the processes of stand-in containers in a fake /proc and fake cgroups, which our services read.

Shows only processes of containers. The cgroups have the shape of a hybrid host with kubelet's cgroupfs driver. Their members are
found by looking at the machine's processes again and again; the kernel's own cgroups stay untouched, so this needs no privilege.
"""

import os
import shutil
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

from vgpu_simulator.host.fake_host import HostFiles

SHOWN_PROCESSES = "/.shown-processes"
"""The directory of a container with a file for each PID that the fake /proc shows. cuda-shell waits for its own."""

_LINKED = ("stat", "status", "cmdline", "comm", "environ", "fd", "ns", "root", "exe", "maps", "task")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Member:
    """A process, told apart from a later one of the same number by its start time."""

    pid: int
    started_ticks: str


class Kinship:
    """Finds the processes of a container by their mount namespace and session, whatever their parents are.

    A process is asked once, when it is first seen: what it inherited is what counts.
    """

    def __init__(self) -> None:
        self._of: dict[str, frozenset[str]] = {}

    def members(self, marks: frozenset[str]) -> list[int]:
        """The processes that have one of the marks."""
        alive = [entry for entry in os.listdir("/proc") if entry.isdigit()]
        self._of = {pid: self._of.get(pid) or _marks_of(pid) for pid in alive}
        return [int(pid) for pid, found in self._of.items() if found & marks]

    def forget(self, mark: str) -> None:
        """Reads the processes with this mark again, because it may have belonged to an earlier namespace or session."""
        self._of = {pid: found for pid, found in self._of.items() if mark not in found}


class CgroupView:
    """The processes of one container. Each process that one of them starts joins, and stays when its parent ends.

    A process that was started and left alone between two looks is found by its mount namespace where the container has one
    of its own, else by its session; one that left its session at once as well is then not found.
    """

    def __init__(self, tree: ProcTree, cgroup_path: str, mountinfo: str | None, shown: Path | None = None) -> None:
        self._tree = tree
        self._shown = shown
        self._path = cgroup_path
        self._mountinfo = mountinfo
        self._marks: frozenset[str] = frozenset()
        self._members: dict[int, _Member] = {}
        self._namespaces = ExitStack()
        self._write()

    @property
    def pids(self) -> tuple[int, ...]:
        """The processes that were alive at the last look, ascending."""
        return tuple(sorted(self._members))

    def add(self, pid: int) -> None:
        """Adds a process, before it runs a program."""
        self._join([pid])
        mark = f"session {pid}" if self._mountinfo is not None else _namespace_of(str(pid))
        if mark not in self._marks:
            self._marks |= {mark}
            self._tree.kinship.forget(mark)
            # After the container's exit, the kernel would give the namespace's number to another, whose processes we would kill.
            if self._mountinfo is None:
                with suppress(OSError):
                    self._namespaces.callback(os.close, os.open(f"/proc/{pid}/ns/mnt", os.O_RDONLY))
        self._write()

    def look(self) -> None:
        """Adds the processes that the members have started, and drops those that have ended."""
        before = dict(self._members)
        for pid in [pid for pid, member in self._members.items() if _read_member(pid) != member]:
            self._tree.remove_process(pid)
            del self._members[pid]
        self._join(_descendants(self._members))
        self._join(self._tree.kinship.members(self._marks))
        if self._members != before:
            self._write()

    def remove(self) -> None:
        """Removes the cgroup and all its processes from the folders."""
        for pid in self._members:
            self._tree.remove_process(pid)
        self._members, self._marks = {}, frozenset()
        self._namespaces.close()
        self._tree.remove_cgroup(self._path)

    def _join(self, pids: Iterable[int]) -> None:
        for pid in pids:
            member = _read_member(pid)
            if member is not None and pid not in self._members:
                self._tree.show_process(pid, cgroup=self._path, mountinfo=self._mountinfo)
                self._members[pid] = member

    def _write(self) -> None:
        self._tree.populate(self._path, self.pids)
        if self._shown is not None:
            for name in set(os.listdir(self._shown)) - set(map(str, self.pids)):
                (self._shown / name).unlink()
            for pid in self.pids:
                (self._shown / str(pid)).touch()


class ProcTree(HostFiles):
    """The two folders. Every file of a process that is not written here is a link to the kernel's own."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, hierarchies=("devices", "cpu,cpuacct", "pids", "memory"))
        self.kinship = Kinship()
        random = self.proc_root / "sys/kernel/random"
        random.mkdir(parents=True)
        (random / "boot_id").symlink_to("/proc/sys/kernel/random/boot_id")
        (self.proc_root / "self").symlink_to("/proc/self")

    def add_cgroup(self, path: str, *, mountinfo: str | None = None, shown: Path | None = None) -> CgroupView:
        """Makes an empty cgroup; `mountinfo` is what its processes' mount table reads, None for the kernel's own.

        `shown` is the container's `SHOWN_PROCESSES`.
        """
        return CgroupView(self, path, mountinfo, shown)

    def show_process(self, pid: int, *, cgroup: str, mountinfo: str | None) -> None:
        """Shows a process of this machine in a cgroup."""
        self.remove_process(pid)  # what an earlier one of that number may have left
        kernels = Path("/proc") / str(pid)
        table = kernels / "mountinfo" if mountinfo is None else mountinfo
        files: dict[str, str | Path] = {name: kernels / name for name in _LINKED}
        if mountinfo is not None:  # without namespaces it has the capabilities of whoever runs the tests
            files["status"] = "CapBnd:\t00000000a80425fb\n"
        self.write_process(pid, cgroup=cgroup, files=files | {"mountinfo": table})

    def remove_cgroup(self, cgroup: str) -> None:
        """Removes a cgroup, and each one above that holds no other, as kubelet removes a pod's."""
        super().remove_cgroup(cgroup)
        for tree in self.cgroup_trees:
            for parent in (tree / cgroup.lstrip("/")).parents:
                if parent == tree or any(one.is_dir() for one in parent.iterdir()):
                    break
                shutil.rmtree(parent)


def _marks_of(pid: str) -> frozenset[str]:
    try:
        session = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[3]
    except OSError:
        return frozenset()
    return frozenset((f"session {session}", _namespace_of(pid)))


def _namespace_of(pid: str) -> str:
    """The mount namespace of a process; one that ended, or is another user's, has one of its own."""
    try:
        return os.readlink(f"/proc/{pid}/ns/mnt")
    except OSError:
        return f"unknown {pid}"


def _descendants(pids: Iterable[int]) -> Iterator[int]:
    pending = list(pids)
    while pending:
        for child in _children(pending.pop()):
            yield child
            pending.append(child)


def _children(pid: int) -> list[int]:
    found: list[int] = []
    try:
        threads = os.listdir(f"/proc/{pid}/task")
    except OSError:
        return found
    for thread in threads:
        try:
            found += [int(child) for child in Path(f"/proc/{pid}/task/{thread}/children").read_text().split()]
        except OSError:
            continue
    return found


def _read_member(pid: int) -> _Member | None:
    """The process of that number that runs; None where it has ended, its parent told or not."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except OSError:
        return None
    return None if fields[0] in "ZX" else _Member(pid=pid, started_ticks=fields[19])
