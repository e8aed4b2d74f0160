"""Keeps the files that tenants mount usable under SELinux: labels them, and tests those that cannot be labeled."""

import mmap
import os
import subprocess
import threading
from collections.abc import Callable, Iterable, Mapping
from functools import cached_property
from pathlib import Path, PurePath

from vgpu_daemon.kernel import own_process, selinux
from vgpu_daemon.kernel.checked_read import read_for_check
from vgpu_daemon.kernel.child_process import run_with_timeout
from vgpu_daemon.kernel.procfs import Procfs
from vgpu_daemon.kernel.selinux import Relabeling
from vgpu_daemon.kernel.selinux_context import SelinuxContext, is_shared, parse_context
from vgpu_dra.preconditions import policy, selinux_child
from vgpu_dra.settings import NodeSettings
from vgpu_state import durable, layout
from vgpu_state.container_abi import Library
from vgpu_state.errors import PreconditionFailed
from vgpu_state.layout import Layout

_PROBE_S = 10.0
_RETRY_S = 30.0  # a denial is cached, because each one adds a record to the node's audit log
_HARMLESS = (selinux_child.ALLOWED, selinux_child.UNKNOWN_LABEL)
_DEPTH = 8  # more than the tree has

_Labels = Mapping[PurePath, SelinuxContext | None]


