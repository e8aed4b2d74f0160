"""Reads /proc and the cgroup file systems: which container a process is in, which processes a container has."""

import errno
import glob
import os
import stat
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from vgpu_daemon.kernel import cgroup, cgroup_walk
from vgpu_daemon.kernel.cgroup import ContainerCgroup
from vgpu_daemon.kernel.cgroup_walk import Step
from vgpu_daemon.kernel.checked_read import read_for_check
from vgpu_state import mountinfo
from vgpu_state.ids import PodUid, RuntimeId

# The hierarchies of cgroup v1 below the cgroup root. A path of /proc/<pid>/cgroup may be in one of them, or in the unified tree.
# All have the same processes, so the first that has the directory is read.
_V1_FIRST = ("memory", "pids", "devices", "cpu,cpuacct", "cpu", "systemd", "freezer")
_MAX_CACHED = 4096
_PF_FORKNOEXEC = 0x40
_DEEPEST_CONTAINER = 16  # levels below the cgroup root; a container of kubelet is less than ten levels deep


@dataclass(frozen=True, slots=True, kw_only=True)
class ProcessIdentity:
    """A process. Its start time, in clock ticks since boot, distinguishes it from a later process with the same PID."""

    pid: int
    started_ticks: int


@dataclass(frozen=True, slots=True, kw_only=True)
class _Stat:
    identity: ProcessIdentity
    name: str
    parent_pid: int
    is_zombie: bool  # true of the main thread, even while other threads run
    threads: int
    flags: int
    is_asleep: bool

    @property
    def has_exited(self) -> bool:
        return self.is_zombie and self.threads <= 1


@dataclass(frozen=True, slots=True)
class _Lookup:
    """The cgroup directory of a container, or None. `is_certain` is false when a candidate directory could not be read."""

    directory: Path | None
    is_certain: bool = True


@dataclass(frozen=True, slots=True)
class _Pids:
    pids: set[int]
    is_complete: bool


