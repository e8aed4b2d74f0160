"""Makes the node of a test cluster look like a host with GPUs, so that the DaemonSet's pods find there what its manifests name.

Everything comes from a fake node's folder (`node.folders`) and is mounted in the namespaces of the cluster's node alone. Tests go
on changing the GPUs through the folder.
"""

import os
import shutil
import stat
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from pathlib import Path

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.machine import Machine
from vgpu_simulator.node.folders import Node, build_node

_DEVICES = ("full", "kmsg", "null", "random", "tty", "urandom", "zero")
_SLICES = "/apis/resource.k8s.io/v1/resourceslices"
_LOADER = Path("/usr/lib64/ld-linux-x86-64.so.2")


@contextmanager
def simulated_node(cluster: Cluster, native: Path, *, fixture: str = "h100x8") -> Iterator[Node]:
    """A fake node in a folder of its own, with the kubelet and the CDI directory of the cluster. It is gone at the end.

    `fixture` names its GPUs, as for `build_node`.
    """
    root = Path(tempfile.mkdtemp(prefix="vn"))
    try:
        node = build_node(root / "n", fixture=fixture, native=native)
        yield replace(node, kubelet_dir=cluster.kubelet_root, cdi_dir=cluster.cdi_dir)
    finally:
        shutil.rmtree(root)
        # kubelet would remove them half a minute later, and the next test would find GPUs that nobody has.
        cluster.api.delete(f"{_SLICES}?fieldSelector=spec.nodeName%3D{cluster.node_name}")


@contextmanager
def furnished(machine: Machine, node: Node) -> Iterator[None]:
    """In the block, the machine has the GPUs, the driver and the manager directory of `node`."""
    # The driver's libraries cover a directory in which the host has one file, the loader of all its programs.
    shutil.copy(_LOADER, node.nvml_library.parent / _LOADER.name)
    tools = node.driver_root / "usr/bin"
    # An overlay does not notice that a file below it was replaced, as nvidia-smi is after each change. So it gets a link.
    links = node.root / "links"
    links.mkdir(exist_ok=True)
    if not (links / "nvidia-smi").is_symlink():
        (links / "nvidia-smi").symlink_to("../lib64/mock/bin/nvidia-smi")
    with without_driver(machine, node, dev=node.dev_root):
        run_on(machine, "mount", "--rbind", str(node.nvml_library.parent), str(_LOADER.parent))
        _mount_for_the_mock(machine, {"bin": tools, "proc": node.proc_root / "driver"})
        run_on(machine, "mount", "-t", "overlay", "vgpu-tools", "-o", f"lowerdir={links}:{tools}:/usr/bin", "/usr/bin")
        try:
            yield
        finally:
            for place in ("/usr/bin", str(_LOADER.parent)):
                run_on(machine, "umount", "--recursive", "--lazy", place)


@contextmanager
def without_driver(machine: Machine, node: Node, *, dev: Path) -> Iterator[None]:
    """In the block, the machine has all of `node` except the driver's files, and the folder `dev` as its /dev."""
    _add_common_devices(dev)
    places = {
        node.manager_dir: "/etc/vgpu-manager",
        node.run_dir: "/run/vgpu-manager",
        dev: "/dev",
        node.proc_root / "driver": "/proc/driver",
    }
    for name in ("pts", "shm"):
        run_on(machine, "mount", "--rbind", f"/dev/{name}", str(dev / name))
    with standard_paths(machine), _mounted(machine, places):
        # It has the major number of the capabilities, for MIG instances that have no device nodes on the host.
        run_on(machine, "mount", "--bind", str(node.proc_root / "devices"), "/proc/devices")
        try:
            yield
        finally:
            run_on(machine, "umount", "--lazy", "/proc/devices")


def standard_paths(machine: Machine) -> AbstractContextManager[None]:
    """In the block, the machine has what any node with containerd has, at the usual paths. It has nothing for GPUs."""
    places = {
        machine.cdi_dir: "/run/cdi",
        machine.containerd.nri_socket.parent: "/run/nri",
        # A host's first process has the host's mounts.
        Path("/proc", machine.namespace.first_process): "/proc/1",
    }
    return _mounted(machine, places)


def _mount_for_the_mock(machine: Machine, sources: dict[str, Path]) -> None:
    """Replaces the links beside the mock NVML with mounts, which also work in a pod that sees only the node's /usr."""
    mock = _LOADER.parent / "mock"
    run_on(machine, "mount", "-t", "tmpfs", "vgpu-mock", str(mock))
    for name, source in sources.items():
        run_on(machine, "mkdir", str(mock / name))
        run_on(machine, "mount", "--bind", str(source), str(mock / name))


@contextmanager
def _mounted(machine: Machine, places: dict[Path, str]) -> Iterator[None]:
    run_on(machine, "mkdir", "-p", *places.values())
    for source, place in places.items():
        run_on(machine, "mount", "--rbind", str(source), place)
    try:
        yield
    finally:
        for place in reversed(places.values()):
            run_on(machine, "umount", "--recursive", "--lazy", place)


def run_on(machine: Machine, *command: str) -> str:
    """The output of a command that succeeds in the machine's namespaces."""
    done = subprocess.run([*machine.command_prefix, *command], check=False, capture_output=True, text=True)
    assert done.returncode == 0, f"{' '.join(command)}: {done.stderr}"
    return done.stdout


def _add_common_devices(dev_root: Path) -> None:
    """What every program expects in /dev, beside the GPUs."""
    for name in _DEVICES:
        os.mknod(dev_root / name, stat.S_IFCHR | 0o666, os.stat(f"/dev/{name}").st_rdev)
        (dev_root / name).chmod(0o666)
    for name in ("pts", "shm"):
        (dev_root / name).mkdir()
    (dev_root / "ptmx").symlink_to("pts/ptmx")
    for name, target in {"fd": "fd", "stdin": "fd/0", "stdout": "fd/1", "stderr": "fd/2"}.items():
        (dev_root / name).symlink_to(f"/proc/self/{target}")
