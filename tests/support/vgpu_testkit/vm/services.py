"""Runs our services in the test VM: under the supervisor, in containers with the DaemonSet's mounts and security contexts.

The containers mount this repository and its Python in place of our images.
"""

import asyncio
import shutil
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import yaml

from vgpu_simulator.containerd import image
from vgpu_simulator.containerd.cri import Cri
from vgpu_simulator.containerd.process import RuntimeProcess
from vgpu_simulator.node.daemons import Daemon, DaemonFailed
from vgpu_simulator.pods import ContainerSpec, Mount, Pod, PodSpec
from vgpu_testkit.containerd import vgpu_node
from vgpu_testkit.reach import deployed
from vgpu_testkit.vm import guest

MANIFESTS = Path("/run/manifests")
"""Where dra-plugin reads claims: there is no API server."""

_REPOSITORY = Path(__file__).parents[4]
_PYTHON_IMAGE = "localhost/vgpu/python:1"
_MODULE_AND_SOCKET = {
    "dra-plugin": ("vgpu_dra", "debug/dra.sock"),
    "nri-plugin": ("vgpu_nri", "debug/nri.sock"),
    "registry": ("vgpu_registry", "registry/registry.sock"),
    "monitor": ("vgpu_monitor", "monitor/monitor.sock"),
}
_ENV = {"VGPU_DRIVER_ROOT": "/driver-root", "VGPU_HOST_DRIVER_ROOT": "/", "VGPU_CLAIMS_FROM": str(MANIFESTS)}


@dataclass(kw_only=True)
class Service(Daemon):
    """A service in a container, which CRI starts and stops."""

    spec: ContainerSpec
    container_id: str
    supervisor: int

    @property
    def has_ended(self) -> bool:
        return not Path(f"/proc/{self.supervisor}").exists()

    def _check_runs(self) -> None:
        if self.has_ended:
            raise DaemonFailed(f"{self.name} exited:\n{self.log_tail()}")


def import_images(containerd: RuntimeProcess, native: Path, archive: Path) -> None:
    """The images of the sandbox, the services and the tenants."""
    for name, links in {image.BASE_IMAGE: {}, _PYTHON_IMAGE: {"/lib": "usr/lib", "/lib64": "usr/lib64"}}.items():
        image.write_image(archive, name=name, links=links)
        containerd.import_image(archive)
    vgpu_node.import_demo_image(containerd, native, archive)


async def run_pod(cri: Cri, name: str, **asked: Any) -> Pod:
    """A pod in the slice that kubelet's systemd cgroup driver would choose. `asked` are fields of PodSpec."""
    spec = PodSpec(name=name, namespace=vgpu_node.NAMESPACE, **asked)
    return await cri.run_pod(replace(spec, cgroup_parent=pod_slice(spec.uid)))


async def run_our_pod(cri: Cri, name: str, manifest: str = "base/daemonset.yaml", **asked: Any) -> Pod:
    """A pod with the PID namespace and the SELinux options of a DaemonSet below deploy/kustomize."""
    pod = yaml.safe_load((_REPOSITORY / "deploy/kustomize" / manifest).read_text())["spec"]["template"]["spec"]
    options = pod["securityContext"]["seLinuxOptions"]
    shipped = {"has_host_pids": pod.get("hostPID", False), "selinux_type": options["type"], "selinux_level": options["level"]}
    return await run_pod(cri, name, **(shipped | asked))


def pod_slice(pod_uid: str) -> str:
    """The cgroup of a BestEffort pod under kubelet's systemd cgroup driver."""
    return f"/kubepods.slice/kubepods-besteffort.slice/kubepods-besteffort-pod{pod_uid.replace('-', '_')}.slice"


def daemonset_containers() -> dict[str, ContainerSpec]:
    """The containers by name, and a monitor with the security context of components/monitor-virtual-memory."""
    shutil.rmtree("/projected", ignore_errors=True)  # the volumes of the previous call
    specs = deployed.containers(Path("/"))
    monitor = _patch("monitor-virtual-memory/daemonset.yaml")
    context = monitor["securityContext"]
    specs["monitor"] = replace(
        specs["dra-plugin"],
        name="monitor",
        env={entry["name"]: entry["value"] for entry in monitor["env"]},
        mounts=(
            *specs["dra-plugin"].mounts,
            *(Mount(path, path) for path in ("/run/vgpu-manager/monitor", "/var/log/containers")),
        ),
        add_capabilities=tuple(context["capabilities"]["add"]),
        apparmor_unconfined=context.get("appArmorProfile") == {"type": "Unconfined"},
    )
    return specs


