"""Runs a command under a seccomp filter that imitates a restricted machine: `python denied_calls.py PROFILE COMMAND...`.

signals  Sending a signal fails, as in a container under crun and AppArmor 4, which tests/vm has. prctl fails too, because
         AppArmor drops the signal of PR_SET_PDEATHSIG.
docker   No namespace can be created or joined, as under Docker's default seccomp profile.
ubuntu   A user namespace can be created, but has no capability to mount, as on Ubuntu since 24.04.
"""

import ctypes
import errno
import os
import platform
import signal
import struct
import sys

PYTHON_WITHOUT_SIGNALS = (sys.executable, __file__, "signals", sys.executable)
"""Takes the arguments of `python`."""

_PROFILES = {
    "signals": (errno.EACCES, ("kill", "tkill", "tgkill", "pidfd_send_signal", "prctl")),
    "docker": (errno.EPERM, ("unshare", "setns", "mount")),
    "ubuntu": (errno.EPERM, ("mount",)),
}
_MACHINES = ("x86_64", "aarch64")
_NUMBERS = {
    "kill": (62, 129),
    "mount": (165, 40),
    "pidfd_send_signal": (424, 424),
    "prctl": (157, 167),
    "setns": (308, 268),
    "tgkill": (234, 131),
    "tkill": (200, 130),
    "unshare": (272, 97),
}
_LOAD, _JUMP_IF_EQUAL, _RETURN = 0x20, 0x15, 0x06  # include/uapi/linux/bpf_common.h
_ALLOW, _ERRNO, _MODE_FILTER = 0x7FFF0000, 0x00050000, 2  # include/uapi/linux/seccomp.h
_PR_SET_SECCOMP, _PR_SET_NO_NEW_PRIVS = 22, 38


def main(profile: str, *command: str) -> None:
    error, calls = _PROFILES[profile]
    steps = [(_LOAD, 0, 0, 0)]
    for call in calls:
        number = _NUMBERS[call][_MACHINES.index(platform.machine())]
        steps += [(_JUMP_IF_EQUAL, 0, 1, number), (_RETURN, 0, 0, _ERRNO | error)]
    steps.append((_RETURN, 0, 0, _ALLOW))
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    prctl = ctypes.CDLL(None).prctl
    assert prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0
    assert prctl(_PR_SET_SECCOMP, _MODE_FILTER, struct.pack("HP", len(steps), ctypes.addressof(code)), 0, 0) == 0
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Python ignores it, and the command would inherit that
    os.execvp(command[0], command)


if __name__ == "__main__":
    main(*sys.argv[1:])
