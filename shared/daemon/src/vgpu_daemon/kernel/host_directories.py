"""Notices that a directory which this container has mounted from the host was removed or renamed there.

The container keeps the old directory. If the host makes a new one in its place, no other process sees what this process writes,
and this process does not see what others write. Only a restart of the container mounts the new one.
"""

import functools
import os
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

import structlog

from vgpu_daemon.faults import Fault
from vgpu_state import mountinfo
from vgpu_state.mountinfo import MountEntry

_log = structlog.get_logger()

RequiredDirectories = Callable[[], Iterable[Path]]


def own_mounts() -> Sequence[MountEntry]:
    """The mount table of this process."""
    return _parse(Path("/proc/self/mountinfo").read_text(errors="surrogateescape"))


class HostDirectories:
    """Compares the mounts with those at startup. `needed` returns the directories that this process needs at the moment."""

    def __init__(self, needed: RequiredDirectories, *, mounts: Callable[[], Sequence[MountEntry]] = own_mounts) -> None:
        self._needed = needed
        self._mounts = mounts
        self._root_at_start = {mount.mount_id: mount.root for mount in mounts()}
        self._fault = Fault()

    def fault(self) -> str | None:
        """Returns which directory was removed or renamed, and what to do. None if none was."""
        moved = self._find_moved()
        if not moved:
            self._fault.end()
            return None
        reason = (
            f"{', '.join(moved)}: the host's directory was removed or renamed, and this container still has the old one; restart "
            "the container (kubelet does so by itself)"
        )
        if self._fault.begins(reason):
            _log.error("a directory of the host was replaced", reason=reason)
        return reason

    def _find_moved(self) -> list[str]:
        mounts = self._mounts()
        if not any(map(self._has_moved, mounts)):
            return []
        paths = [os.path.realpath(path) for path in self._needed()]
        seen = mountinfo.visible_mounts(mounts, paths)
        return [path for path in paths if path in seen and self._has_moved(seen[path])]

    def _has_moved(self, mount: MountEntry) -> bool:
        # The kernel shows the path that the directory has on its file system now. It ends in "//deleted" after a removal.
        return self._root_at_start.get(mount.mount_id, mount.root) != mount.root


@functools.lru_cache(maxsize=1)  # Each probe reads the table, which rarely changes.
def _parse(table: str) -> Sequence[MountEntry]:
    return mountinfo.parse_mountinfo(table)