def with_driver_memory_limits(specs: Mapping[str, ContainerSpec]) -> dict[str, ContainerSpec]:
    """Returns `daemonset_containers` with components/driver-memory-limits in place of monitor-virtual-memory."""
    dra, monitor = _patch("driver-memory-limits/daemonset.yaml"), _patch("driver-memory-limits/monitor.yaml")
    gates = {entry["name"]: entry["value"] for entry in dra["env"]}["OPTIONAL_GATES"]
    return {
        **specs,
        "dra-plugin": replace(_remount(specs["dra-plugin"], dra), env={"VGPU_FEATURE_GATES": gates}),
        "monitor": replace(_remount(specs["monitor"], monitor), env={}, add_capabilities=(), apparmor_unconfined=False),
    }


def with_stop_overruns(specs: Mapping[str, ContainerSpec]) -> dict[str, ContainerSpec]:
    """Returns `daemonset_containers` with components/stop-overruns."""
    patch = _patch("stop-overruns/daemonset.yaml")
    env = {entry["name"]: entry["value"] for entry in patch["env"]}
    return {**specs, "dra-plugin": replace(_remount(specs["dra-plugin"], patch), env=env)}


async def start(cri: Cri, pod: Pod, spec: ContainerSpec) -> Service:
    """Starts one of `daemonset_containers`. It is not ready yet."""
    module, socket = _MODULE_AND_SOCKET[spec.name]
    runnable = with_python(replace(spec, env={**_ENV, **spec.env}), "-m", "vgpu_daemon.keeper", module)
    container = await cri.run_container(pod, runnable)
    return Service(
        name=spec.name,
        module=module,
        arguments=[],
        debug_socket=Path("/run/vgpu-manager", socket),
        log=guest.POD_LOGS / f"{pod.spec.namespace}_{pod.spec.name}_{pod.spec.uid}/{spec.name}/0.log",
        spec=spec,
        container_id=container,
        supervisor=(await cri.status(container)).pid,
    )


def with_python(spec: ContainerSpec, *arguments: str) -> ContainerSpec:
    """The container, running this Python with these arguments."""
    shared = sorted({"/usr", sys.base_prefix, str(_REPOSITORY), str(MANIFESTS)})
    return replace(
        spec,
        image=_PYTHON_IMAGE,
        command=("/bin/env", sys.executable, *arguments),  # SELinux lets a container begin only with a program of its image
        mounts=(*spec.mounts, *(Mount(path, path, readonly=True) for path in shared)),
    )


@contextmanager
def running_runtime(runtime: RuntimeProcess, native: Path) -> Iterator[None]:
    """Starts the runtime on a node without claims, and imports the images. Afterwards removes its pods and stops it."""

    async def wipe() -> None:
        async with Cri(runtime.socket) as cri:
            await cri.wipe()

    guest.run("rm", "-rf", "/etc/vgpu-manager/claims", "/run/cdi", str(MANIFESTS))
    runtime.start()
    try:
        import_images(runtime, native, Path("/run/image.tar"))
        yield
        with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
            runner.run(wipe())
    finally:
        runtime.stop()


def _patch(path: str) -> dict[str, Any]:
    """The only container in a component's patch of a DaemonSet."""
    patch = yaml.safe_load((_REPOSITORY / "deploy/kustomize/components" / path).read_text())
    (container,) = patch["spec"]["template"]["spec"]["containers"]
    return dict(container)


def _remount(spec: ContainerSpec, patch: Mapping[str, Any]) -> ContainerSpec:
    """The container with the patch's mounts, each of which has the same path on the host."""
    patched = {
        mount["mountPath"]: Mount(
            mount["mountPath"],
            mount["mountPath"],
            readonly=bool(mount["readOnly"]),
            readonly_below=bool(mount["recursiveReadOnly"]),
        )
        for mount in patch["volumeMounts"]
    }
    return replace(spec, mounts=tuple(({mount.container_path: mount for mount in spec.mounts} | patched).values()))