class Procfs:
    """Reads below `proc_root` and `cgroup_root`. For a process or directory that is gone, the result is None or empty."""

    def __init__(self, *, proc_root: Path, cgroup_root: Path) -> None:
        self._proc = proc_root
        self._roots = [cgroup_root, *(cgroup_root / name for name in _V1_FIRST)]
        self._directories: dict[RuntimeId | PodUid, Path] = {}

    def identify(self, pid: int) -> ProcessIdentity | None:
        """The process that has `pid` now. None when there is none."""
        process = self._stat(pid)
        return None if process is None else process.identity

    def has_exited(self, pid: int) -> bool:
        """Whether the process is gone, or is a zombie: its parent has not collected its exit status."""
        process = self._stat(pid)
        return process is None or process.has_exited

    def is_running(self, identity: ProcessIdentity) -> bool:
        """Whether this very process still runs. A later one with its PID does not count."""
        process = self._stat(identity.pid)
        return process is not None and process.identity == identity and not process.has_exited

    def is_runtime_init(self, pid: int) -> bool:
        """Whether the process is the OCI runtime's, and waits to execute the container's program."""
        if (process := self._stat(pid)) is None or not process.is_asleep:
            return False
        return process.name.startswith("runc:[") or (bool(process.flags & _PF_FORKNOEXEC) and self.own_pid(pid) == 1)

    def parent_of(self, pid: int) -> tuple[int, str] | None:
        """Returns the PID and the name of the process's parent, or None if either is gone."""
        process = self._stat(pid)
        parent = None if process is None else self._stat(process.parent_pid)
        return None if parent is None else (parent.identity.pid, parent.name)

    def locate(self, pid: int) -> cgroup.ContainerCgroup | cgroup.AmbiguousCgroup | None:
        """The pod and container of the process, by its cgroups. None when it is in no pod, or gone."""
        places = (cgroup.locate(self._read(task, "cgroup") or "") for task in self._tasks(pid))
        return next((place for place in places if place is not None), None)

    def mounts(self, pid: int | str) -> tuple[mountinfo.MountEntry, ...]:
        """The mount table of the process. The pid "self" means this process. Raises as `read_for_check`."""
        return mountinfo.parse_mountinfo(read_for_check(self._proc / f"{pid}/mountinfo"))

    def mountinfo(self, pid: int, *, at_most_bytes: int) -> bytes:
        """The first bytes of the process's mount table, as the kernel writes it. A container's owner can make it very long."""
        return next(filter(None, (self._read_bytes(task, "mountinfo", at_most=at_most_bytes) for task in self._tasks(pid))), b"")

    def first_processes(self) -> list[tuple[PodUid, int]]:
        """For each container of a pod on the node: the pod, and the PID of its first process."""
        first_by_container: dict[RuntimeId, tuple[PodUid, int]] = {}
        for pid in sorted(int(name) for name in os.listdir(self._proc) if name.isdigit()):
            place = self.locate(pid)
            if isinstance(place, ContainerCgroup) and place.container_id is not None:
                first_by_container.setdefault(place.container_id, (place.pod_uid, pid))
        return list(first_by_container.values())

    def capabilities(self, pid: int) -> int:
        """The capabilities that the process and its children can have at most, as the kernel's bit mask. 0 when it is gone.

        Raises as `read_for_check`.
        """
        return int(_words(read_for_check(self._proc / f"{pid}/status"), "CapBnd")[0], 16)

    def can_become_root(self, pid: int) -> bool:
        """Whether the process is root, or may gain privileges by running a program. True when it is gone."""
        return "0" in self._status(pid, "Uid") or self._status(pid, "NoNewPrivs") != ["1"]

    def stack_bytes(self, pid: int) -> int:
        """The size of the process's stack, which begins with its arguments and environment. 0 when it is gone."""
        return int(self._status(pid, "VmStk")[0]) << 10

    def own_pid(self, pid: int) -> int:
        """The PID that the process has in the PID namespace of its container. 0 when it is gone."""
        # The first word is the host's PID. Further words are of namespaces that the container itself has made.
        return int(self._status(pid, "NSpid")[:2][-1])

    def cgroup_pids(self, path: str, container_id: RuntimeId) -> tuple[int, ...]:
        """Ascending host PIDs in a container's cgroup and all cgroups below it. () when it is empty or gone.

        `path` is the cgroup path that /proc showed. It may be relative (`/../…`), when it was read inside a cgroup namespace, or
        "" when it is not known: then the directory is searched by the container's id. PIDs that could not be read are missing
        from the result, so use `has_processes` to check whether a container has exited.
        """
        place = self._cgroup_directory(path, container_id)
        return tuple(sorted(_all_pids(place.directory).pids - {0})) if place.directory is not None else ()

    def has_processes(self, path: str, container_id: RuntimeId) -> bool:
        """Whether a container may still have a process. False only when all its cgroups were read and are empty.

        `path` as for `cgroup_pids`.
        """
        place = self._cgroup_directory(path, container_id)
        if place.directory is None:
            return not place.is_certain
        return _may_have_processes(place.directory)

    def pod_has_processes(self, pod_uid: PodUid) -> bool:
        """Whether a pod may still have a process. False only when all its cgroups were read and are empty."""
        is_certain = True
        for root in self._hierarchies():
            directories, is_complete = _find_pods(root, pod_uid)
            is_certain &= is_complete
            if any(_may_have_processes(directory) for directory in directories):
                return True
            if directories:
                return False  # every hierarchy has the same processes
        return not is_certain

    def pod_containers(self, pod_uid: PodUid) -> list[tuple[str, RuntimeId]] | None:
        """Returns the cgroup path and ID of each container of the pod, its sandbox included. None if the search failed."""
        has_pod, containers = False, []

        def visit(place: ContainerCgroup, _: Path) -> Step:
            nonlocal has_pod
            if place.pod_uid != pod_uid:
                return Step.SKIP
            has_pod = True
            if place.container_id is None:
                return Step.DESCEND
            containers.append((place.path, place.container_id))
            return Step.SKIP

        is_complete = True
        for root in self._hierarchies():
            is_complete &= _walk_pod_cgroups(root, visit)
            if has_pod:
                return containers  # every hierarchy has the same processes
        return [] if is_complete else None

    def started_pods(self, *, known: Collection[PodUid]) -> frozenset[PodUid]:
        """Returns the pods that have a sandbox or container. For a `known` pod its own cgroup is enough, which is faster."""
        started: set[PodUid] = set()

        def visit(place: ContainerCgroup, _: Path) -> Step:
            if place.container_id is None and place.pod_uid not in known:
                return Step.DESCEND
            started.add(place.pod_uid)
            return Step.SKIP

        for root in self._hierarchies():
            _walk_pod_cgroups(root, visit)
            if started:
                break
        return frozenset(started)

    def cgroup_directory(self, path: str, container_id: RuntimeId) -> Path | None:
        """The cgroup of a container. `path` as for `cgroup_pids`."""
        return self._cgroup_directory(path, container_id).directory

    def in_unified_tree(self, directory: Path) -> Path:
        """Returns the same cgroup in the tree of cgroup v2, which a hybrid node has beside those of v1. It may not exist."""
        root, *v1_roots = self._roots
        v1_root = next((v1_root for v1_root in v1_roots if directory.is_relative_to(v1_root)), None)
        return directory if v1_root is None else root / "unified" / directory.relative_to(v1_root)

    def pod_directory(self, pod_uid: PodUid) -> Path | None:
        """The pod's own cgroup, on a node with only cgroup v2."""
        if (known := self._directories.get(pod_uid)) is not None and known.is_dir():
            return known
        own = (
            directory for directory in _find_pods(self._roots[0], pod_uid)[0] if ":" not in directory.name
        )  # not a container's
        return self._cache(pod_uid, next(own, None))

    def _hierarchies(self) -> Iterable[Path]:
        return (root for root in self._roots if (root / "cgroup.procs").exists())

    def _cache(self, owner: RuntimeId | PodUid, directory: Path | None) -> Path | None:
        """Caches the directory and returns it. Finding it again would walk all cgroups of the node."""
        if len(self._directories) >= _MAX_CACHED:
            self._directories.clear()
        if directory is not None:
            self._directories[owner] = directory
        return directory

    def _cgroup_directory(self, path: str, container_id: RuntimeId) -> _Lookup:
        if path and ".." not in path.split("/"):
            return _first_directory(f"{root}/{path.lstrip('/')}" for root in self._roots)
        known = self._directories.pop(container_id, None)
        place = _Lookup(None) if known is None else _first_directory([known])
        is_certain = True
        for root in self._roots:
            if place.directory is not None:
                break
            if (root / "cgroup.procs").exists():
                place = _find_container(root, container_id)
                is_certain &= place.is_certain
        return place if self._cache(container_id, place.directory) else _Lookup(None, is_certain)

    def _stat(self, pid: int) -> _Stat | None:
        # Field 2 is the command's name in parentheses, and may contain spaces and parentheses itself: the other fields are
        # counted from the last closing one. The state is field 3, the parent 4, the flags 9, the threads 20, the start 22.
        head, _, rest = (self._read(pid, "stat") or "").rpartition(")")
        if len(fields := rest.split()) <= 19:
            return None
        return _Stat(
            identity=ProcessIdentity(pid=pid, started_ticks=int(fields[19])),
            name=head.partition("(")[2],
            parent_pid=int(fields[1]),
            is_zombie=fields[0] in ("Z", "X"),
            threads=int(fields[17]),
            flags=int(fields[6]),
            is_asleep=fields[0] == "S",
        )

    def _tasks(self, pid: int) -> Iterator[str]:
        """Yields the process's directory, then those of its threads if the main one has exited and lost its mounts and cgroup."""
        yield str(pid)
        if (process := self._stat(pid)) is not None and process.is_zombie and not process.has_exited:
            yield from glob.glob(f"{pid}/task/*", root_dir=self._proc)

    def _status(self, pid: int, name: str) -> list[str]:
        return _words(self._read(pid, "status") or "", name)

    def _read(self, pid: int | str, name: str) -> str | None:
        # Not as text: that would turn a carriage return into a line feed, and a name may contain one.
        raw = self._read_bytes(pid, name)
        return None if raw is None else raw.decode(errors="replace")

    def _read_bytes(self, pid: int | str, name: str, *, at_most: int = -1) -> bytes | None:
        try:
            with open(f"{self._proc}/{pid}/{name}", "rb") as file:
                return file.read(at_most)
        except OSError:
            return None


