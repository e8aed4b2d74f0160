"""`make playground`: a real Kubernetes whose nodes have simulated GPUs, with the product and the examples on it."""

import argparse
import os
import shutil
import signal
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from vgpu_playground.words import commands, environment
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.machine import Machine
from vgpu_simulator.cluster.process import ClusterFailed
from vgpu_simulator.cluster.vgpu import gpu_host, rollout
from vgpu_simulator.cluster.vgpu.rollout import KubectlFailed, kubectl
from vgpu_simulator.containerd.daemon import ContainerdFailed, find_containerds
from vgpu_simulator.polling import NotSettled, wait_until

_REPOSITORY = Path(__file__).parents[2]
_ENVIRONMENT = _REPOSITORY / "build/playground/env"
_OVERLAY = "deploy/kustomize/overlays/standard-simulated"


class Playground:
    """The cluster in a folder of its own, step by step. Each step says what it does."""

    def __init__(self, root: Path, *, stack: ExitStack, nodes: int) -> None:
        self._stack = stack
        self._names = [f"node-{letter}" for letter in "abcdefgh"[:nodes]]
        self._began = time.monotonic()
        self.cluster = Cluster(root, containerd=find_containerds()["2"], node_name=self._names[0])
        stack.callback(self.cluster.stop)

    def open(self) -> None:
        """Returns when the examples run."""
        self._say("starting Kubernetes")
        self.cluster.start()
        machines = [self.cluster.machine, *(self.cluster.add_node(name) for name in self._names[1:])]
        self._say("importing the images on each node")
        for name, machine in zip(self._names, machines, strict=True):
            self._furnish(name, machine)
        self._say(f"installing the vGPU node stack and simulated GPUs: kubectl apply -k {_OVERLAY}")
        rollout.install(self.cluster, _REPOSITORY / _OVERLAY)
        for name in ("vgpu-simulator", "vgpu-monitor"):
            kubectl(self.cluster, "rollout", "status", f"daemonset/{name}", "-n", rollout.NAMESPACE, "--timeout=120s")
        wait_until(self._has_all_gpus, "all nodes publish their GPUs without taints", timeout_s=120)
        self._say("starting the examples: kubectl apply -f examples")
        kubectl(self.cluster, "apply", "-f", str(_REPOSITORY / "examples"))
        kubectl(self.cluster, "wait", "pods", "--all", "--for=condition=Ready", "--timeout=120s")

    def _furnish(self, name: str, machine: Machine) -> None:
        self._stack.enter_context(gpu_host.standard_paths(machine))
        rollout.import_images(machine)
        kubectl(self.cluster, "label", "node", name, rollout.LABEL)

    def _has_all_gpus(self) -> bool:
        """Shares are tainted until dra-plugin has validated the library. The webhook rejects claims for unpublished devices."""
        slices = [one["spec"] for one in self.cluster.api.get("/apis/resource.k8s.io/v1/resourceslices")["items"]]
        expected = {one["nodeName"]: one["pool"]["resourceSliceCount"] for one in slices if one.get("devices")}
        is_tainted = any(device.get("taints") for one in slices for device in one.get("devices") or ())
        return sorted(expected) == self._names and len(slices) == sum(expected.values()) and not is_tainted

    def _say(self, what: str) -> None:
        print(f"{time.monotonic() - self._began:5.0f} s  {what}", flush=True)


def _end(*_: object) -> None:
    """Ends the playground. A second Ctrl-C is ignored, because it would leave a part behind."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)
    print("\nstopping the playground", flush=True)
    raise KeyboardInterrupt


def _wait_for_signal() -> None:
    """Unlike signal.pause(), this also wakes for a signal that arrives just before it blocks, or in another thread."""
    woken, wake = os.pipe()
    os.set_blocking(wake, False)
    signal.set_wakeup_fd(wake)
    while True:
        os.read(woken, 1)


def main() -> int:
    """Returns 0 after Ctrl-C, and 1 if the playground could not be made."""
    parser = argparse.ArgumentParser(prog="make playground")
    parser.add_argument("nodes", type=int, choices=range(1, 9), help="how many nodes the cluster has")
    nodes = parser.parse_args().nodes
    # Short, because the path of a socket has room for 107 bytes.
    root = Path(tempfile.mkdtemp(prefix="vk"))
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, _end)
    try:
        with ExitStack() as stack:
            playground = Playground(root, stack=stack, nodes=nodes)
            playground.open()
            _ENVIRONMENT.parent.mkdir(parents=True, exist_ok=True)
            _ENVIRONMENT.write_text(
                environment(playground.cluster.kubectl, Path(sys.executable).parent, playground.cluster.admin_kubeconfig)
            )
            stack.callback(_ENVIRONMENT.unlink)
            print(commands(_ENVIRONMENT.relative_to(_REPOSITORY), version=playground.cluster.version, nodes=nodes), flush=True)
            _wait_for_signal()
    except KeyboardInterrupt:
        pass
    except (ClusterFailed, ContainerdFailed, KubectlFailed, NotSettled, FileNotFoundError) as failure:
        print(f"The playground cannot start. {failure}", file=sys.stderr)
        return 1
    finally:
        shutil.rmtree(root, ignore_errors=True)
    print("The playground has been removed.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
