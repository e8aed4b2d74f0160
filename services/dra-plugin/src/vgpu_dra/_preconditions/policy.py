"""Decides whether SELinux or a mount lets a container run without its limits. Does not read files."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import PurePosixPath

from vgpu_dra._preconditions.runtime import CRI_O, HELP
from vgpu_state.errors import PreconditionFailed
from vgpu_state.mountinfo import MountEntry, visible_mounts

_TENANT_TYPE = "container_t"
_CONTEXT = re.compile(r"(\w+):(\w+_r):(\w+)(?::([\w:.,-]+))?")
# With `enable_selinux`, containerd mounts the root of every pod sandbox with a label. Source: containerd, client/container.go.
_LABELED_ROOT = re.compile(rb"/k8s\.io/[0-9a-f]{64}/rootfs .*[ ,]context=")


@dataclass(frozen=True, slots=True, kw_only=True)
class Context:
    """The SELinux label of a process or file. `level` is empty if the policy has no levels."""

    user: str
    role: str
    type: str
    level: str

    def __str__(self) -> str:
        return f"{self.user}:{self.role}:{self.type}:{self.level}".removesuffix(":")


def runtime_of(own_mounts: Sequence[MountEntry]) -> str:
    """The runtime that created this container, by its NRI name. Empty if the mounts do not show it.

    CRI-O mounts /run/.containerenv into every container. So does Podman, but only kubelet supplies `etc-hosts`.

    Source: CRI-O, server/container_create.go.
    """
    has_marker = any(entry.mount_point == "/run/.containerenv" for entry in own_mounts)
    is_in_pod = any(entry.root.endswith("/etc-hosts") for entry in own_mounts)
    return CRI_O if has_marker and is_in_pod else ""


def check_executable(host_mounts: Sequence[MountEntry], files: Sequence[PurePosixPath]) -> None:
    """Returns unless one of the host's `files` is on a noexec mount, which runc passes on to a pod with a user namespace.

    Raises:
        PreconditionFailed: one is.
    """
    visible = visible_mounts(host_mounts, map(str, files))
    for file in files:
        if (mount := visible.get(str(file))) is not None and mount.is_noexec:
            raise PreconditionFailed(
                f"{file} is on the noexec mount {mount.mount_point}, so pods with hostUsers: false would run without limits; "
                f"remount it with exec, or set managerDir to a directory on another file system; {HELP}"
            )


def parse_context(raw: bytes) -> Context | None:
    """None unless `raw` is an SELinux label. AppArmor, and SELinux without a policy, write other text in the same place."""
    found = _CONTEXT.fullmatch(raw.decode(errors="replace").rstrip("\0\n"))
    return None if found is None else Context(user=found[1], role=found[2], type=found[3], level=found[4] or "")


def is_for_tenants(label: Context | None) -> bool:
    """Whether every container is known to be allowed to map and execute a file with this label.

    Source: container-selinux, where categories reserve a file for one pod, and Bottlerocket's policy, which has `local_t`.
    """
    if label is None:
        return False
    return label.type == "local_t" or (label.type == "container_file_t" and label.level in ("", "s0"))


def confines_tenants(own: Context, *, runtime: str, host_mountinfo: bytes) -> bool:
    """Whether the runtime runs ordinary pods as `container_t`. containerd does not by default.

    dra-plugin's own label is not enough: CRI-O does not confine a pod with hostPID, and no runtime confines a privileged one. The
    labels of other pods' processes are not used, because an unconfined pod can choose its own.
    """
    return own.type == _TENANT_TYPE or runtime == CRI_O or _LABELED_ROOT.search(host_mountinfo) is not None


def tenant_context(own: Context) -> Context:
    """A tenant's label without categories, which may use only what every tenant may."""
    return replace(own, type=_TENANT_TYPE, level=own.level and "s0")


def selinux_fault(path: PurePosixPath, label: Context | None, *, manager_dir: PurePosixPath) -> str:
    """The message for a file that tenants may not use. Both paths are the host's."""
    return (
        f"SELinux is enforcing and containers cannot use {path} (label {label or 'unknown'}), so they would run without limits; "
        f"run on this node: chcon -R -t container_file_t -l s0 {manager_dir}; {HELP}"
    )
