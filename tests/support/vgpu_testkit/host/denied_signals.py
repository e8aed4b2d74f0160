"""Runs Python where sending a signal fails with EACCES, as it does in a container under crun and AppArmor 4.

A seccomp filter stands in for AppArmor, which tests/vm has. It also rejects prctl, because AppArmor drops the signal of
PR_SET_PDEATHSIG too.
"""

from __future__ import annotations

import ctypes
import errno
import os
import platform
import struct
import sys

PYTHON = (sys.executable, __file__)
"""Takes the arguments of `python`."""

# kill, tkill, tgkill, pidfd_send_signal, prctl
_CALLS = {"x86_64": (62, 200, 234, 424, 157), "aarch64": (129, 130, 131, 424, 167)}
_LOAD, _JUMP_IF_EQUAL, _RETURN = 0x20, 0x15, 0x06  # include/uapi/linux/bpf_common.h
_ALLOW, _ERRNO, _MODE_FILTER = 0x7FFF0000, 0x00050000, 2  # include/uapi/linux/seccomp.h
_PR_SET_SECCOMP, _PR_SET_NO_NEW_PRIVS = 22, 38


def main() -> None:
    steps = [(_LOAD, 0, 0, 0)]
    for call in _CALLS[platform.machine()]:
        steps += [(_JUMP_IF_EQUAL, 0, 1, call), (_RETURN, 0, 0, _ERRNO | errno.EACCES)]
    steps.append((_RETURN, 0, 0, _ALLOW))
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    prctl = ctypes.CDLL(None).prctl
    assert prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0
    assert prctl(_PR_SET_SECCOMP, _MODE_FILTER, struct.pack("HP", len(steps), ctypes.addressof(code)), 0, 0) == 0
    os.execv(sys.executable, [sys.executable, *sys.argv[1:]])


if __name__ == "__main__":
    main()
