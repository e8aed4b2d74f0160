"""A supervisor that restarts a service immediately when a signal kills it: `python -m vgpu_daemon.keeper vgpu_dra`.

kubelet needs two to four seconds to restart a container, during which pods wait for their GPUs. The supervisor has imported the
service already, so a restart is only a fork. It does nothing else, and shares its memory with the service. The images start each
service through it.

The service still copies each shared page that it writes to, and Python writes to an object whenever it uses it. A package whose
clients can wait for its imports saves those copies with `IMPORT_AFTER_FORK = True` in its `__init__`. So this module imports
asyncio and libraries only together with the service. It also avoids typing, functools and collections, whose copies take 1 MiB.

When the service exits by itself, the supervisor exits too. The cause may be a directory that was replaced on the host, and only a
new container mounts the new one.

A service that is killed during its shutdown is restarted too, and resumes the shutdown. kubelet restarts no container of a
terminating pod, and dra-plugin may have minutes of work left.

Under crun and AppArmor 4, the processes of a container may not send signals, not even to themselves. The supervisor then writes
the signal's number to a pipe, and a thread of the service acts on it.
"""

import _thread
import gc
import importlib
import os
import signal
import socket
import sys
import threading
import time

from vgpu_daemon import memory
from vgpu_daemon.kernel import own_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from typing import NoReturn

# After this many kills within this time, the supervisor exits. kubelet then restarts the container with back-off, and the restart
# count alerts the operator.
_MOST_KILLS, _WITHIN_S = 3, 600.0
_AWAITED = (signal.SIGTERM, signal.SIGINT, signal.SIGCHLD)
_STORE_VARIABLE = "VGPU_KEEPER_SOCKETS"
STOPPING = "VGPU_KEEPER_STOPPING"  # set for a service whose predecessor was already shutting down
_MAX_NAME_BYTES = 4096


class DescriptorStore:
    """Stores open file descriptors by name, so that the next process gets them if this one is killed.

    The descriptors are queued in a socket pair, which the supervisor also keeps open.
    """

    def __init__(self, sender: socket.socket, receiver: socket.socket) -> None:
        self._sender = sender
        self._receiver = receiver

    @classmethod
    def of_supervisor(cls, environ: Mapping[str, str]) -> DescriptorStore | None:
        """Returns the store of the supervisor that started this process. None without a supervisor."""
        if _STORE_VARIABLE not in environ:
            return None
        return cls(*(socket.socket(fileno=os.dup(int(number))) for number in environ[_STORE_VARIABLE].split()))

    def take(self) -> dict[str, int]:
        """Removes and returns the stored descriptors. The caller must close them."""
        stored: dict[str, int] = {}
        while True:
            try:
                name, descriptors, _, _ = socket.recv_fds(self._receiver, _MAX_NAME_BYTES, 1)
            except BlockingIOError:
                return stored
            stored[name.decode()] = descriptors[0]

    def put(self, descriptors: Mapping[str, int]) -> None:
        """Replaces the stored descriptors. The caller keeps its own."""
        for old in self.take().values():
            os.close(old)
        for name, descriptor in descriptors.items():
            socket.send_fds(self._sender, [name.encode()], [descriptor])


def main() -> NoReturn:
    """Runs the supervisor: `python -m vgpu_daemon.keeper PACKAGE [OPTION…]`."""
    package = sys.argv.pop(1)
    own_process.make_non_dumpable()
    # As PID 1 of a container, this process would lose an unhandled SIGTERM. The imports can take a minute on a busy node.
    signal.signal(signal.SIGTERM, lambda number, _frame: os._exit(128 + number))
    preloaded = None if getattr(importlib.import_module(package), "IMPORT_AFTER_FORK", False) else _load(package)
    ends = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK)
    os.environ[_STORE_VARIABLE] = " ".join(str(end.fileno()) for end in ends)
    signal.pthread_sigmask(signal.SIG_BLOCK, _AWAITED)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)  # for the service
    kills_s: list[float] = []
    killed_by = None
    while True:
        reader, writer = os.pipe()
        child = os.fork()
        if child == 0:
            _attach_to_supervisor(reader=reader, writer=writer)
            _serve(preloaded or _load(package), killed_by=killed_by)
        code = _await_exit(child, writer=writer)
        os.close(reader)  # only now: without a reader, a write would fail when the service has just exited
        os.close(writer)
        kills_s = [*kills_s, time.monotonic()][-_MOST_KILLS:]
        if code >= 0 or (len(kills_s) == _MOST_KILLS and kills_s[-1] - kills_s[0] < _WITHIN_S):
            own_process.exit_now(code if code >= 0 else 128 - code)  # the shell's convention for a fatal signal
        killed_by = signal.Signals(-code)


def _load(package: str) -> Callable[[], NoReturn]:
    """Imports the service and returns its main function."""
    gc.disable()  # until `freeze_heap`: collections during the imports take a tenth of the start, and find next to nothing
    from vgpu_daemon import logs

    service: Callable[[], NoReturn] = importlib.import_module(f"{package}.app").main
    logs.configure(service=package)
    memory.freeze_heap()
    return service


def _serve(service: Callable[[], NoReturn], *, killed_by: signal.Signals | None) -> NoReturn:
    """Runs the service in the child. `killed_by` is the signal that killed the previous child."""
    if killed_by is not None:
        import structlog

        structlog.get_logger().warning("service killed, restarting", reason=killed_by.name)
    service()


def _attach_to_supervisor(*, reader: int, writer: int) -> None:
    """Makes the forked child follow the supervisor's signals, and be killed when that exits."""
    os.setpgid(0, 0)  # otherwise a terminal's Ctrl-C reaches it twice, and the second one terminates it immediately
    own_process.die_with_parent()
    os.close(writer)
    threading.Thread(target=_follow_supervisor, args=(reader,), name="keeper", daemon=True).start()
    signal.pthread_sigmask(signal.SIG_UNBLOCK, _AWAITED)


def _follow_supervisor(reader: int) -> NoReturn:
    """Acts as if the service had received each signal that the pipe names, and SIGKILL when the supervisor is gone."""
    while received := os.read(reader, 1):
        number = signal.Signals(received[0])
        if signal.getsignal(number) == signal.SIG_DFL:
            os._exit(128 + number)
        _thread.interrupt_main(number)  # runs Python's handler and wakes the event loop, without a real signal
    os._exit(128 + signal.SIGKILL)


def _await_exit(child: int, *, writer: int) -> int:
    """Waits for the service to exit, and forwards SIGTERM and SIGINT. Returns its exit code, or minus the fatal signal."""
    while True:
        number = signal.sigwait(_AWAITED)
        if number != signal.SIGCHLD:
            try:
                os.kill(child, number)
            except PermissionError:
                os.write(writer, bytes([number]))
            os.environ[STOPPING] = "true"
            continue
        ended, status = os.waitpid(child, os.WNOHANG)
        if ended:
            code = os.waitstatus_to_exitcode(status)
            return 128 - code if STOPPING in os.environ and -code in _AWAITED else code


if __name__ == "__main__":
    main()
