"""Pods, containers, mounts and devices as plain values: what tests ask of a container runtime, and what it answers.

Knows no wire format and no runtime.
"""

import uuid
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path
from typing import Any

from vgpu_simulator.containerd import image, pod_cgroups


class Seccomp(Enum):
    """The seccomp profile of a container; UNCONFINED is kubelet's default without SeccompDefault."""

    RUNTIME_DEFAULT = "runtime default"
    UNCONFINED = "unconfined"


class ContainerState(Enum):
    """Where a container is in its life."""

    CREATED = 0
    RUNNING = 1
    EXITED = 2
    UNKNOWN = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class PodSpec:
    """What is asked for in a pod.

    An empty runtime handler is the runtime's default. A privileged pod is one that may have privileged containers. With
    `has_host_pids` its containers see all processes of the node. Without `has_host_users` it has a user namespace, and needs
    a network plugin, as it does without `has_host_network`. `selinux_type` and `selinux_level` are the pod's seLinuxOptions.
    `cgroup_parent` replaces the path that kubelet's cgroupfs driver would choose.
    """

    name: str = "pod"
    namespace: str = "default"
    uid: str = field(default_factory=lambda: str(uuid.uuid4()))
    runtime_handler: str = ""
    privileged: bool = False
    has_host_pids: bool = False
    has_host_users: bool = True
    has_host_network: bool = True
    selinux_type: str = ""
    selinux_level: str = ""
    cgroup_parent: str = ""
    annotations: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Mount:
    """A bind mount of a host's file or folder.

    `readonly` covers the mount alone, `readonly_below` what is mounted below it, too, where the runtime can do that. With
    `follows_host` the container sees what the host mounts below it later.
    """

    container_path: str
    host_path: str | Path
    readonly: bool = False
    readonly_below: bool = False
    follows_host: bool = False


@dataclass(frozen=True, slots=True)
class Device:
    """A device node of the host."""

    container_path: str
    host_path: str
    permissions: str = "rwm"


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerSpec:
    """What is asked for in a container; `attempt` counts restarts in place."""

    name: str = "main"
    attempt: int = 0
    image: str = image.BASE_IMAGE
    command: tuple[str, ...] = ("/bin/sleep", "1000000")
    env: Mapping[str, str] = field(default_factory=dict)
    mounts: tuple[Mount, ...] = ()
    devices: tuple[Device, ...] = ()
    cdi_devices: tuple[str, ...] = ()
    annotations: Mapping[str, str] = field(default_factory=dict)
    run_as_user: int | None = None
    run_as_group: int | None = None
    readonly_rootfs: bool = False
    termination_log: str = "/dev/termination-log"
    privileged: bool = False
    add_capabilities: tuple[str, ...] = ()
    drop_capabilities: tuple[str, ...] = ()
    no_new_privileges: bool = False
    seccomp: Seccomp = Seccomp.UNCONFINED
    apparmor_unconfined: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Pod:
    """A pod that runs: the id of its sandbox, and what was asked for."""

    id: str
    spec: PodSpec
    cgroup_prefix: str = ""
    """What the runtime puts before a container's ID in the name of its cgroup."""

    def cgroup_of(self, container_id: str) -> str:
        """The path of a container's cgroup below each hierarchy's root."""
        return f"{pod_cgroups.parent_of(self.spec.uid)}/{self.cgroup_prefix}{container_id}"


@dataclass(frozen=True, slots=True, kw_only=True)
class ExecResult:
    """What a program run in a container left behind."""

    exit_code: int
    stdout: str
    stderr: str

    def output_of(self, what: str) -> str:
        """What it printed, where it succeeded.

        Raises:
            AssertionError: it failed; says `what` was run and what it wrote.
        """
        assert self.exit_code == 0, f"{what!r} exits {self.exit_code}: {self.stderr or self.stdout}"
        return self.stdout


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerStatus:
    """A container as the runtime sees it; pid 0 where it does not run.

    `oci_spec` is the OCI configuration that the runtime wrote for it, NRI's and CDI's changes included.
    """

    id: str
    state: ContainerState
    pid: int
    exit_code: int
    reason: str
    message: str
    oci_spec: Mapping[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerEntry:
    """A container in the runtime's list."""

    id: str
    pod_id: str
    name: str
    attempt: int
    state: ContainerState
