"""How long a pod with a share takes to start on a node with real driver files, as a ratio to an earlier commit.

The variants take turns on one cluster. The time runs from the pod's creation to the first instruction of its container, which
prints the clock. Needs root, and the same as `make test-cluster`.
"""

from __future__ import annotations

import argparse
import signal
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from on_cluster import running_cluster

from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster, installed
from vgpu_testkit.nvidia import real_driver

_ROOT = Path(__file__).parents[1]
_PODS_PER_TURN = 5


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the cluster is stopped then too
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", default="d070a8e", help="the commit to compare with")
    parser.add_argument("--turns", type=int, default=4, help=f"how often each variant starts {_PODS_PER_TURN} pods")
    parser.add_argument("--claims", type=int, default=0, help="how many other pods with a share run on the node")
    chosen = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as old,
        running_cluster("2") as cluster,
        installed(cluster, _ROOT / "build/native") as vgpu,
    ):
        cluster.containerd.import_image(_ROOT / "build/images/images.tar")
        variants = {
            chosen.baseline: {"PYTHONPATH": _check_out(chosen.baseline, Path(old))},
            "this tree, without the toolkit": {"PYTHONPATH": "", "VGPU_TOOLKIT_DIR": "none"},
            "this tree, with the toolkit's hooks": {"PYTHONPATH": "", "VGPU_TOOLKIT_DIR": ""},
        }
        seconds = _measure(vgpu, variants, turns=chosen.turns, claims=chosen.claims)
    baseline = statistics.median(seconds[chosen.baseline])
    print("| variant | median | slowest | ratio of medians |\n|---|---|---|---|")
    for name, times in seconds.items():
        median = statistics.median(times)
        print(f"| {name} | {median:.2f} s | {max(times):.2f} s | {median / baseline:.2f} |")


def install_real_driver(vgpu: VgpuCluster) -> None:
    """Restarts the services on the real driver's files and the toolkit's hook."""
    node = vgpu.stack.node
    vgpu.stack.stop()
    real_driver.install_driver(node, "550")
    real_driver.install_hook(node)
    for library in node.nvml_library.parent.glob("nvidia/current/lib*"):  # Ubuntu's layout, which every commit finds
        library.rename(node.nvml_library.parent / library.name)
    # As NVIDIA's container runtime does. d070a8e finds no GPU unless NVML can load libcuda.
    _restart(vgpu, {"LD_LIBRARY_PATH": str(node.nvml_library.parent)})


def start_pod(namespace: Namespace, used: dict[str, str]) -> tuple[str, float]:
    """The name of a new running pod, and the seconds that it took to start."""
    api = namespace.vgpu.cluster.api
    document = pod(used, Box(script=f"date +%s.%N; {SLEEP}"))
    document["spec"]["containers"][0]["image"] = "debian:12-slim"
    created = time.time()
    name = namespace.run(document)
    wait_until(lambda: api.log("default", name), "the container has printed the time")
    started = float(api.log("default", name))
    return name, started - created


def _check_out(commit: str, directory: Path) -> str:
    """Unpacks the services of a commit, and returns their PYTHONPATH."""
    archive = subprocess.run(["git", "archive", commit, "services", "shared"], cwd=_ROOT, check=True, stdout=subprocess.PIPE)
    subprocess.run(["tar", "-x", "-C", directory], input=archive.stdout, check=True)
    return ":".join(map(str, directory.glob("*/*/src")))


def _measure(vgpu: VgpuCluster, variants: dict[str, dict[str, str]], *, turns: int, claims: int) -> dict[str, list[float]]:
    install_real_driver(vgpu)
    namespace = Namespace(vgpu=vgpu)
    used = namespace.template(claim_spec(request("gpu", memory="1Gi", cores="1")))
    for _ in range(claims):
        namespace.run(pod(used, Box(script=SLEEP)))
    seconds: dict[str, list[float]] = {name: [] for name in variants}
    for name, environment in list(variants.items()) * turns:
        _restart(vgpu, environment)
        _start_s(namespace, used)  # kubelet reconnects for the first pod
        seconds[name] += [_start_s(namespace, used) for _ in range(_PODS_PER_TURN)]
    namespace.clear()
    return seconds


def _restart(vgpu: VgpuCluster, environment: dict[str, str]) -> None:
    vgpu.stack.stop()
    for daemon in vgpu.stack.daemons:
        daemon.environment.update(environment)
        daemon.start()
    vgpu.settle()


def _start_s(namespace: Namespace, used: dict[str, str]) -> float:
    api = namespace.vgpu.cluster.api
    name, seconds = start_pod(namespace, used)
    namespace.delete(name, grace_s=1)
    wait_until(lambda: not api.exists(f"{PODS}/{name}"), "the pod is deleted")
    return seconds


if __name__ == "__main__":
    main()
