"""Reads what `policy` needs from inside dra-plugin's container, which has the host's /proc and only CAP_KILL."""

import math
from collections.abc import Callable
from functools import cached_property
from pathlib import Path

from vgpu_daemon.kernel.procfs import Procfs
from vgpu_dra.preconditions import policy
from vgpu_dra.preconditions.labels import TenantLabels
from vgpu_dra.preconditions.runtime import Runtime
from vgpu_dra.settings import NodeSettings
from vgpu_state.errors import PreconditionFailed
from vgpu_state.layout import Layout

_MOUNTS_S = 30.0  # the host's mount table is too long to parse for every container


class Preconditions:
    """Checks the node's runtime, mounts and SELinux labels. Thread-safe. Its constructor does no I/O. `clock` returns seconds.

    If dra-plugin `checks_starts`, it validates the mounts of every container, and rejects only those with a noexec library.
    """

    def __init__(
        self, *, agent: Layout, settings: NodeSettings, proc_root: Path, checks_starts: bool, clock: Callable[[], float]
    ) -> None:
        self._code = settings.host.code_of(settings.library)
        self._procfs = Procfs(proc_root=proc_root, cgroup_root=Path())  # no cgroup is read
        self._clock = clock
        self._checks_starts = checks_starts
        self._executable_until_s = -math.inf
        self.runtime = Runtime()
        self.labels = TenantLabels(
            agent=agent, settings=settings, proc_root=proc_root, runtime=lambda: self._runtime, clock=clock
        )

    def note_runtime(self, runtime: Runtime) -> None:
        """Records the runtime as nri-plugin reports it. That overrides the guess from this container's mounts."""
        self.runtime = runtime

    def check_runtime(self) -> None:
        """Checks that the runtime is not known to be too old. This applies to every share.

        Raises:
            PreconditionFailed: the runtime is too old.
        """
        if fault := self.runtime.fault:
            raise PreconditionFailed(fault)

    def check_library_loads(self) -> None:
        """Checks that tenants can load the installed library. If they cannot, the dynamic loader continues without it.

        Raises:
            PreconditionFailed: they cannot. The message names the file and the remedy.
        """
        if not self._checks_starts and self._clock() >= self._executable_until_s:
            # The host's mount table is read, because the runtime clears noexec on our own mount where it can.
            policy.check_executable(self._procfs.mounts(1), self._code)
            self._executable_until_s = self._clock() + _MOUNTS_S
        self.labels.ensure_library()

    @property
    def _runtime(self) -> str:
        return self.runtime.name or self._own_runtime

    @cached_property
    def _own_runtime(self) -> str:
        return policy.runtime_of(self._procfs.mounts("self"))
