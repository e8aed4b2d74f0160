"""The used machine as a cluster of one node, and its owner's shell. The node has no route to any other machine."""

import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import uuid
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from vgpu_simulator.cluster import cgroups
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster, is_ready
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE
from vgpu_simulator.cluster.vgpu import gpu_host
from vgpu_simulator.containerd.daemon import Containerd
from vgpu_simulator.polling import wait_until
from vgpu_testkit import helm
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.shell import CommandFailed
from vgpu_testkit.cluster.vgpu.releases import SIMULATED_NODE
from vgpu_testkit.host.tmpfs import mounted_tmpfs
from vgpu_testkit.manual import Step
from vgpu_testkit.nvidia.desktop import GraphicsProcess, graphics_process
from vgpu_testkit.nvidia.parts import toolkit_dir
from vgpu_testkit.used_machine.driver import build_used_node
from vgpu_testkit.used_machine.scene import NODE, UsedMachine

_EXAMPLES = Path(__file__).parents[5] / "examples"
# kubelet deletes all unused images that are not pinned, as it does on a full disk. It does so every five minutes.
_KUBELET = {"imageMinimumGCAge": "1s", "imageMaximumGCAge": "2s"}
# A simulated context takes 300 MiB. The program keeps its memory until its input ends.
_HOLD = """
import ctypes, sys
cuda, handle, mib, error = ctypes.CDLL("libcuda.so.1"), ctypes.c_void_p(), 300, 0
assert cuda.cuInit(0) == cuda.cuDevicePrimaryCtxRetain(ctypes.byref(handle), 0) == cuda.cuCtxSetCurrent(handle) == 0
while mib < int(sys.argv[1]) and not (error := cuda.cuMemAlloc_v2(ctypes.byref(handle), ctypes.c_size_t(4 << 20))):
    mib += 4
assert error in (0, 2), error  # CUDA_ERROR_OUT_OF_MEMORY
print(mib, flush=True)
sys.stdin.read()
"""


