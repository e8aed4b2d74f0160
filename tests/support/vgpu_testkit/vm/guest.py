"""Sets up the test VM as a GPU node: a simulated driver at the real paths, and a container runtime as a systemd service.

It overwrites system directories, so it runs in the guest of tests/vm/run.sh only.
"""

import subprocess
import tempfile
from dataclasses import replace
from pathlib import Path

from vgpu_simulator.containerd import image
from vgpu_simulator.containerd.daemon import Containerd
from vgpu_simulator.containerd.process import RuntimeProcess
from vgpu_simulator.crio.daemon import Crio
from vgpu_simulator.node.folders import Node, build_node

POD_LOGS = Path("/var/log/pods")

_CONFIG = """version = 3
[plugins."io.containerd.cri.v1.images".pinned_images]
  sandbox = "{sandbox}"
[plugins."io.containerd.cri.v1.runtime"]
  enable_selinux = {has_selinux}
[plugins."io.containerd.cri.v1.runtime".cni]
  use_internal_loopback = true
[plugins."io.containerd.cri.v1.runtime".containerd.runtimes.runc.options]
  BinaryName = "{runtime}"
  SystemdCgroup = true
"""
# As on OpenShift, conmon is in the pod's cgroup. The test pods use the host's network, and must be confined all the same.
_CRIO_CONFIG = """[crio]
storage_driver = "overlay"
[crio.runtime]
selinux = true
hostnetwork_disable_selinux = false
cgroup_manager = "systemd"
default_runtime = "crun"
irqbalance_config_restore_file = "disable"
enable_criu_support = false
disable_hostport_mapping = true
[crio.runtime.runtimes.crun]
runtime_path = "/usr/bin/crun"
runtime_root = "/run/crun"
monitor_path = "/usr/bin/conmon"
monitor_cgroup = "pod"
[crio.image]
pause_image = "{sandbox}"
pause_command = ""
"""
# A pod with a user namespace needs a network plugin, but these tests need no network.
_NETWORK = '{"cniVersion": "1.0.0", "name": "none", "plugins": [{"type": "none"}]}'
_NETWORK_PLUGIN = """#!/bin/sh
cat >/dev/null
echo '{"cniVersion": "1.0.0", "interfaces": [{"name": "eth0"}], "ips": [{"address": "192.0.2.2/24", "interface": 0}]}'
"""


class _Unit(RuntimeProcess):
    """A runtime with its default paths, as the systemd service that is named after its program."""

    @property
    def pid(self) -> int | None:
        return int(run("systemctl", "show", "--value", "--property=MainPID", self.program.name)) or None

    def stop(self) -> None:
        run("systemctl", "stop", self.program.name)

    def log_tail(self, lines: int = 30) -> str:
        return run("journalctl", f"--unit={self.program.name}", f"--lines={lines}")

    def _start_unit(self) -> None:
        _write("/etc/cni/net.d/none.conflist", _NETWORK)
        _write("/opt/cni/bin/none", _NETWORK_PLUGIN).chmod(0o755)
        # Where kubelet has these, so that they get their usual labels.
        self.root.mkdir(exist_ok=True)
        for link, target in {"pod-logs": POD_LOGS, "kubelet-pods": Path("/var/lib/kubelet/pods")}.items():
            target.mkdir(exist_ok=True)
            run("ln", "-sfT", str(target), str(self.root / link))
        restore_labels("/etc/cni", "/opt/cni", "/var/lib/kubelet", POD_LOGS, self.root)
        name = self.program.name
        run("systemd-run", f"--unit={name}", "--collect", "-pType=notify", "-pDelegate=yes", "-pKillMode=process", name)


class SystemdContainerd(_Unit, Containerd):
    """containerd 2 with the guest's security module and the systemd cgroup driver. `runtime` is "runc" or "crun"."""

    def __init__(self, runtime: str) -> None:
        super().__init__(Path("/usr/bin/containerd"), Path("/run/containerd"), cdi_dir=Path("/run/cdi"))
        self.runtime = runtime

    def start(self) -> None:
        config = _CONFIG.format(sandbox=image.BASE_IMAGE, runtime=self.runtime, has_selinux=str(has_selinux()).lower())
        _write("/etc/containerd/config.toml", config)
        self._start_unit()


class SystemdCrio(_Unit, Crio):
    """CRI-O with SELinux, crun and the systemd cgroup driver."""

    def __init__(self) -> None:
        super().__init__(Path("/usr/bin/crio"), Path("/run/crio"), cdi_dir=Path("/run/cdi"))
        self.socket = self.root / "crio.sock"

    def start(self) -> None:
        _write("/etc/crio/crio.conf", _CRIO_CONFIG.format(sandbox=image.BASE_IMAGE))
        self._start_unit()

    def _stored(self, name: str) -> str:
        return f"containers-storage:[overlay@/var/lib/containers/storage+/run/containers/storage]{name}"


def has_selinux() -> bool:
    return Path("/sys/fs/selinux/enforce").exists()


def restore_labels(*paths: str | Path) -> None:
    """Gives the files, and all below them, the policy's default labels, as a relabel of the host does."""
    if has_selinux():
        run("restorecon", "-RF", *map(str, paths))


def install_node(native: Path) -> Node:
    """Copies a fake node with driver 615 to the root directory."""
    with tempfile.TemporaryDirectory() as folder:
        node = build_node(Path(folder, "n"), native=native)
        node.unload_driver()
        node.load_driver("615.71.09", native=native)
        for source in (node.driver_root / "usr", node.dev_root, node.root / "etc"):
            run("cp", "--archive", "--no-preserve=context,xattr", "--remove-destination", str(source), "/")
    for name in ("plugins", "plugins_registry"):
        Path("/var/lib/kubelet", name).mkdir(parents=True, exist_ok=True)
    restore_labels(*Path("/dev").glob("nvidia*"))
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
