"""A cluster of one node with one simulated GeForce, and its owner's shell. The node has no route to any other machine."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import tempfile
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

from vgpu_simulator.cluster import cgroups
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE
from vgpu_simulator.cluster.vgpu import gpu_host
from vgpu_simulator.node.folders import build_node
from vgpu_testkit import helm
from vgpu_testkit.cluster.shell import CommandFailed
from vgpu_testkit.cluster.vgpu.releases import SIMULATED_NODE
from vgpu_testkit.host.tmpfs import mounted_tmpfs
from vgpu_testkit.manual import Step

NAME = "node-a"
_EXAMPLES = Path(__file__).parents[5] / "examples"
# kubelet deletes all unused images that are not pinned, as it does on a full disk. It does so every five minutes.
_KUBELET = {"imageMinimumGCAge": "1s", "imageMaximumGCAge": "2s"}


class OneNode:
    """The cluster, its GPU, and a checkout on its node."""

    def __init__(self, cluster: Cluster, home: Path, native: Path) -> None:
        self.cluster = cluster
        self.checkout = home / "checkout"
        self._programs = home / "bin"
        # The fixture follows github.com/influxdata/telegraf, plugins/inputs/nvidia_smi/testdata/dual_2070-v13.xml.
        gpu = build_node(home / "n", fixture="rtx2070x1", native=native)
        self._gpu = replace(gpu, kubelet_dir=cluster.kubelet_root, cdi_dir=cluster.cdi_dir)
        self._driver_files = set(gpu.dev_root.iterdir())
        self._mounts = ExitStack()
        _empty(gpu.manager_dir)  # the installation must bring the library
        shutil.copytree(_EXAMPLES, self.checkout / "examples")
        _write_programs(self._programs)

    def paste(self, step: Step) -> str:
        """Runs a block as printed, as root on the node. Returns its output, with one space between words.

        Raises:
            CommandFailed: the block failed, or a line that the page shows is missing.
        """
        cluster = self.cluster
        folders = (self._programs, cluster.kubectl.parent, cluster.containerd.program.parent, os.environ["PATH"])
        environment = os.environ | {
            "PATH": ":".join(map(str, folders)),
            "KUBECONFIG": str(cluster.inner_kubeconfig),
            "CONTAINERD_ADDRESS": str(cluster.containerd.socket),
        }
        command = [*cluster.command_prefix, "bash", "-c", f"cd {self.checkout}\n{step.script}"]
        done = subprocess.run(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        print(f"$ {step.script}{done.stdout}", flush=True)  # the transcript of a test that fails
        output = " ".join(done.stdout.split())
        if done.returncode != 0 or any(" ".join(line.split()) not in output for line in step.shown):
            raise CommandFailed(f"{step.script}\n{done.stdout}")
        return output

    def ctr(self, *arguments: str | Path) -> str:
        runtime = self.cluster.containerd
        return runtime.run("ctr", f"--address={runtime.socket}", "--namespace=k8s.io", *map(str, arguments))

    def preload(self, archive: Path) -> None:
        """Gives the node images that a real one could pull at any time, so kubelet must not delete them."""
        self.ctr("images", "import", "--label=io.cri-containerd.pinned=pinned", archive)
        archive.unlink()

    def images(self) -> set[str]:
        """The names of the node's images, without their IDs."""
        return {name for name in self.ctr("images", "list", "--quiet").split() if not name.startswith("sha256:")}

    def mount_driver(self) -> None:
        self._mounts.enter_context(gpu_host.furnished(self.cluster.machine, self._gpu))

    def cut_power(self) -> None:
        """Kills all processes without notice, and deletes what a machine keeps only in memory. Idempotent."""
        cluster = self.cluster
        for name in reversed(cluster.components):
            cluster.kill(name)
        cgroups.remove(cluster.machine.settings.cgroup)
        self._mounts.close()
        cluster.stop()
        for folder in (self._gpu.run_dir, cluster.cdi_dir, cluster.containerd.nri_socket.parent):
            _empty(folder)
        for path in set(self._gpu.dev_root.iterdir()) - self._driver_files:
            _remove(path)

    def boot(self) -> None:
        """Starts the node after `cut_power`, with a new boot ID. As on a real one, the driver is there before kubelet."""
        cluster, boot_id = self.cluster, self._gpu.root / "boot_id"
        cluster.machine.open()
        boot_id.write_text(f"{uuid.uuid4()}\n")
        gpu_host.run_on(cluster.machine, "mount", "--bind", str(boot_id), "/proc/sys/kernel/random/boot_id")
        self.mount_driver()
        cluster.containerd.start()
        for name in cluster.components:
            if cluster.pid(name) is None:
                cluster.restart(name)
        node_path, booted = f"/api/v1/nodes/{NAME}", boot_id.read_text().strip()
        cluster.api.wait_for(node_path, lambda node: node["status"]["nodeInfo"]["bootID"] == booted, timeout_s=120)


@contextmanager
def running_node(containerd: Path, native: Path) -> Iterator[OneNode]:
    """Starts a cluster of its own, whose node has NVIDIA's driver and nothing of ours."""
    with ExitStack() as stack:
        # Not pytest's own folder: a socket's path has room for 107 bytes.
        root, home = (Path(stack.enter_context(tempfile.TemporaryDirectory(prefix=prefix))) for prefix in ("vk", "vn"))
        stack.enter_context(mounted_tmpfs(root))
        release = os.environ.get("K8S") or DEFAULT_RELEASE
        cluster = Cluster(root, containerd=containerd, release=release, node_name=NAME, kubelet_config=_KUBELET)
        stack.callback(cluster.stop)
        cluster.start()
        node = OneNode(cluster, home, native)
        stack.callback(node.cut_power)
        node.mount_driver()
        yield node


def _write_programs(folder: Path) -> None:
    """The shell is root's already. An installation gets one more value, by which dra-plugin finds the simulated driver."""
    real_helm = shlex.quote(helm.find_helm(4))
    scripts = {
        "sudo": 'exec "$@"',
        "helm": f'[ "$1" != install ] || set -- "$@" {shlex.quote(SIMULATED_NODE)}\nexec {real_helm} "$@"',
    }
    folder.mkdir()
    for name, script in scripts.items():
        (folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name).chmod(0o755)


def _empty(folder: Path) -> None:
    for path in folder.iterdir():
        _remove(path)


def _remove(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink()
