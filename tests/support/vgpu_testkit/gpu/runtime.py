"""containerd and our services on a `Card`. gpu-setup and vgpu-mps do not run, because they change a GPU's settings."""

import fcntl
import os
import shutil
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import fields, replace
from pathlib import Path
from unittest import mock

from vgpu_simulator.containerd import image
from vgpu_simulator.containerd.daemon import Containerd, find_containerds
from vgpu_simulator.node.daemons import Stack, StackPaths, make_stack
from vgpu_simulator.node.folders import Node
from vgpu_testkit.gpu.card import Card
from vgpu_testkit.host.tmpfs import mounted_tmpfs
from vgpu_testkit.library.container import REPOSITORY

PACKED_PROGRAMS = "build/packed-programs"

_PACKED = REPOSITORY / PACKED_PROGRAMS
_SIOCSIFFLAGS, _LOOPBACK_UP = 0x8914, 0x49  # source: Linux, include/uapi/linux/sockios.h and if.h
_DRIVER_MOUNT = Path("/usr/local/nvidia")  # where GKE and others mount the driver
_FOREIGN_VARIABLES = ("LD_", "VGPU_", "KUBE", "CUDA_", "NVIDIA_")


class NotInstalled(Exception):
    """Raised if this machine lacks a part. The message says what to do."""


def find_programs() -> dict[str, Path]:
    """Returns containerd 2 and the programs that it needs, by name: those of a packed suite, or of `make containerd`."""
    if _PACKED.is_dir():
        return {program.name: program for program in _PACKED.iterdir()}
    containerd, others = find_containerds().get("2"), [shutil.which("runc"), shutil.which("busybox")]
    if not containerd or None in others:
        raise NotInstalled("containerd 2, runc or busybox is not installed; run `make containerd`")
    programs = (*map(containerd.with_name, ("containerd", "containerd-shim-runc-v2", "ctr")), *map(Path, others))
    return {program.name: program for program in programs}


@contextmanager
def isolated() -> Iterator[None]:
    """Keeps the mounts, ports and settings of this thread and its children apart from the machine's, until the block ends."""
    with ExitStack() as undo:
        own = {name: value for name, value in os.environ.items() if not name.startswith(_FOREIGN_VARIABLES)}
        undo.enter_context(mock.patch.dict(os.environ, own, clear=True))
        undo.callback(os.chdir, os.getcwd())  # returning to a mount namespace changes the directory
        for kind in ("mnt", "net"):
            undo.callback(os.setns, undo.enter_context(open(f"/proc/thread-self/ns/{kind}")))
        undo.callback(os.unshare, os.CLONE_FS)  # setns requires that, once a thread has been started
        os.unshare(os.CLONE_NEWNS | os.CLONE_NEWNET)
        _mount("--make-rprivate", "/")
        _mount("--bind", f"/proc/{os.getpid()}", "/proc/1")  # dra-plugin reads the runtime's mounts from process 1
        os.makedirs("/run/containerd", exist_ok=True)
        _mount("-t", "tmpfs", "tmpfs", "/run/containerd")
        if " cgroup" not in Path("/proc/mounts").read_text():
            _mount("-t", "cgroup2", "cgroup2", "/sys/fs/cgroup")
        with socket.socket() as control:
            fcntl.ioctl(control, _SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", _LOOPBACK_UP))
        yield


@contextmanager
def run_containerd(root: Path) -> Iterator[Containerd]:
    """Runs containerd 2 in a new folder."""
    programs = find_programs()
    root.mkdir()
    with mounted_tmpfs(root), mock.patch.object(image, "_BUSYBOX", programs["busybox"]):
        (root / "runc-runtime").symlink_to(programs["runc"])
        containerd = Containerd(programs["containerd"], root)
        try:
            containerd.start()
            yield containerd
        finally:
            containerd.stop()


def make_services(card: Card, containerd: Containerd, root: Path) -> Stack:
    """Returns the services, not started. They read the claims in `root`/claims."""
    # Until a first program has initialized CUDA, a machine may lack /dev/nvidia-uvm.
    subprocess.run([sys.executable, "-c", "import ctypes; ctypes.CDLL('libcuda.so.1').cuInit(0)"], env=card.env, check=True)
    (root / "claims").mkdir()
    node = replace(_make_folders(card, root / "n"), cdi_dir=containerd.cdi_dir)
    paths = StackPaths(claims=root / "claims", nri_socket=containerd.nri_socket)
    return make_stack(node, paths, options={"VGPU_NODE_NAME": "node-a", "VGPU_REQUIRE_NRI": "true"})


def _make_folders(card: Card, root: Path) -> Node:
    machine = card.machine
    driver_root = _DRIVER_MOUNT if machine.library_dir.is_relative_to(_DRIVER_MOUNT) else machine.paths.driver_root
    paths = {field.name: root / field.name.removesuffix("_dir") for field in fields(Node)}
    node = Node(**paths | {"root": root, "driver_root": driver_root, "dev_root": machine.paths.dev_root})
    for folder in (node.manager_dir, node.run_dir, node.kubelet_dir / "plugins", node.kubelet_dir / "plugins_registry"):
        folder.mkdir(parents=True)
    return node


def _mount(*arguments: str) -> None:
    subprocess.run(["mount", "--no-mtab", *arguments], check=True)
