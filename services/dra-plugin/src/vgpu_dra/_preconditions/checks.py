"""Reads what `policy` needs from inside dra-plugin's container, which has the host's /proc and no capabilities."""

from __future__ import annotations

import math
import mmap
import os
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import cached_property
from pathlib import Path, PurePosixPath

from vgpu_daemon.kernel._checked_read import read_for_check
from vgpu_daemon.kernel.child_process import run_with_timeout
from vgpu_daemon.kernel.procfs import Procfs
from vgpu_dra._preconditions import policy, selinux_child
from vgpu_dra._preconditions.policy import Context
from vgpu_dra._preconditions.runtime import Runtime
from vgpu_state.errors import PreconditionFailed
from vgpu_state.layout import Layout

_PROBE_S = 10.0
_MOUNTS_S = 30.0  # the host's mount table is too long to parse for every container
_RETRY_S = 30.0  # a denial is cached, because each one adds a record to the node's audit log

_Labels = Mapping[PurePosixPath, Context | None]


class Preconditions:
    """Thread-safe. Constructing it does no I/O. `clock` gives seconds.

    If dra-plugin `checks_starts`, it validates the mounts of every container, and rejects only those with a noexec library.
    """

    def __init__(self, *, agent: Layout, host: Layout, proc_root: Path, checks_starts: bool, clock: Callable[[], float]) -> None:
        self._agent = agent
        self._host = host
        self._attribute_file = proc_root / "self/attr/current"
        self._procfs = Procfs(proc_root=proc_root, cgroup_root=Path())  # no cgroup is read
        self._clock = clock
        self._checks_starts = checks_starts
        self._executable_until_s = -math.inf
        self.runtime = Runtime()
        self._lock = threading.Lock()
        self._denial: tuple[_Labels, float, str] | None = None
        code = mmap.PROT_READ | mmap.PROT_EXEC
        # The lock stands for the limits files, which inherit their label from the same directory.
        self._protections = {
            agent.preload_list: mmap.PROT_READ,
            agent.library: code,
            agent.device_client: code,
            agent.writer_lock: mmap.PROT_READ,
        }

    def note_runtime(self, runtime: Runtime) -> None:
        """Takes what the runtime has told nri-plugin. It overrides what this container's mounts suggest."""
        self.runtime = runtime

    def check_runtime(self) -> None:
        """Returns unless the runtime is known to be too old. This applies to every share.

        Raises:
            PreconditionFailed: it is.
        """
        if fault := self.runtime.fault:
            raise PreconditionFailed(fault)

    def check_library_loads(self) -> None:
        """Returns unless the node keeps tenants from loading the installed library. The loader would continue without it.

        Raises:
            PreconditionFailed: it does. The message names the file and the remedy.
        """
        if not self._checks_starts and self._clock() >= self._executable_until_s:
            # Our own mount does not tell: the runtime clears noexec where it can.
            policy.check_executable(self._procfs.mounts(1), (self._host.library, self._host.device_client))
            self._executable_until_s = self._clock() + _MOUNTS_S
        if (own := self._own_context) is not None and (fault := self._selinux_fault(own)):
            raise PreconditionFailed(fault)

    @property
    def _runtime(self) -> str:
        return self.runtime.name or self._own_runtime

    @cached_property
    def _own_runtime(self) -> str:
        return policy.runtime_of(self._procfs.mounts("self"))

    @cached_property
    def _own_context(self) -> Context | None:
        """None if the kernel has no security module that labels processes."""
        return policy.parse_context(read_for_check(self._attribute_file).encode())

    def _selinux_fault(self, own: Context) -> str | None:
        doubtful = {path: label for path in self._protections if not policy.is_for_tenants(label := _label(path))}
        if not doubtful:
            return None
        if not policy.confines_tenants(own, runtime=self._runtime, host_mountinfo=self._procfs.mountinfo(1, at_most_bytes=-1)):
            return None
        with self._lock:
            if self._denial is not None and self._denial[0] == doubtful and self._clock() < self._denial[1]:
                return self._denial[2]
            # Success is not cached: `setenforce 1` must stop the very next container.
            fault = self._probe(policy.tenant_context(own), doubtful)
            self._denial = None if fault is None else (doubtful, self._clock() + _RETRY_S, fault)
            return fault

    def _probe(self, tenant: Context, labels: _Labels) -> str | None:
        """Asks the kernel by trying. A container cannot read SELinux's mode: its /sys/fs/selinux is empty or masked."""
        paths = [path for path in labels if os.path.exists(path)]
        if not paths:
            return None
        files = [f"{self._protections[path]}:{path}" for path in paths]
        command = [sys.executable, "-ISB", selinux_child.__file__, str(self._attribute_file), str(tenant), *files]
        try:
            env = {"LD_LIBRARY_PATH": os.environ.get("LD_LIBRARY_PATH", "")}  # the interpreter may need it
            status = run_with_timeout(command, env=env, timeout_s=_PROBE_S).returncode
        except (OSError, subprocess.TimeoutExpired) as exc:
            return _untested(getattr(exc, "strerror", "timed out"))
        if status in (selinux_child.ALLOWED, selinux_child.UNKNOWN_LABEL):
            return None
        # Only an enforcing kernel denies the label. Then no file could be tried, and the first doubtful one is reported.
        index = 0 if status == selinux_child.LABEL_DENIED else status - selinux_child.FILE_DENIED
        if not 0 <= index < len(paths):
            return _untested(f"exit status {status}")
        on_host = self._host.root / paths[index].relative_to(self._agent.root)
        return policy.selinux_fault(on_host, labels[paths[index]], manager_dir=self._host.root)


def _label(path: PurePosixPath) -> Context | None:
    with suppress(OSError):
        return policy.parse_context(os.getxattr(path, "security.selinux"))
    return None


def _untested(reason: str) -> str:
    return f"cannot test whether SELinux lets containers load the enforcement library: {reason}; dra-plugin retries"