class OneNode:
    """The cluster, its GPUs and desktop, and a checkout on its node."""

    desktop: GraphicsProcess

    def __init__(self, cluster: Cluster, home: Path, native: Path, machine: UsedMachine) -> None:
        self.cluster = cluster
        self.machine = machine
        self.checkout = home / "checkout"
        self._programs = home / "bin"
        self._native = native
        gpu = build_used_node(home / "n", machine, native=native)
        self._gpu = replace(gpu, kubelet_dir=cluster.kubelet_root, cdi_dir=cluster.cdi_dir)
        self._driver_files = set(gpu.dev_root.iterdir())
        self._until_power_cut = ExitStack()
        _empty(gpu.manager_dir)  # the installation must create all that it needs there
        shutil.copytree(_EXAMPLES, self.checkout / "examples")
        _write_programs(self._programs)

    def paste(self, step: Step) -> str:
        """Runs a block as printed, as root on the node. Returns its output, with one space between words.

        Raises:
            CommandFailed: the block failed, or a line that the page shows is missing.
        """
        output = " ".join(self.shell(_with_node_name(step)).split())
        if missing := [line for line in step.shown if " ".join(line.split()) not in output]:
            raise CommandFailed(f"{step.script}\ndid not print {missing}")
        return output

    def shell(self, script: str) -> str:
        """Runs commands as root on the node, and returns their output. Raises CommandFailed if the last one fails."""
        with self._started(script) as process:
            output = _finish(process, script)
        if process.returncode != 0:
            raise CommandFailed(f"{script}\n{output}")
        return output

    @contextmanager
    def interrupted(self, step: Step) -> Iterator[None]:
        """Pastes a block, and presses Ctrl-C at the end of the `with` statement. The block must still be running then."""
        with self._started(_with_node_name(step)) as process:
            try:
                yield
                assert process.poll() is None
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGINT)
                _finish(process, f"{step.script}^C")

    @contextmanager
    def holding(self, wanted_mib: Mapping[str, int]) -> Iterator[dict[str, int]]:
        """These Deployments allocate GPU memory at the same time, and keep it during the block. Yields the MiB that each got."""
        with ExitStack() as stack:
            scripts = (
                f"kubectl exec --stdin deployment/{name} -- python -c {shlex.quote(_HOLD)} {mib}"
                for name, mib in wanted_mib.items()
            )
            processes = [stack.enter_context(self._started(script)) for script in scripts]
            yield dict(zip(wanted_mib, map(_read_number, processes), strict=True))
            for process in processes:
                process.communicate()

    def pods(self) -> dict[str, Object]:
        """Returns the pods of the default namespace that are not terminating, by their Deployment's name or else their own."""
        pods = [pod for pod in self.cluster.api.get(PODS)["items"] if "deletionTimestamp" not in pod["metadata"]]
        return {pod["metadata"].get("labels", {}).get("app", pod["metadata"]["name"]): pod for pod in pods}

    def wait_ready(self, *names: str) -> None:
        wait_until(lambda: all(is_ready(self.pods().get(name, {})) for name in names), f"{names} are Ready", timeout_s=180)

    def ctr(self, *arguments: str | Path) -> str:
        runtime = self.cluster.containerd
        return runtime.run("ctr", f"--address={runtime.socket}", "--namespace=k8s.io", *map(str, arguments))

    def preload(self, archive: Path) -> None:
        """Gives the node images that a real one could pull at any time, so kubelet must not delete them."""
        self.ctr("images", "import", "--label=io.cri-containerd.pinned=pinned", archive)
        archive.unlink()

    def images(self) -> set[str]:
        """Returns the names of the node's images. The ID of each is a name too."""
        return set(self.ctr("images", "list", "--quiet").split())

    def load_driver(self) -> None:
        """Gives the node its GPUs, and starts the desktop unless the kernel module is missing."""
        self._until_power_cut.enter_context(self._furnished())
        if self._gpu.nvml_state.exists():
            desktop = graphics_process(self._gpu, self._native, mib=self.machine.desktop_mib)
            self.desktop = self._until_power_cut.enter_context(desktop)

    @contextmanager
    def without_module(self) -> Iterator[None]:
        """In the block, the node boots with the driver's files but without its kernel module. Enter and leave it powered off."""
        version = json.loads(self._gpu.nvml_state.read_text())["driver_version"]
        self._gpu.unload_driver()
        yield
        self._gpu.load_driver(version, native=self._native)

    def start_second_containerd(self) -> Containerd:
        """Starts a containerd that replaces the NRI socket of the node's own, as Docker's does beside k3s."""
        own = self.cluster.containerd
        second = Containerd(own.program, self.cluster.root / "docker", command_prefix=self.cluster.command_prefix)
        second.nri_socket = own.nri_socket
        self._until_power_cut.callback(second.stop)
        second.start()
        return second

    def install_toolkit(self) -> None:
        """Replaces runc in the handler `nvidia` with NVIDIA's real runtime, in its default mode."""
        install_toolkit(self.cluster)

    def cut_power(self) -> None:
        """Kills all processes without notice, and deletes what a machine keeps only in memory. Idempotent."""
        cluster = self.cluster
        for name in reversed(cluster.components):
            cluster.kill(name)
        cgroups.remove(cluster.machine.settings.cgroup)
        self._until_power_cut.close()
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
        self.load_driver()
        cluster.containerd.start()
        for name in cluster.components:
            if cluster.pid(name) is None:
                cluster.restart(name)
        node_path, booted = f"/api/v1/nodes/{NODE}", boot_id.read_text().strip()
        cluster.api.wait_for(node_path, lambda node: node["status"]["nodeInfo"]["bootID"] == booted, timeout_s=120)

    def _furnished(self) -> AbstractContextManager[None]:
        return gpu_host.furnished(self.cluster.machine, self._gpu)

    @contextmanager
    def _started(self, script: str) -> Iterator[subprocess.Popen[str]]:
        """Starts a shell in its own process group, as a terminal does, and kills the group if it outlasts the block."""
        cluster = self.cluster
        folders = (self._programs, cluster.kubectl.parent, cluster.containerd.program.parent, os.environ["PATH"])
        environment = os.environ | {
            "PATH": ":".join(map(str, folders)),
            "KUBECONFIG": str(cluster.inner_kubeconfig),
            "CONTAINERD_ADDRESS": str(cluster.containerd.socket),
        }
        command = [*cluster.command_prefix, "bash", "-c", f"cd {self.checkout}\n{script}"]
        pipe = subprocess.PIPE
        with subprocess.Popen(
            command, env=environment, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True, start_new_session=True
        ) as process:
            try:
                yield process
            finally:
                if process.poll() is None:
                    os.killpg(process.pid, signal.SIGKILL)


