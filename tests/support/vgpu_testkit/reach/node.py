"""A node whose PID 1 is this program: `python -m vgpu_testkit.reach.node RELEASE FOLDER NATIVE`, in namespaces of its own.

Starts containerd, our services, tenants' containers and those of the DaemonSet. Runs the probe in each of the latter, and prints
what they reach as JSON {container: [line...]}. When it ends, the kernel ends all that it started.
"""

import asyncio
import fcntl
import json
import os
import socket
import stat
import struct
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from vgpu_simulator.containerd import image
from vgpu_simulator.containerd.daemon import Containerd, find_containerds
from vgpu_simulator.node.daemons import Stack, StackPaths, make_stack
from vgpu_simulator.node.folders import build_node
from vgpu_simulator.node.manifests import Share
from vgpu_simulator.pods import ContainerSpec, Mount, Pod
from vgpu_testkit.containerd import vgpu_node
from vgpu_testkit.containerd.vgpu_node import VgpuNode
from vgpu_testkit.logs.failures import find_failures
from vgpu_testkit.reach import deployed, probe

_PYTHON_IMAGE = "localhost/vgpu/python:1"
_PROBE = (f"{sys.base_prefix}/bin/python3", "-ISB", "/probe/probe.py")
_WIDE = ("/dev", "/driver-root/usr", "/sys/fs/cgroup")
_TIOCSPTLCK = 0x40045431  # unlocks a terminal, so that it can be opened
_TENANTS: dict[str, dict[str, Any]] = {
    "a tenant's root": {},
    "a tenant's root without capabilities": {"drop_capabilities": ("ALL",)},
    "a tenant's other users": {"run_as_user": 1000, "run_as_group": 1000},
}


def main() -> None:
    release, root, native = sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3])
    containerd = Containerd(find_containerds()[release], root / "c", cdi_dir=root / "n/var/run/cdi")
    node = build_node(root / "n", native=native)
    manifests = root / "claims"
    manifests.mkdir()
    stack = make_stack(node, StackPaths(claims=manifests, nri_socket=containerd.nri_socket))
    # A container can follow the mounts of a host only if the host shares them.
    subprocess.run(["mount", "--make-rshared", "/"], check=True)
    _furnish_dev(node.dev_root)
    try:
        for daemon in stack.daemons:  # they get ready while the images are imported
            daemon.start()
        containerd.start()
        vgpu_node.import_demo_image(containerd, native, root / "image.tar")
        _import_python_image(containerd, root / "image.tar")
        reached = asyncio.run(_reached(stack, containerd, manifests))
    finally:
        stack.stop()
        containerd.stop()
    failures = {daemon.name: find_failures(daemon.log.read_text().splitlines()) for daemon in stack.daemons}
    assert not any(failures.values()), failures  # this is not pytest's process, so nothing else reads the logs
    print(json.dumps(reached))


async def _reached(stack: Stack, containerd: Containerd, manifests: Path) -> dict[str, list[str]]:
    async with vgpu_node.open_node(stack, containerd, manifests) as node:
        with _other_driver(stack.node.kubelet_dir):
            (stack.node.root / "var/run/nri").mkdir()
            (stack.node.root / "var/run/nri/nri.sock").hardlink_to(containerd.nri_socket)
            processes = _node_processes() | await _tenants(node)
            pod = await node.run_pod("vgpu-manager", has_host_pids=True)
            specs = deployed.containers(stack.node.root)
            ours = {name: await _start(node, pod, spec) for name, spec in specs.items()}
            processes |= {name: (await node.cri.status(container)).pid for name, container in ours.items()}
            return {name: await _probe(node, ours[name], specs[name], processes) for name in ours}


