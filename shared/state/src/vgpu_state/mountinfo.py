"""Finds the mount that a process really sees at a path, from the text of /proc/<pid>/mountinfo. Does not read files.

Mounts can hide each other, so the module goes from the root to the path, as the kernel does. It also limits how many mounts a
container with a share may have.

Source: proc(5), mountinfo.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from vgpu_state.errors import PreconditionFailed

# Four times as many as a pod with 500 volumes has. The checks of a container with more would delay the other containers.
MAX_MOUNTS = 2048

_OCTAL = re.compile(r"\\([0-7]{3})")


@dataclass(frozen=True, slots=True, kw_only=True)
class MountEntry:
    """One line: the directory `root` of the file system `device` is mounted at `mount_point`, on top of the mount `parent_id`."""

    mount_id: int
    parent_id: int
    device: str
    root: str
    mount_point: str
    fs_type: str
    is_read_only: bool
    is_noexec: bool = False

    @property
    def content(self) -> tuple[str, str]:
        """What is mounted: the device number of the file system, and the path within it."""
        return self.device, self.root


def check_count(count: int, *, who: object) -> None:
    """Checks that a container with a GPU share may have this number of mounts.

    Raises:
        PreconditionFailed: there are more than MAX_MOUNTS. The message begins with `who`.
    """
    if count > MAX_MOUNTS:
        raise PreconditionFailed(
            f"{who} has {count} mounts; the limit for a container with a GPU share is {MAX_MOUNTS}; use fewer volumes"
        )


def parse_mountinfo(text: str) -> tuple[MountEntry, ...]:
    """The entries in the kernel's order. Malformed lines are left out."""
    # Not splitlines(): a path may contain any line separator except the line feed, which the kernel escapes.
    return tuple(entry for line in text.split("\n") if (entry := _parse_line(line)) is not None)


def visible_mount(entries: Sequence[MountEntry], path: str) -> MountEntry | None:
    """The mount in which a process finds `path`, an absolute path without links. None when there is no root mount."""
    return visible_mounts(entries, (path,)).get(path)


def visible_mounts(entries: Sequence[MountEntry], paths: Iterable[str]) -> dict[str, MountEntry]:
    """The mount in which a process finds each of `paths`, and each mount point of the table. Empty when there is no root mount.

    Goes over the table once, because the owner of a container chooses how many mounts there are.
    """
    root, by_place = _index(entries)
    if root is None:
        return {}
    seen: dict[str, MountEntry] = {}
    above: list[str] = []  # the places above the current one, from the root on
    # In this order each place comes right after those above it: NUL sorts before all that a name can contain.
    for place in sorted({"/", *(entry.mount_point for entry in entries), *paths}, key=lambda path: path.replace("/", "\0")):
        while above and not place.startswith(above[-1].rstrip("/") + "/"):
            above.pop()
        current = seen[above[-1]] if above else root
        while (upper := by_place.get((current.mount_id, place))) is not None:
            current = upper
        seen[place] = current
        above.append(place)
    return seen


def _index(entries: Sequence[MountEntry]) -> tuple[MountEntry | None, dict[tuple[int, str], MountEntry]]:
    """The root mount, and the mount that is directly on top of another one, by the id of the lower one and the mount point."""
    known = {entry.mount_id for entry in entries}
    root: MountEntry | None = None
    by_place: dict[tuple[int, str], MountEntry] = {}
    for entry in entries:
        if entry.parent_id in known and entry.parent_id != entry.mount_id:
            by_place[entry.parent_id, entry.mount_point] = entry
        elif entry.mount_point == "/":
            root = entry
    return root, by_place


def _parse_line(line: str) -> MountEntry | None:
    fields = line.split(" ")
    if len(fields) < 10 or "-" not in fields[6:]:
        return None
    separator = fields.index("-", 6)
    if not (fields[0].isdigit() and fields[1].isdigit()) or separator + 1 >= len(fields):
        return None
    options = fields[5].split(",")
    return MountEntry(
        mount_id=int(fields[0]),
        parent_id=int(fields[1]),
        device=fields[2],
        root=_unescape(fields[3]),
        mount_point=_unescape(fields[4]),
        fs_type=fields[separator + 1],
        is_read_only="ro" in options,
        is_noexec="noexec" in options,
    )


def _unescape(text: str) -> str:
    return _OCTAL.sub(lambda m: chr(int(m.group(1), 8)), text) if "\\" in text else text
