"""Drops the privileges that a control daemon and its servers do not need.

Capabilities and Landlock domains belong to a thread and the programs that it starts, so the rest of this process keeps its own.
"""

import ctypes
import errno
import os
from collections.abc import Collection

from vgpu_daemon.kernel.syscalls import call_libc
from vgpu_state.errors import NotReady

# include/uapi/linux/capability.h, prctl.h and landlock.h. The system calls have the same numbers on amd64 and arm64.
_CHOWN, _DAC_OVERRIDE, _FOWNER, _KILL, _SETUID = 0, 1, 3, 5, 7
_CAPABILITY_VERSION_3 = 0x20080522
_PR_CAPBSET_DROP, _PR_SET_NO_NEW_PRIVS = 24, 38
_LANDLOCK_CREATE_RULESET, _LANDLOCK_RESTRICT_SELF = 444, 446
_LANDLOCK_MAKE_CHAR_OR_BLOCK = 1 << 6 | 1 << 11

SINGLE_USER = frozenset({_SETUID, _KILL})
"""The daemon starts each server with the UID of its clients, and terminates it."""
MULTI_USER = SINGLE_USER | {_CHOWN, _DAC_OVERRIDE, _FOWNER}
"""The one server runs as root, and shares files with clients of other UIDs."""


def restrict_thread(capabilities: frozenset[int]) -> None:
    """Limits this thread to `capabilities`, and denies it access to the files and memory of other processes through /proc.

    The second part needs Landlock, and is omitted on a kernel without it.

    Raises:
        NotReady: the kernel rejects a step.
    """
    _call("set no_new_privs", "prctl", _PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0)))
    _enter_landlock_domain()
    for number in set(range(64)) - capabilities:
        # EINVAL means that this kernel does not define the capability.
        _call("reduce the bounding set", "prctl", _PR_CAPBSET_DROP, ctypes.c_ulong(number), ignored=(errno.EINVAL,))
    mask = sum(1 << number for number in capabilities)
    # Effective, permitted and inheritable, for the lower and then the upper 32 capabilities.
    sets = (ctypes.c_uint32 * 6)(mask, mask, 0, 0, 0, 0)
    _call("drop capabilities", "capset", (ctypes.c_uint32 * 2)(_CAPABILITY_VERSION_3, 0), sets)


def _enter_landlock_domain() -> None:
    """Enters a new domain. Whatever its rules, it denies /proc/PID/root and /proc/PID/fd of the processes outside it."""
    denied = ctypes.c_uint64(_LANDLOCK_MAKE_CHAR_OR_BLOCK)
    arguments = (ctypes.byref(denied), ctypes.c_size_t(ctypes.sizeof(denied)), 0)
    unavailable = (errno.ENOSYS, errno.EOPNOTSUPP, errno.EPERM)  # EPERM comes from a seccomp profile
    ruleset = _call("create a Landlock ruleset", "syscall", _LANDLOCK_CREATE_RULESET, *arguments, ignored=unavailable)
    if ruleset is None:
        return
    try:
        _call("enter a Landlock domain", "syscall", _LANDLOCK_RESTRICT_SELF, ruleset, 0)
    finally:
        os.close(ruleset)


def _call(action: str, function: str, *arguments: object, ignored: Collection[int] = ()) -> int | None:
    """Calls a function of libc. Returns None if it fails with an `ignored` errno, and raises NotReady for any other."""
    try:
        return call_libc(function, *arguments)
    except OSError as exc:
        if exc.errno in ignored:
            return None
        raise NotReady(f"cannot {action} for the MPS daemon: {exc.strerror}; the container must be privileged") from exc