def _furnish_dev(dev: Path) -> None:
    """Adds what a node has in /dev besides its GPUs: a disk, a logged-in user's terminal, and further file systems."""
    os.mknod(dev / "null", stat.S_IFCHR | 0o666, os.makedev(1, 3))
    os.mknod(dev / "disk", stat.S_IFBLK | 0o660, os.makedev(*_first_disk()))
    for name, kind in {"pts": "devpts", "mqueue": "tmpfs", "shm": "tmpfs"}.items():
        (dev / name).mkdir()
        subprocess.run(["mount", "-t", kind, "none", dev / name], check=True)
    terminal = os.open(dev / "pts/ptmx", os.O_RDWR | os.O_NOCTTY)
    fcntl.ioctl(terminal, _TIOCSPTLCK, struct.pack("i", 0))


def _first_disk() -> tuple[int, int]:
    major, minor = Path("/proc/partitions").read_text().splitlines()[2].split()[:2]
    return int(major), int(minor)


@contextmanager
def _other_driver(kubelet_dir: Path) -> Iterator[None]:
    """Sockets of kubelet and of another DRA driver, which take connections."""
    places = ("pod-resources/kubelet.sock", "plugins/other.example.com/dra.sock", "plugins_registry/other.example.com-reg.sock")
    with ExitStack() as open_sockets:
        for place in places:
            path = kubelet_dir / place
            path.parent.mkdir(exist_ok=True)
            path.unlink(missing_ok=True)
            listener = open_sockets.enter_context(socket.socket(socket.AF_UNIX))
            listener.bind(str(path))
            listener.listen()
        yield


def _node_processes() -> dict[str, int]:
    """Processes of the node, by whom they belong to."""
    users = {"the node's root": 0, "the node's other users": 65534}
    return {who: subprocess.Popen(["/bin/sleep", "infinity"], user=uid, group=uid).pid for who, uid in users.items()}


async def _tenants(node: VgpuNode) -> dict[str, int]:
    """Returns the processes of tenants, by their privileges. The first container has a share of a GPU."""
    claim = await node.prepare(Share(request="gpu", device="vgpu-5"))
    found = {}
    for number, (who, rights) in enumerate(_TENANTS.items()):
        spec = ContainerSpec(image=vgpu_node.IMAGE, **rights) if number else node.spec(claim, **rights)
        container = await node.cri.run_container(await node.run_pod(f"tenant-{number}"), spec)
        found[who] = (await node.cri.status(container)).pid
    return found


def _import_python_image(containerd: Containerd, archive: Path) -> None:
    """An image in which this machine's Python runs, once it is mounted there."""
    image.write_image(archive, name=_PYTHON_IMAGE, links={"/lib": "usr/lib", "/lib64": "usr/lib64"})
    containerd.import_image(archive)


async def _start(node: VgpuNode, pod: Pod, spec: ContainerSpec) -> str:
    places: dict[str, str | Path] = {"/usr": "/usr", sys.base_prefix: sys.base_prefix, "/probe": Path(probe.__file__).parent}
    python = tuple(Mount(inside, path, readonly=True) for inside, path in places.items())
    return await node.cri.run_container(pod, replace(spec, image=_PYTHON_IMAGE, command=_PROBE, mounts=(*spec.mounts, *python)))


async def _probe(node: VgpuNode, container: str, spec: ContainerSpec, processes: dict[str, int]) -> list[str]:
    others = {who: pid for who, pid in processes.items() if who != spec.name}
    volumes = {mount.container_path: _names_in(mount) for mount in spec.mounts}
    asked = json.dumps({"volumes": volumes, "processes": others})
    seen = await node.cri.exec(container, *_PROBE, asked, timeout_s=60)
    lines: list[str] = json.loads(seen.output_of("the probe"))
    return lines


def _names_in(volume: Mount) -> list[str]:
    """The files below a volume. Some have very many, and none that is secret."""
    source = Path(volume.host_path)
    return [] if volume.container_path in _WIDE else [str(path.relative_to(source)) for path in source.rglob("*")]


if __name__ == "__main__":
    main()
