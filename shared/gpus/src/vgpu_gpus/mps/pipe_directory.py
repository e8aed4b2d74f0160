"""Uses a daemon's pipe directory, in which a client that runs as root may have replaced any file, and may do so at any moment.

The directory itself is the root of the client's mount, so a client cannot replace it.
Source of the file names: nvidia-cuda-mps-control of the drivers 535.261.03 and 550.163.01.
"""

import errno
import os
import socket
import stat
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from vgpu_daemon import sockets
from vgpu_state.durable import storage
from vgpu_state.errors import NotReady

_CONTROL, _PRIVILEGED = "control", "control_privileged"


@dataclass(frozen=True, slots=True, kw_only=True)
class PinnedSockets:
    """A pipe directory that no client can change, for a program that inherits the descriptors `fds`."""

    directory: str
    fds: tuple[int, ...]


def clear(pipes: Path) -> None:
    """Empties the directory for a new daemon, and restores its owner and mode.

    A subdirectory is only renamed, because a client can make it too deep to traverse, or change it during the traversal.

    Raises:
        StorageFailed: a file cannot be removed.
    """
    with storage("clear", pipes):
        os.chown(pipes, os.geteuid(), os.getegid())
        pipes.chmod(0o755)
        for name in os.listdir(pipes):
            with suppress(FileNotFoundError):
                try:
                    (pipes / name).unlink()
                except IsADirectoryError:
                    (pipes / name).rename(pipes / f".discarded-{os.urandom(8).hex()}")


@contextmanager
def pin_sockets(pipes: Path, is_daemon: Callable[[int], bool] | None) -> Iterator[PinnedSockets]:
    """The daemon's sockets as they are now. `is_daemon`, if given, must accept the PID that listens on each.

    The control program opens the sockets by name. So it gets a directory with links to descriptors of the checked files.

    Raises:
        NotReady: a socket is missing, or is not the daemon's.
        StorageFailed: the links cannot be created.
    """
    with ExitStack() as held:
        names = [_CONTROL, _PRIVILEGED] if os.path.lexists(pipes / _PRIVILEGED) else [_CONTROL]
        fds = {name: _open_socket(pipes / name, is_daemon, held) for name in names}
        with storage("create links in", pipes.parent):
            links = held.enter_context(tempfile.TemporaryDirectory(prefix=".sockets-", dir=pipes.parent))
            for name, fd in fds.items():
                Path(links, name).symlink_to(_by_descriptor(fd))
            directory = _open(Path(links), held)  # its path could be too long for a socket address
        yield PinnedSockets(directory=_by_descriptor(directory), fds=(directory, *fds.values()))


def _open_socket(path: Path, is_daemon: Callable[[int], bool] | None, held: ExitStack) -> int:
    try:
        fd = _open(path, held)
        if not stat.S_ISSOCK(os.fstat(fd).st_mode):
            raise NotReady(f"{path} is not a socket")
        if is_daemon is not None and not is_daemon(_find_listener(fd)):
            raise NotReady(f"{path} is not the socket of this MPS daemon; a client has replaced it")
    except OSError as exc:
        raise NotReady(f"cannot connect to {path}: {exc.strerror}") from exc
    return fd


def _open(path: Path, held: ExitStack) -> int:
    fd = os.open(path, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC)
    held.callback(os.close, fd)
    return fd


def _find_listener(fd: int) -> int:
    try:
        return _read_peer(fd, socket.SOCK_SEQPACKET)
    except OSError as exc:
        if exc.errno != errno.EPROTOTYPE:
            raise
        return _read_peer(fd, socket.SOCK_STREAM)


def _read_peer(fd: int, kind: socket.SocketKind) -> int:
    with socket.socket(socket.AF_UNIX, kind | socket.SOCK_NONBLOCK) as probe:  # a full backlog would block it
        probe.connect(_by_descriptor(fd))
        return sockets.peer_credentials(probe)[0]


def _by_descriptor(fd: int) -> str:
    return f"/proc/self/fd/{fd}"
