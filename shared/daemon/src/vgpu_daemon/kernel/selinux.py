"""Reads SELinux labels, and gives files the label that all containers may use. Does not know which files need it."""

import os
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import PurePath

from vgpu_daemon.kernel.selinux_context import SelinuxContext, is_shared, parse_context

_ATTRIBUTE = "security.selinux"
_SHARED = b"system_u:object_r:container_file_t:s0\0"
_DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC


def read_label(file: PurePath | int) -> SelinuxContext | None:
    """The label of a file, or of a link's target. None if it is missing or has no label."""
    with suppress(OSError):
        return parse_context(os.getxattr(file, _ATTRIBUTE))
    return None


@dataclass(slots=True)
class Relabeling:
    """One pass over files below `root`, and its result. It follows no symbolic link below `root`, and skips missing files."""

    root: PurePath
    changed: int = 0
    errors: dict[PurePath, OSError] = field(default_factory=dict)

    def share(self, path: PurePath, *, depth: int) -> None:
        """Labels `path`, the directories from `root` to it, and `depth` levels below it."""
        self._visit(f"{self.root}/.", self.root, route=path.relative_to(self.root).parts, depth=depth)

    def _visit(self, name: str, path: PurePath, *, route: tuple[str, ...], depth: int) -> None:
        # A directory comes before its entries, so that a file created meanwhile inherits the label.
        self._label(name, path)
        if not route and depth == 0:
            return
        try:
            fd = os.open(name, _DIRECTORY | os.O_NOFOLLOW)
        except FileNotFoundError, NotADirectoryError:  # also a link
            return
        except OSError as exc:
            self.errors[path] = exc
            return
        try:
            for entry in route[:1] or os.listdir(fd):
                # By the descriptor, in case the directory is replaced with a link meanwhile.
                self._visit(f"/proc/self/fd/{fd}/{entry}", path / entry, route=route[1:], depth=depth if route else depth - 1)
        finally:
            os.close(fd)

    def _label(self, name: str, path: PurePath) -> None:
        with suppress(OSError):
            if is_shared(parse_context(os.getxattr(name, _ATTRIBUTE, follow_symlinks=False))):
                return
        try:
            os.setxattr(name, _ATTRIBUTE, _SHARED, follow_symlinks=False)
            self.changed += 1
        except FileNotFoundError:
            pass
        except OSError as exc:
            self.errors[path] = exc
