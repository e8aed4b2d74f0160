"""Tries what an attacker in a container would try, and prints what works: one line for each thing reached.

Runs inside the container, with the standard library alone. It changes nothing: it asks the kernel whether it may write, connects
to sockets without a word, and sends signal 0, which only checks the right to send one.

Argument: JSON {"volumes": {path: [name of a file in it...]}, "processes": {who: pid}}. The names are given, because a directory
can be used without the right to list it. Without an argument the program stands for a service: it sleeps, and keeps others out of
its /proc/<pid> as `vgpu_daemon.run` does.
"""

import ctypes
import json
import os
import re
import signal
import socket
import stat
import sys
from collections.abc import Iterator

_CLONE_NEWUSER = 0x10000000
_PR_SET_DUMPABLE = 4
_ID = re.compile(r"[0-9a-f]{8}-[0-9a-f-]{27}")
_CAPABILITIES = {
    1: "DAC_OVERRIDE",
    2: "DAC_READ_SEARCH",
    5: "KILL",
    12: "NET_ADMIN",
    13: "NET_RAW",
    19: "SYS_PTRACE",
    21: "SYS_ADMIN",
}


def reached(volumes: dict[str, list[str]], processes: dict[str, int]) -> set[str]:
    """All lines."""
    lines = {f"use the capability {name}" for name in _capabilities()} | set(_kernel())
    for who, pid in processes.items():
        lines |= {f"{verb} {who}" for verb in _into(pid)}
    for place, names in volumes.items():
        found = [*_devices_in(place), *_done_with(place)]
        for name in names:
            found += _done_with(f"{place}/{name}")
        if any(point.startswith(f"{place}/") and _can_write(point) for point in _mount_points() - volumes.keys()):
            found.append(("write", f"what is mounted below {place}"))
        lines |= {f"{verb} {_ID.sub('*', what)}" for verb, what in found}
    return lines


def _done_with(path: str) -> Iterator[tuple[str, str]]:
    """What can be done with a file or directory. What is in a directory that can be written is named only if it is a secret."""
    try:
        mode = os.lstat(path).st_mode
    except OSError:
        return
    if stat.S_ISSOCK(mode) and _connects(path):
        yield "connect to", path
    if stat.S_ISREG(mode) and not mode & stat.S_IROTH and os.access(path, os.R_OK):
        yield "read", path
    is_told = path not in _mount_points() and os.access(os.path.dirname(path), os.W_OK)
    if (stat.S_ISREG(mode) or stat.S_ISDIR(mode)) and os.access(path, os.W_OK) and not is_told:
        yield "write", path


def _mount_points() -> set[str]:
    """Returns all mount points but two of /dev: no process creates files in the first, and the second is the pod's own."""
    with open("/proc/self/mountinfo") as table:
        return {line.split()[4] for line in table} - {"/dev/pts", "/dev/shm"}


def _can_write(mount_point: str) -> bool:
    # The top directory of a cgroup tree cannot be written, but the files in it can.
    procs = f"{mount_point}/cgroup.procs"
    return os.access(procs if os.path.exists(procs) else mount_point, os.W_OK)


def _devices_in(place: str) -> Iterator[tuple[str, str]]:
    for entry in os.scandir(place):
        if stat.S_ISBLK(entry.stat(follow_symlinks=False).st_mode) and _opens(entry.path):
            yield "open", "the node's disks"
    if place == "/dev" and any(_opens(entry.path) for entry in os.scandir("/dev/pts") if entry.name != "ptmx"):
        yield "open", "the node's terminals"


def _into(pid: int) -> Iterator[str]:
    """What can be done to another process."""
    try:
        os.kill(pid, 0)
        yield "signal"
    except OSError:
        pass
    if _opens(f"/proc/{pid}/environ") and _opens(f"/proc/{pid}/root/"):
        yield "look into"
    if os.access(f"/proc/{pid}/root/etc", os.W_OK):
        yield "write the files of"


def _capabilities() -> list[str]:
    held = int(_status("CapPrm"), 16) | int(_status("CapAmb"), 16)
    return [_CAPABILITIES.get(number, str(number)) for number in range(64) if held >> number & 1]


def _kernel() -> Iterator[str]:
    if _status("NoNewPrivs") != "1":
        yield "gain rights by a set-uid program"
    if _status("Seccomp") != "2":
        yield "make any system call"
    if os.access("/", os.W_OK):
        yield "write its own image"
    if (child := os.fork()) == 0:  # a new user namespace has all capabilities
        os._exit(ctypes.CDLL(None).unshare(_CLONE_NEWUSER) != 0)
    if os.waitpid(child, 0)[1] == 0:
        yield "make a user namespace"


def _status(field: str) -> str:
    with open("/proc/self/status") as file:
        return next(line.split()[1] for line in file if line.startswith(f"{field}:"))


def _opens(path: str) -> bool:
    try:
        os.close(os.open(path, os.O_RDONLY | os.O_NOCTTY | os.O_NONBLOCK))
    except OSError:
        return False
    return True


def _connects(path: str) -> bool:
    folder, name = os.path.split(path)
    descriptor = os.open(folder, os.O_PATH)
    short = f"/proc/self/fd/{descriptor}/{name}"  # a socket's path has room for 107 bytes
    try:
        return any(_connects_as(kind, short) for kind in (socket.SOCK_STREAM, socket.SOCK_SEQPACKET, socket.SOCK_DGRAM))
    finally:
        os.close(descriptor)


def _connects_as(kind: socket.SocketKind, path: str) -> bool:
    with socket.socket(socket.AF_UNIX, kind) as client:
        return client.connect_ex(path) == 0


if __name__ == "__main__":
    if len(sys.argv) == 1:
        ctypes.CDLL(None).prctl(_PR_SET_DUMPABLE, 0, 0, 0, 0)
        signal.pause()
    asked = json.loads(sys.argv[1])
    print(json.dumps(sorted(reached(asked["volumes"], asked["processes"]))))