def boot_id(proc_root: Path) -> str:
    """The kernel's random id of this boot."""
    return (proc_root / "sys/kernel/random/boot_id").read_text().strip()


def has_only_cgroup_v2(cgroup_root: Path) -> bool:
    """Whether the node has only the unified tree of cgroup v2. A hybrid node has it in a subdirectory, beside those of v1."""
    return (cgroup_root / "cgroup.controllers").is_file()


def _words(status: str, name: str) -> list[str]:
    """The words of a line of a process's status. One "0" when there is no such line."""
    # Not splitlines(): the name of a process may contain any line separator except the line feed.
    return next((line.split()[1:] for line in status.split("\n") if line.startswith(f"{name}:")), ["0"])


def _first_directory(candidates: Iterable[Path | str]) -> _Lookup:
    is_certain = True
    for candidate in candidates:
        try:
            if stat.S_ISDIR(os.stat(candidate).st_mode):
                return _Lookup(Path(candidate))
        except OSError as exc:
            is_certain &= exc.errno in {*cgroup_walk.GONE, errno.ENOTDIR}
    return _Lookup(None, is_certain)


def _find_container(root: Path, container_id: RuntimeId) -> _Lookup:
    directories: list[Path] = []

    def visit(place: ContainerCgroup, directory: Path) -> Step:
        if place.container_id is None:
            return Step.DESCEND
        if place.container_id != container_id:
            return Step.SKIP  # the container made the cgroups below its own, and may have named them after another container
        directories.append(directory)
        return Step.STOP

    is_complete = _walk_pod_cgroups(root, visit)
    return _Lookup(directories[0] if directories else None, is_complete)


