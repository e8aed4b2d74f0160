"""Listening sockets that dra-plugin keeps open for others: for registry, which serves some, and for the next dra-plugin.

As long as one process has a listening socket open, the kernel queues its clients. So no connection fails while the serving
process is replaced.
"""

import os
import socket
import threading
import weakref
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path, PurePath

from vgpu_daemon import sockets
from vgpu_daemon.keeper import DescriptorStore


class Listener:
    """A listening socket, and the inode of its file.

    It is closed only when its last reference is dropped, so that a closed descriptor is never sent to another process.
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
        """Returns whether the socket file at `path` belongs to the socket that is kept under this name."""
        listener = self._open.get(name)
        try:
            return listener is not None and os.lstat(path).st_ino == listener.inode
        except OSError:
            return False

    def forget(self, is_gone: Callable[[str], bool]) -> None:
        """Drops the sockets for whose names `is_gone` returns True."""
        with self._guard:
            count = len(self._open)
            self._open = {name: listener for name, listener in self._open.items() if not is_gone(name)}
            has_changed = len(self._open) != count
        if has_changed:
            self.on_change()


class InheritableSockets(OpenSockets):
    """The sockets that the next dra-plugin inherits, by path. At startup, they are those of the previous one.

    A standby dra-plugin receives them over `next.sock`. One that is restarted after this one was killed finds them in the
    supervisor's `descriptor_store`.
    """

    def __init__(self, descriptor_store: DescriptorStore | None) -> None:
        super().__init__()
        self._descriptor_store = descriptor_store
        for name, descriptor in ({} if descriptor_store is None else descriptor_store.take()).items():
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
        if self._descriptor_store is not None:
            self._descriptor_store.put(
                {f"{listener.inode} {path}": listener.descriptor for path, listener in self.current().items()}
            )

    def publish(self, path: Path, *, mode: int) -> socket.socket:
        """Returns a listening socket at `path`: the inherited one with its queued clients, or else a new one.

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
        """Returns the inherited socket at `path`. None if there is none, or the file now belongs to another socket."""
        listener = self.current().get(str(path))
        if listener is None or not self.is_kept(str(path), path):
            return None
        return socket.socket(fileno=os.dup(listener.descriptor))

    def leave(self, path: Path, listener: socket.socket) -> None:
        """Leaves the socket at `path` open for the next dra-plugin, also when `listener` is closed."""
        if self.is_kept(str(path), path):
            return
        with suppress(FileNotFoundError):  # the file was removed, so no client can reach the socket
            self.keep(str(path), Listener(listener.dup(), os.lstat(path).st_ino))

    def abandon(self) -> None:
        """Closes the sockets, and removes the files of those that no other process has open."""
        paths = [Path(name) for name in self.current()]
        self.forget(lambda _: True)
        for path in paths:
            with suppress(OSError):
                sockets.remove_dead(path)
