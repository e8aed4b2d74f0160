"""`make playground`: a real Kubernetes whose nodes have simulated GPUs, with the product and the examples on it."""

from __future__ import annotations

import argparse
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
from vgpu_simulator.node.folders import build_node

_REPOSITORY = Path(__file__).parents[2]
_NATIVE = _REPOSITORY / "build/native"
_ENVIRONMENT = _REPOSITORY / "build/playground/env"
# The last GPU is in MIG mode, and has a device of the profile 1g.10gb and one of 3g.40gb: profile id, first memory slice.
_LAST_GPU = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000007"
_MIG_DEVICES = ((19, 0), (9, 4))


class Playground:
    """The cluster in a folder of its own, step by step. Each step says what it does."""

    def __init__(self, root: Path, *, stack: ExitStack, nodes: int) -> None:
        self._root = root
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
        self._say("setting up eight simulated GPUs and the images on each node")
        for name, machine in zip(self._names, machines, strict=True):
            self._furnish(name, machine)
        self._say("installing the vGPU node stack: kubectl apply -k playground")
        rollout.install(self.cluster, rollout.PLAYGROUND)
        self._say("starting the examples: kubectl apply -f examples")
        kubectl(self.cluster, "apply", "-f", str(_REPOSITORY / "examples"))
        kubectl(self.cluster, "wait", "pods", "--all", "--for=condition=Ready", "--timeout=120s")

    def _furnish(self, name: str, machine: Machine) -> None:
        node = build_node(self._root / f"gpus-{name}", native=_NATIVE)
        node.partition_gpu(_LAST_GPU, *_MIG_DEVICES)
        self._stack.enter_context(gpu_host.furnished(machine, node))
        rollout.import_images(machine, _NATIVE)
        kubectl(self.cluster, "label", "node", name, rollout.LABEL)

    def _say(self, what: str) -> None:
        print(f"{time.monotonic() - self._began:5.0f} s  {what}", flush=True)


def _end(*_: object) -> None:
    """Ends the playground. A second Ctrl-C is ignored, because it would leave a part behind."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)
    print("\nstopping the playground", flush=True)
    raise KeyboardInterrupt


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
            signal.pause()
    except KeyboardInterrupt:
        pass
    except (ClusterFailed, ContainerdFailed, KubectlFailed, FileNotFoundError) as failure:
        print(f"The playground cannot start. {failure}", file=sys.stderr)
        return 1
    finally:
        shutil.rmtree(root, ignore_errors=True)
    print("The playground has been removed.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
