"""Sets up the test VM as a GPU node: a simulated driver at the real paths, and containerd as a systemd service.

It overwrites system directories, so it runs in the guest of tests/vm/run.sh only.
"""

from __future__ import annotations

import subprocess
import tempfile
from dataclasses import replace
from pathlib import Path

from vgpu_simulator.containerd import image
from vgpu_simulator.containerd.daemon import Containerd
from vgpu_simulator.node.folders import Node, build_node

_CONFIG = """version = 3
[plugins."io.containerd.cri.v1.images".pinned_images]
  sandbox = "{sandbox}"
[plugins."io.containerd.cri.v1.runtime".cni]
  use_internal_loopback = true
[plugins."io.containerd.cri.v1.runtime".containerd.runtimes.runc.options]
  BinaryName = "{runtime}"
  SystemdCgroup = true
"""
# A pod with a user namespace needs a network plugin, but these tests need no network.
_NETWORK = '{"cniVersion": "1.0.0", "name": "none", "plugins": [{"type": "none"}]}'
_NETWORK_PLUGIN = """#!/bin/sh
cat >/dev/null
echo '{"cniVersion": "1.0.0", "interfaces": [{"name": "eth0"}], "ips": [{"address": "192.0.2.2/24", "interface": 0}]}'
"""


class SystemdContainerd(Containerd):
    """containerd 2 with its default paths, AppArmor and the systemd cgroup driver. `runtime` is "runc" or "crun"."""

    def __init__(self, runtime: str) -> None:
        super().__init__(Path("/usr/local/bin/containerd"), Path("/run/containerd"), cdi_dir=Path("/run/cdi"))
        self.runtime = runtime

    @property
    def pid(self) -> int | None:
        return int(run("systemctl", "show", "--value", "--property=MainPID", "containerd")) or None

    def start(self) -> None:
        _write("/etc/containerd/config.toml", _CONFIG.format(sandbox=image.BASE_IMAGE, runtime=self.runtime))
        _write("/etc/cni/net.d/none.conflist", _NETWORK)
        _write("/opt/cni/bin/none", _NETWORK_PLUGIN).chmod(0o755)
        run(
            "systemd-run", "--unit=containerd", "--collect", "-pType=notify", "-pDelegate=yes", "-pKillMode=process", "containerd"
        )

    def stop(self) -> None:
        run("systemctl", "stop", "containerd")

    def log_tail(self, lines: int = 30) -> str:
        return run("journalctl", "--unit=containerd", f"--lines={lines}")


def install_node(native: Path) -> Node:
    """Copies a fake node with driver 615 to the root directory."""
    with tempfile.TemporaryDirectory() as folder:
        node = build_node(Path(folder, "n"), native=native)
        node.unload_driver()
        node.load_driver("615.71.09", native=native)
        for source in (node.driver_root / "usr", node.dev_root, node.root / "etc"):
            run("cp", "--archive", "--remove-destination", str(source), "/")
    for name in ("plugins", "plugins_registry"):
        Path("/var/lib/kubelet", name).mkdir(parents=True, exist_ok=True)
    _write("/etc/hosts", "127.0.0.1 localhost\n")
    driver = {name: "/" / getattr(node, name).relative_to(node.driver_root) for name in ("nvml_library", "nvml_state", "smi")}
    names = ("root", "dev_root", "proc_root", "manager_dir", "kubelet_dir", "cdi_dir", "run_dir")
    return replace(node, driver_root=Path("/"), **driver, **{n: "/" / getattr(node, n).relative_to(node.root) for n in names})


def run(*command: str) -> str:
    """The output of a command that must succeed."""
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def _write(path: str, text: str) -> Path:
    file = Path(path)
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    return file