@contextmanager
def running_node(containerd: Path, native: Path, machine: UsedMachine, kind: type[OneNode] = OneNode) -> Iterator[OneNode]:
    """Starts a cluster of its own, whose node has NVIDIA's driver and the desktop, but no workload and nothing of ours."""
    with ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="vn")))
        cluster = stack.enter_context(started_cluster(containerd, _KUBELET))
        node = kind(cluster, home, native, machine)
        stack.callback(node.cut_power)
        node.load_driver()
        yield node


@contextmanager
def started_cluster(containerd: Path, kubelet_config: Mapping[str, object]) -> Iterator[Cluster]:
    """Starts a cluster of its own, whose node has neither a GPU nor an image of ours."""
    with ExitStack() as stack:
        # Not pytest's own folder: a socket's path has room for 107 bytes.
        root = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="vk")))
        stack.enter_context(mounted_tmpfs(root))
        release = os.environ.get("K8S") or DEFAULT_RELEASE
        cluster = Cluster(root, containerd=containerd, release=release, node_name=NODE, kubelet_config=kubelet_config)
        stack.callback(cluster.stop)
        cluster.start()
        yield cluster


def install_toolkit(cluster: Cluster) -> None:
    """Replaces runc in the handler `nvidia` with NVIDIA's real runtime, in its default mode. The node must have a driver."""
    runtime = cluster.containerd
    gpu_host.run_on(cluster.machine, "ldconfig", "-X", "/usr/lib64")
    _write_script(runtime.root / "nvidia-runtime", f'PATH={toolkit_dir()}:$PATH exec nvidia-container-runtime "$@"')
    runtime.restart()


def _with_node_name(step: Step) -> str:
    return step.script.replace("node-a", NODE)


def _finish(process: subprocess.Popen[str], script: str) -> str:
    output, _ = process.communicate()
    print(f"$ {script.strip()}\n{output}", flush=True)  # the transcript of a test that fails
    return output


def _read_number(process: subprocess.Popen[str]) -> int:
    """Returns the first line that is a number. The enforcement library may log before it."""
    assert process.stdout
    skipped = ""
    for line in process.stdout:
        if line.strip().isdigit():
            return int(line)
        skipped += line
    raise CommandFailed(skipped)


def _write_programs(folder: Path) -> None:
    """The shell is root's already. An installation gets one more value, by which dra-plugin finds the simulated driver."""
    add_value = f'[ "$2" != --install ] || set -- "$@" {shlex.quote(SIMULATED_NODE)}'
    folder.mkdir()
    _write_script(folder / "sudo", 'exec "$@"')
    _write_script(folder / "helm", f'{add_value}\nexec {shlex.quote(helm.find_helm(3))} "$@"')
    (folder / "kubectl-vgpu").symlink_to(Path(sys.executable).with_name("kubectl-vgpu"))


def _write_script(path: Path, script: str) -> None:
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


def _empty(folder: Path) -> None:
    for path in folder.iterdir():
        _remove(path)


def _remove(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink()
