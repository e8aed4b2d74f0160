"""The socket to the runtime. Received bytes stay in the kernel's buffer until they have been handled.

Another process may have the same socket open, to continue when this one exits. Even after a crash, it then finds every unanswered
call. So arriving bytes are read with MSG_PEEK, and only `settle` consumes them.
"""

import asyncio
import select
import socket
from collections.abc import Callable
from contextlib import suppress

_READ_BYTES = 1 << 18
_ENDED = select.EPOLLRDHUP | select.EPOLLHUP | select.EPOLLERR


class Stream:
    """A non-blocking socket that reports bytes without consuming them. Use it on the event loop only.

    `received` gets each byte once. `ended` is called once, with the reason, when the runtime has closed the socket.
    """

    def __init__(self, sock: socket.socket, *, received: Callable[[bytes], None], ended: Callable[[str], None]) -> None:
        self._socket = sock
        self._received = received
        self._ended = ended
        self._loop = asyncio.get_running_loop()
        self._unconsumed = 0
        self._unsent = bytearray()
        self._is_closing = False
        self._is_blocked = False
        # The event loop would report unconsumed bytes repeatedly. This edge-triggered epoll reports only new bytes.
        self._epoll = select.epoll()
        self._epoll.register(sock, select.EPOLLIN | select.EPOLLRDHUP | select.EPOLLET)
        self._loop.add_reader(self._epoll, self._peek)

    @property
    def unsettled_bytes(self) -> int:
        return self._unconsumed

    @property
    def is_open(self) -> bool:
        return not self._is_closing and not self._epoll.closed

    def settle(self) -> None:
        """Consumes all received bytes from the kernel's buffer. Call it when no process needs them any more."""
        while self.is_open and self._unconsumed:
            taken = self._socket.recv(self._unconsumed)  # at once, since these bytes are there
            self._unconsumed -= len(taken)

    def write(self, data: bytes) -> None:
        if self.is_open:
            self._unsent += data
            self._send()

    def pause(self) -> None:
        """Stops receiving. Further bytes are left to the next process."""
        if not self._epoll.closed:
            self._loop.remove_reader(self._epoll)

    def close(self) -> None:
        """Shuts the connection down after all written bytes are sent, even if another process has the socket open."""
        self._is_closing = True
        self.pause()
        if not self._unsent:
            self.abort()

    def abort(self) -> None:
        """Shuts the connection down at once. Bytes that are not sent yet are lost."""
        if not self._epoll.closed:
            with suppress(OSError):  # the runtime has closed it already
                self._socket.shutdown(socket.SHUT_RDWR)
            self._close_descriptors()

    def leave(self) -> None:
        """Closes the socket for this process only. It stays connected if another process has it open."""
        if self._unsent:
            self.abort()  # the runtime has a part of a message, and no other process has the rest
        elif not self._epoll.closed:
            self._close_descriptors()

    def _close_descriptors(self) -> None:
        self._loop.remove_reader(self._epoll)
        self._loop.remove_writer(self._socket)
        self._epoll.close()
        self._socket.close()

    def _peek(self) -> None:
        events = self._epoll.poll(0)
        while self.is_open:
            try:
                waiting = self._socket.recv(self._unconsumed + _READ_BYTES, socket.MSG_PEEK)
            except BlockingIOError:
                return
            except OSError as exc:
                self._end(f"connection lost: {exc.strerror}")
                return
            fresh = waiting[self._unconsumed :]
            if fresh:
                self._unconsumed = len(waiting)
                self._received(fresh)
            elif not waiting or any(mask & _ENDED for _, mask in events):
                self._end("the runtime closed the connection")
                return
            else:
                return

    def _send(self) -> None:
        try:
            while self._unsent:
                del self._unsent[: self._socket.send(self._unsent)]
        except BlockingIOError:
            self._loop.add_writer(self._socket, self._send)
            self._is_blocked = True
            return
        except OSError as exc:
            self._unsent.clear()
            self._end(f"connection lost: {exc.strerror}")
            return
        if self._is_blocked:  # without a writer, asyncio formats and catches a KeyError, which costs more than sending
            self._loop.remove_writer(self._socket)
            self._is_blocked = False
        if self._is_closing:
            self.abort()

    def _end(self, reason: str) -> None:
        self.abort()
        self._ended(reason)
