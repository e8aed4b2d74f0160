"""Puts a fake node onto the paths of a real one, such as /etc/vgpu-manager, /dev/nvidia0 and /usr/lib/…/libnvidia-ml.so.1.

Programs with fixed paths then work with the fake node: manifests, docker-compose.yml, and everything in containers. Only for
processes in a mount namespace of their own, because the machine's directories are covered. The mounts last as long as it.
"""

import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

from vgpu_simulator.node.folders import Node


def put_onto_host_paths(node: Node) -> Node:
    """The same node by its new paths. Use only these from now on. What is written there stays in the node's own directory."""
    _mount("--make-rshared", "/")
    for name in ("hosts", "resolv.conf"):  # in a container they are mounts, which an overlay does not show
        if Path("/etc", name).exists():
            shutil.copy(Path("/etc", name), node.root / "etc")
    merged = {
        "/etc": node.root / "etc",
        "/usr": node.driver_root / "usr",
        "/var/lib": node.root / "var/lib",
        "/dev": node.dev_root,
    }
    for number, (place, ours) in enumerate(merged.items()):
        work = node.root / f"overlay-{number}"
        work.mkdir()
        _mount("-t", "overlay", "-o", f"lowerdir={place},upperdir={ours},workdir={work}", "vgpu-node", place)
    _mount("-t", "devpts", "devpts", "/dev/pts")
    _mount("-t", "tmpfs", "tmpfs", "/dev/shm")
    _mount("--bind", str(node.root / "run"), "/run")
    libraries = Path("/") / node.nvml_library.parent.relative_to(node.driver_root)
    return replace(
        node,
        driver_root=Path("/"),
        dev_root=Path("/dev"),
        manager_dir=Path("/etc/vgpu-manager"),
        kubelet_dir=Path("/var/lib/kubelet"),
        cdi_dir=Path("/run/cdi"),
        run_dir=Path("/run/vgpu-manager"),
        nvml_library=libraries / node.nvml_library.name,
        nvml_state=libraries / node.nvml_state.name,
    )


def _mount(*arguments: str) -> None:
    subprocess.run(["mount", *arguments], check=True)
