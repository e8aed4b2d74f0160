"""Decides whether SELinux or a mount lets a container run without its limits. Does not read files.

Debian 13's selinux-policy-default 2.20250213 is stricter than container-selinux 2.250 with Fedora's policy. On Debian:

* A new file has its creator's level, not its directory's, and a tenant connects to a socket of spc_t only if it has all of the
  socket's categories. So our pods must have none.
* `restorecon` resets container_file_t even without -F.
* spc_t may not become container_t to try a file. So every label but container_file_t:s0 counts as unusable.
"""

import errno
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import PurePosixPath

from vgpu_daemon.kernel.selinux_context import SelinuxContext
from vgpu_dra.preconditions.runtime import CRI_O, HELP
from vgpu_state.errors import PreconditionFailed
from vgpu_state.mountinfo import MountEntry, visible_mounts

_TENANT_TYPE = "container_t"
_SELINUX_HELP = "see docs/operate/runtimes.md#selinux"
_OWN_LABEL = "set seLinuxOptions of the vgpu-manager pod to type spc_t and level s0"
# With `enable_selinux`, containerd mounts the root of every pod sandbox with a label. Source: containerd, client/container.go.
_LABELED_ROOT = re.compile(rb"/k8s\.io/[0-9a-f]{64}/rootfs .*[ ,]context=")


def runtime_of(own_mounts: Sequence[MountEntry]) -> str:
    """The runtime that created this container, by its NRI name. Empty if the mounts do not show it.

    CRI-O mounts /run/.containerenv into every container. So does Podman, but only kubelet supplies `etc-hosts`.

    Source: CRI-O, server/container_create.go.
    """
    has_marker = any(entry.mount_point == "/run/.containerenv" for entry in own_mounts)
    is_in_pod = any(entry.root.endswith("/etc-hosts") for entry in own_mounts)
    return CRI_O if has_marker and is_in_pod else ""


def check_executable(host_mounts: Sequence[MountEntry], files: Sequence[PurePosixPath]) -> None:
    """Checks that none of the host's `files` is on a noexec mount, which runc passes on to a pod with a user namespace.

    Raises:
        PreconditionFailed: a file is on such a mount.
    """
    visible = visible_mounts(host_mounts, map(str, files))
    for file in files:
        if (mount := visible.get(str(file))) is not None and mount.is_noexec:
            raise PreconditionFailed(
                f"{file} is on the noexec mount {mount.mount_point}, so pods with hostUsers: false cannot load it; "
                f"remount it with exec, or set managerDir to a directory on another file system; {HELP}"
            )


def confines_tenants(own: SelinuxContext, *, runtime: str, host_mountinfo: bytes) -> bool:
    """Whether the runtime runs ordinary pods as `container_t`. containerd does not by default.

    dra-plugin's own label is not enough: CRI-O does not confine a pod with hostPID, and no runtime confines a privileged one. The
    labels of other pods' processes are not used, because an unconfined pod can choose its own.
    """
    return own.type == _TENANT_TYPE or runtime == CRI_O or _LABELED_ROOT.search(host_mountinfo) is not None


def tenant_context(own: SelinuxContext) -> SelinuxContext:
    """A tenant's label without categories, which may use only what every tenant may."""
    return replace(own, type=_TENANT_TYPE, level=own.level and "s0")


def selinux_fault(path: PurePosixPath, label: SelinuxContext | None, *, remedy: str) -> str:
    """The message for a file that tenants may not use. `path` is the host's."""
    return (
        f"SELinux is enforcing and containers cannot use {path} (label {label or 'unknown'}), which shares need; "
        f"{remedy}; {_SELINUX_HELP}"
    )


def remedy(error: OSError | None, *, is_linked: bool, manager_dir: PurePosixPath) -> str:
    """Why dra-plugin has not labeled a file, and what to do. `error` is from its attempt, and `manager_dir` is the host's."""
    if is_linked:
        return "dra-plugin does not label the target of a symbolic link: replace the link with the file or directory"
    if error is None:
        return "another program is relabeling it; dra-plugin retries"
    action = {
        errno.EACCES: _OWN_LABEL,
        errno.EOPNOTSUPP: "set managerDir to a directory on a file system with labels, mounted without context=",
    }.get(error.errno or 0, f"run on this node: chcon -R -t container_file_t -l s0 {manager_dir}")
    return f"dra-plugin cannot relabel it ({error.strerror}): {action}"


def categories_fault(own: SelinuxContext) -> str:
    """The message for a dra-plugin whose new files are reserved for its own pod."""
    return (
        f"SELinux is enforcing and containers cannot use the files that dra-plugin creates, because its label {own} has "
        f"categories; {_OWN_LABEL}; {_SELINUX_HELP}"
    )
