"""Listening sockets that dra-plugin keeps open for others: for registry, which serves some, and for the next dra-plugin.

As long as one process has a listening socket open, the kernel queues the clients of that socket. So nobody is refused while the
process that serves them is replaced.
"""

from __future__ import annotations

import os
import socket
import threading
import weakref
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path, PurePath

from vgpu_daemon import sockets
from vgpu_daemon.keeper import Deposit


class Listener:
    """A listening socket, and the inode of its file. It is closed when nobody refers to it any more, so that no descriptor is
    sent after its end.
    """

    def __init__(self, opened: socket.socket, inode: int) -> None:
        self.inode = inode
        self.descriptor = opened.detach()
        weakref.finalize(self, os.close, self.descriptor)


class OpenSockets:
    """The open sockets by name. Several threads use it at once. `on_change` is called in the thread that made the change."""

    def __init__(self) -> None:
        self._open: dict[str, Listener] = {}
        self._guard = threading.Lock()
        self.on_change: Callable[[], object] = lambda: None

    def current(self) -> dict[str, Listener]:
        """The sockets that are open now, as a copy."""
        with self._guard:
            return dict(self._open)

    def keep(self, name: str, listener: Listener) -> None:
        """Keeps the socket open. It replaces an earlier one of that name."""
        with self._guard:
            self._open[name] = listener
        self.on_change()

    def is_kept(self, name: str, path: PurePath) -> bool:
        """Whether clients that find a socket at `path` come to the one that is kept under this name."""
        listener = self._open.get(name)
        try:
            return listener is not None and os.lstat(path).st_ino == listener.inode
        except OSError:
            return False

    def forget(self, is_gone: Callable[[str], bool]) -> None:
        """Keeps the sockets no longer whose names are gone."""
        with self._guard:
            count = len(self._open)
            self._open = {name: listener for name, listener in self._open.items() if not is_gone(name)}
            has_changed = len(self._open) != count
        if has_changed:
            self.on_change()


class LeftOpen(OpenSockets):
    """The sockets that the next dra-plugin takes over, by their paths. At the start they are those of the one before.

    One that waits beside this one gets them over `next.sock`. One that is started because this one was killed finds them in the
    keeper's `deposit`.
    """

    def __init__(self, deposit: Deposit | None = None) -> None:
        super().__init__()
        self._deposit = deposit
        for name, descriptor in ({} if deposit is None else deposit.take()).items():
            inode, _, path = name.partition(" ")
            super().keep(path, Listener(socket.socket(fileno=descriptor), int(inode)))
        self._save()

    def keep(self, name: str, listener: Listener) -> None:
        super().keep(name, listener)
        self._save()

    def forget(self, is_gone: Callable[[str], bool]) -> None:
        super().forget(is_gone)
        self._save()

    def _save(self) -> None:
        if self._deposit is not None:
            self._deposit.put({f"{one.inode} {path}": one.descriptor for path, one in self.current().items()})

    def publish(self, path: Path, *, mode: int) -> socket.socket:
        """A listening socket at `path`: the one that was left open there, with the clients that wait in it, else a new one.

        Raises:
            StartFailed: the socket cannot be made.
        """
        listener = self.take_over(path)
        if listener is None:
            listener = sockets.publish(path, mode=mode)
        else:
            os.chmod(path, mode)  # another version may have made it
        self.leave(path, listener)
        return listener

    def take_over(self, path: Path) -> socket.socket | None:
        """The socket that was left open at `path`. None if there is none, or clients find another one there."""
        listener = self.current().get(str(path))
        if listener is None or not self.is_kept(str(path), path):
            return None
        return socket.socket(fileno=os.dup(listener.descriptor))

    def leave(self, path: Path, listener: socket.socket) -> None:
        """Leaves the socket at `path` open for the next dra-plugin, also when `listener` is closed."""
        if self.is_kept(str(path), path):
            return
        with suppress(FileNotFoundError):  # somebody has removed it: nobody can find it any more
            self.keep(str(path), Listener(listener.dup(), os.lstat(path).st_ino))

    def abandon(self) -> None:
        """Closes the sockets, and removes those that nobody else has open."""
        paths = [Path(name) for name in self.current()]
        self.forget(lambda _: True)
        for path in paths:
            with suppress(OSError):
                sockets.remove_dead(path)