class TenantLabels:
    """Labels the files that tenants mount. Thread-safe. Its constructor does no I/O.

    `runtime` returns the runtime's NRI name, and `clock` seconds. Only our own entries of the manager directory are labeled, in
    case it was set to a directory with other contents.
    """

    def __init__(
        self, *, agent: Layout, settings: NodeSettings, proc_root: Path, runtime: Callable[[], str], clock: Callable[[], float]
    ) -> None:
        self._agent = agent
        self._host = settings.host
        self._attribute_file = proc_root / "self/attr/current"
        self._procfs = Procfs(proc_root=proc_root, cgroup_root=Path())  # no cgroup is read
        self._runtime = runtime
        self._clock = clock
        self._is_confining = False
        self._lock = threading.Lock()
        self._denial: tuple[_Labels, float, str] | None = None
        code = mmap.PROT_READ | mmap.PROT_EXEC
        # The lock stands for new partitions, which inherit their label from the same directory. Their sockets must be writable.
        self._protections: dict[PurePath, int] = {
            agent.preload_list_of(settings.library): mmap.PROT_READ,
            **dict.fromkeys(agent.code_of(settings.library), code),
            agent.writer_lock: mmap.PROT_READ | mmap.PROT_WRITE,
        }
        # Running containers may have the library that the node had before. The built-in one is in the skeleton.
        external = (agent.preload_list, *agent.code_of(Library.EXTERNAL))
        self._common = (*external, agent.writer_lock, agent.skeleton, agent.scratch, agent.registry)

    @property
    def directories(self) -> tuple[PurePath, ...]:
        """The directories to watch: relabeling the manager directory or the library's files changes an entry of one of them."""
        return self._agent.root, self._agent.registry, self._agent.claims

    @cached_property
    def own_context(self) -> SelinuxContext | None:
        """None if the kernel has no security module that labels processes."""
        return parse_context(read_for_check(self._attribute_file).encode())

    def restore(self) -> Relabeling:
        """Labels the whole tree, unless the runtime does not confine tenants. The library comes first."""
        return self._relabel((*self._common, self._agent.claims) if self._are_needed() else ())

    def ensure_library(self) -> None:
        """Ensures that a new tenant can load the library, by labeling the files that all tenants share if necessary.

        Raises:
            PreconditionFailed: it cannot. The message names the file and the remedy.
        """
        if (own := self.own_context) is None:
            return
        self._check_new_files(own)
        if (doubtful := _unshared_labels(self._protections)) and self._are_needed():
            if (denial := self._denial) is not None and denial[0] == doubtful and self._clock() < denial[1]:
                raise PreconditionFailed(denial[2])
            self._check_usable(own, self._protections, self._relabel(self._common))

    def ensure_partition(self, partition: PurePath) -> None:
        """Labels all that the container with this partition mounts. A relabel may have come after its creation."""
        if self._are_needed():
            self._relabel((*self._common, partition))

    def ensure_limits(self, partition: PurePath) -> None:
        """Sets the SELinux labels of the partition, and checks that a container can read its limits file.

        Raises:
            PreconditionFailed: it cannot. The message names the file and the remedy.
        """
        if (own := self.own_context) is not None and self._are_needed():
            relabeling = self._relabel((*self._common, partition))
            limits = partition / layout.CONFIG / layout.LIMITS
            self._check_usable(own, {**self._protections, limits: mmap.PROT_READ}, relabeling)

    def _are_needed(self) -> bool:
        if (own := self.own_context) is not None and not self._is_confining:
            mountinfo = self._procfs.mountinfo(1, at_most_bytes=-1)
            self._is_confining = policy.confines_tenants(own, runtime=self._runtime(), host_mountinfo=mountinfo)
        return self._is_confining

    def _relabel(self, paths: Iterable[PurePath]) -> Relabeling:
        relabeling = Relabeling(self._agent.root)
        for path in paths:
            relabeling.share(path, depth=_DEPTH)
        return relabeling

    def _check_new_files(self, own: SelinuxContext) -> None:
        """Checks that tenants can use the files that this process will create.

        Labeling cannot repair those: PID lists are replaced all the time, and a socket keeps its creator's level.
        """
        if own.has_categories and self._passes_on_categories and self._are_needed():
            with self._lock:
                if self._denial is None or self._denial[0] or self._clock() >= self._denial[1]:
                    is_enforcing = self._probe(own, {}) not in _HARMLESS
                    self._denial = ({}, self._clock() + _RETRY_S, policy.categories_fault(own)) if is_enforcing else None
                if self._denial is not None:
                    raise PreconditionFailed(self._denial[2])

    @cached_property
    def _passes_on_categories(self) -> bool:
        """Whether a new file gets this process's level, as under the reference policy, rather than its directory's."""
        with durable.storage("create a file in", self._agent.claims):
            fd = os.open(self._agent.claims, os.O_TMPFILE | os.O_WRONLY | os.O_CLOEXEC, 0o600)
        label = selinux.read_label(fd)
        os.close(fd)
        return label is not None and label.has_categories and not is_shared(label)

    def _check_usable(self, own: SelinuxContext, protections: Mapping[PurePath, int], relabeling: Relabeling) -> None:
        doubtful = _unshared_labels(protections)
        if not doubtful:
            return
        # Success is not cached: `setenforce 1` must stop the very next container.
        status = self._probe(own, {path: protections[path] for path in doubtful})
        if status in _HARMLESS:
            return
        fault = self._explain(status, doubtful, relabeling)
        with self._lock:  # not during the probe, or the start of a container would wait for the probes of Prepare calls
            self._denial = (doubtful, self._clock() + _RETRY_S, fault)
        raise PreconditionFailed(fault)

    def _probe(self, own: SelinuxContext, protections: Mapping[PurePath, int]) -> int | str:
        """The exit status of `selinux_child`, or why there is none. A container's /sys/fs/selinux is empty or masked."""
        files = [f"{protection}:{path}" for path, protection in protections.items()]
        tenant = str(policy.tenant_context(own))
        command = [*own_process.interpreter(), "-ISB", selinux_child.__file__, str(self._attribute_file), tenant, *files]
        try:
            env = {"LD_LIBRARY_PATH": os.environ.get("LD_LIBRARY_PATH", "")}  # the interpreter may need it
            return run_with_timeout(command, env=env, timeout_s=_PROBE_S).returncode
        except (OSError, subprocess.TimeoutExpired) as exc:
            return str(getattr(exc, "strerror", "timed out"))

    def _explain(self, status: int | str, doubtful: _Labels, relabeling: Relabeling) -> str:
        if isinstance(status, str):
            return _untested(status)
        # Only an enforcing kernel denies the label. Then no file could be tried, and the first doubtful one is reported.
        index = 0 if status == selinux_child.LABEL_DENIED else status - selinux_child.FILE_DENIED
        if not 0 <= index < len(doubtful):
            return _untested(f"exit status {status}")
        path = list(doubtful)[index]
        relative = path.relative_to(self._agent.root)
        is_linked = Path(path).resolve() != Path(self._agent.root).resolve() / relative
        remedy = policy.remedy(relabeling.errors.get(path), is_linked=is_linked, manager_dir=self._host.root)
        return policy.selinux_fault(self._host.root / relative, doubtful[path], remedy=remedy)


def _unshared_labels(paths: Iterable[PurePath]) -> _Labels:
    """The labels of the existing files that not every tenant is known to be allowed to use."""
    labels = {path: selinux.read_label(path) for path in paths}
    return {path: label for path, label in labels.items() if not is_shared(label) and os.path.exists(path)}


def _untested(reason: str) -> str:
    return f"cannot test whether SELinux lets containers load the enforcement library: {reason}; dra-plugin retries"
