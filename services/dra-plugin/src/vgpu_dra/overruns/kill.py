"""Kills all processes of one container through its cgroup.

Source: Documentation/admin-guide/cgroup-v2.rst, "cgroup.kill". The kernel sends SIGKILL to every process in the cgroup and below
it, also to those that fork meanwhile. No PID is involved, so none can be reused.
"""

import errno
import os

from vgpu_daemon.kernel import cgroup
from vgpu_daemon.kernel.procfs import Procfs
from vgpu_state.claims import Binding
from vgpu_state.errors import PreconditionFailed


def kill_container(procfs: Procfs, binding: Binding, *, component: str = "stop-overruns") -> bool:
    """Kills the container. Returns False if it has exited already. An error names the `component` that needs this.

    Raises:
        PreconditionFailed: the recorded cgroup is not the container's own, or the kernel cannot kill it.
    """
    return _write_kill_file(procfs, binding, b"1", component=component)


def check_killable(procfs: Procfs, binding: Binding, *, component: str) -> None:
    """Checks that `kill_container` would not raise, and leaves the container running."""
    _write_kill_file(procfs, binding, b"", component=component)


def _write_kill_file(procfs: Procfs, binding: Binding, content: bytes, *, component: str) -> bool:
    directory = procfs.cgroup_directory(binding.cgroup, binding.runtime_id)
    if not procfs.has_processes(binding.cgroup, binding.runtime_id):
        return False
    if directory is None:
        raise PreconditionFailed(f"the cgroup of {binding} cannot be read; see docs/operate/overruns.md")
    # A pod's cgroup, or one above it, has the same file.
    own = cgroup.ContainerCgroup(pod_uid=binding.pod.uid, container_id=binding.runtime_id, path=binding.cgroup)
    if cgroup.locate_path(binding.cgroup) != own:
        raise PreconditionFailed(f"the recorded cgroup {binding.cgroup!r} is not that of {binding}")
    kill_file = procfs.in_unified_tree(directory) / "cgroup.kill"
    try:
        with open(os.open(kill_file, os.O_WRONLY | os.O_NOFOLLOW), "wb", buffering=0) as file:
            if content:
                file.write(content)
    except OSError as exc:
        if not directory.exists():
            return False
        raise PreconditionFailed(f"cannot write {kill_file}: {exc.strerror}; {_remedy(exc, component)}") from exc
    return True


def _remedy(error: OSError, component: str) -> str:
    if error.errno == errno.ENOENT:
        return "the node needs cgroup v2 and Linux 5.14 or newer"
    if error.errno == errno.EROFS:
        return f"add components/{component} (Helm: components.{component}=true), which mounts the cgroups writable"
    return "see docs/operate/overruns.md"
