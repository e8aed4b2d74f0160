"""The CRI messages by which kubelet describes pods and containers to a container runtime.

Writes the files that kubelet makes for each container, nothing else. Knows kubelet's habits: labels, the layout of logs, the
mounts of /etc/hosts and of the termination log, resources of a BestEffort pod, the cgroup of the pod.
"""

from dataclasses import dataclass
from pathlib import Path

from vgpu_simulator import cri as wire
from vgpu_simulator.containerd import pod_cgroups
from vgpu_simulator.pods import ContainerSpec, Mount, PodSpec, Seccomp

# Variables of the one service that every cluster has.
_SERVICE_ENV = {
    "KUBERNETES_SERVICE_HOST": "10.96.0.1",
    "KUBERNETES_SERVICE_PORT": "443",
    "KUBERNETES_SERVICE_PORT_HTTPS": "443",
}

_SECCOMP = {
    Seccomp.RUNTIME_DEFAULT: wire.SecurityProfileProfileType.from_string("RuntimeDefault"),
    Seccomp.UNCONFINED: wire.SecurityProfileProfileType.from_string("Unconfined"),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class KubeletFolders:
    """Where a stand-in for kubelet keeps its pods' logs and files."""

    logs: Path
    pods: Path

    def log_folder_of(self, pod: PodSpec) -> Path:
        """The folder of a pod's logs."""
        return self.logs / f"{pod.namespace}_{pod.name}_{pod.uid}"

    def log_of(self, pod: PodSpec, spec: ContainerSpec) -> Path:
        """The file that a container's output goes to."""
        return self.log_folder_of(pod) / _log_name(spec)


def pod_config(folders: KubeletFolders, pod: PodSpec) -> wire.PodSandboxConfig:
    """What kubelet says of a pod; makes its log folder."""
    folder = folders.log_folder_of(pod)
    folder.mkdir(parents=True, exist_ok=True)
    context = wire.LinuxSandboxSecurityContext(namespace_options=_namespaces(pod), privileged=pod.privileged)
    _set_selinux_options(context, pod)
    return wire.PodSandboxConfig(
        metadata=wire.PodSandboxMetadata(name=pod.name, uid=pod.uid, namespace=pod.namespace),
        log_directory=str(folder),
        labels=_pod_labels(pod),
        annotations=dict(pod.annotations),
        linux=wire.LinuxPodSandboxConfig(
            cgroup_parent=pod.cgroup_parent or pod_cgroups.parent_of(pod.uid),
            security_context=context,
        ),
    )


def container_config(folders: KubeletFolders, pod: PodSpec, spec: ContainerSpec) -> wire.ContainerConfig:
    """What kubelet says of a container; makes the files that it mounts and the folder of the log."""
    folders.log_of(pod, spec).parent.mkdir(parents=True, exist_ok=True)
    kubelets = [_mount(one, selinux_relabel=True) for one in _kubelets_mounts(folders.pods / pod.uid, spec)]
    env = _SERVICE_ENV | dict(spec.env)
    return wire.ContainerConfig(
        metadata=wire.ContainerMetadata(name=spec.name, attempt=spec.attempt),
        image=wire.ImageSpec(image=spec.image, user_specified_image=spec.image),
        command=list(spec.command),
        envs=[wire.KeyValue(key=key, value=value) for key, value in env.items()],
        mounts=[*map(_mount, spec.mounts), *kubelets],
        devices=[
            wire.Device(container_path=one.container_path, host_path=one.host_path, permissions=one.permissions)
            for one in spec.devices
        ],
        labels=_pod_labels(pod) | {"io.kubernetes.container.name": spec.name},
        annotations={"io.kubernetes.container.restartCount": str(spec.attempt), **spec.annotations},
        log_path=_log_name(spec),
        linux=wire.LinuxContainerConfig(
            # Those of a BestEffort pod.
            resources=wire.LinuxContainerResources(cpu_shares=2, oom_score_adj=1000),
            security_context=_security_context(pod, spec),
        ),
        cdi_devices=[wire.CdiDevice(name=name) for name in spec.cdi_devices],
    )


def _kubelets_mounts(folder: Path, spec: ContainerSpec) -> tuple[Mount, ...]:
    """The two files that kubelet mounts into every container, from its folder for the pod."""
    hosts = folder / "etc-hosts"
    termination_log = folder / "containers" / spec.name / f"{spec.attempt:08x}"
    termination_log.parent.mkdir(parents=True, exist_ok=True)
    hosts.write_text("127.0.0.1\tlocalhost\n")
    termination_log.touch()
    return Mount("/etc/hosts", hosts), Mount(spec.termination_log, termination_log)


def _mount(mount: Mount, *, selinux_relabel: bool = False) -> wire.Mount:
    return wire.Mount(
        container_path=mount.container_path,
        host_path=str(mount.host_path),
        readonly=mount.readonly,
        selinux_relabel=selinux_relabel,
        recursive_read_only=mount.readonly_below,
        propagation=wire.MountPropagation.from_string(
            "PROPAGATION_HOST_TO_CONTAINER" if mount.follows_host else "PROPAGATION_PRIVATE"
        ),
    )


def _namespaces(pod: PodSpec) -> wire.NamespaceOption:
    options = wire.NamespaceOption(
        network=wire.NamespaceMode.from_string("NODE" if pod.has_host_network else "POD"),
        pid=wire.NamespaceMode.from_string("NODE" if pod.has_host_pids else "CONTAINER"),
        ipc=wire.NamespaceMode.from_string("POD"),
    )
    if not pod.has_host_users:
        own, ids = wire.NamespaceMode.from_string("POD"), [wire.IdMapping(host_id=1 << 20, container_id=0, length=1 << 16)]
        options.network = own  # Kubernetes allows a user namespace only with a network namespace
        options.userns_options = wire.UserNamespace(mode=own, uids=ids, gids=ids)
    return options


def _set_selinux_options(context: wire.LinuxSandboxSecurityContext | wire.LinuxContainerSecurityContext, pod: PodSpec) -> None:
    if pod.selinux_type or pod.selinux_level:
        context.selinux_options = wire.SeLinuxOption(type=pod.selinux_type, level=pod.selinux_level)


def _log_name(spec: ContainerSpec) -> str:
    return f"{spec.name}/{spec.attempt}.log"


def _pod_labels(pod: PodSpec) -> dict[str, str]:
    return {
        "io.kubernetes.pod.name": pod.name,
        "io.kubernetes.pod.namespace": pod.namespace,
        "io.kubernetes.pod.uid": pod.uid,
    }


def _security_context(pod: PodSpec, spec: ContainerSpec) -> wire.LinuxContainerSecurityContext:
    context = wire.LinuxContainerSecurityContext(
        privileged=spec.privileged,
        namespace_options=_namespaces(pod),
        readonly_rootfs=spec.readonly_rootfs,
        no_new_privs=spec.no_new_privileges,
        seccomp=wire.SecurityProfile(profile_type=_SECCOMP[spec.seccomp]),
        capabilities=wire.Capability(
            add_capabilities=list(spec.add_capabilities), drop_capabilities=list(spec.drop_capabilities)
        ),
    )
    _set_selinux_options(context, pod)
    # The wrapper's value is given by keyword: a default-constructed one would not be sent at all.
    if spec.run_as_user is not None:
        context.run_as_user = wire.Int64Value(value=spec.run_as_user)
    if spec.run_as_group is not None:
        context.run_as_group = wire.Int64Value(value=spec.run_as_group)
    if spec.apparmor_unconfined:
        context.apparmor = wire.SecurityProfile(profile_type=wire.SecurityProfileProfileType.from_string("Unconfined"))
    return context