def _find_pods(root: Path, pod_uid: PodUid) -> tuple[list[Path], bool]:
    """Returns the pod's directory, or its containers' if the runtime gives the pod none, and whether the search was complete."""
    directories: list[Path] = []

    def visit(place: ContainerCgroup, directory: Path) -> Step:
        if place.pod_uid == pod_uid:
            directories.append(directory)
        return Step.SKIP

    return directories, _walk_pod_cgroups(root, visit)


def _walk_pod_cgroups(root: Path, on_cgroup: Callable[[ContainerCgroup, Path], Step]) -> bool:
    """Calls `on_cgroup` for the cgroup of each pod and container. Returns whether all visited directories could be read."""

    def visit(_: int, names: Sequence[str]) -> Step:
        if not names:
            return Step.DESCEND
        if len(names) > _DEEPEST_CONTAINER or names[-1] == "user.slice":
            return Step.SKIP
        path = "/" + "/".join(names)
        place = cgroup.locate_path(path)
        if place is None or place.path != path:
            return Step.DESCEND
        return on_cgroup(place, root.joinpath(*names))

    return cgroup_walk.walk(root, visit)


def _may_have_processes(directory: Path) -> bool:
    populated = _populated(directory)
    if populated is not None:
        return populated
    listing = _all_pids(directory)
    return bool(listing.pids) or not listing.is_complete  # PID 0 stands for a process outside our PID namespace, and counts


def _all_pids(directory: Path) -> _Pids:
    pids: set[int] = set()
    is_complete = True

    def visit(fd: int, names: Sequence[str]) -> Step:
        nonlocal is_complete
        try:
            pids.update(map(int, _read_in(fd, "cgroup.procs").split()))
        except OSError as exc:
            # The kernel lists no processes for a threaded cgroup: they are in the cgroup above it, which this walk reads too,
            # unless the threaded one is where the walk began.
            is_complete &= exc.errno in cgroup_walk.GONE or (exc.errno == errno.EOPNOTSUPP and bool(names))
        return Step.DESCEND

    has_all = cgroup_walk.walk(directory, visit)
    return _Pids(pids, is_complete and has_all)


def _populated(directory: Path) -> bool | None:
    """Whether cgroup v2 reports a process in a cgroup or below it. None for cgroup v1, or when the directory is gone."""
    try:
        words = (directory / "cgroup.events").read_text().split()
    except OSError:
        return None
    values = dict(zip(words[::2], words[1::2], strict=False))
    return values["populated"] != "0" if "populated" in values else None


def _read_in(directory_fd: int, name: str) -> bytes:
    with open(os.open(name, os.O_RDONLY | os.O_CLOEXEC, dir_fd=directory_fd), "rb") as file:
        return file.read()
