"""How long a pod with a share takes to start on a node with real driver files, as a ratio to an earlier commit.

The variants take turns on one cluster. The time runs from the pod's creation to the first instruction of its container, which
prints the clock. Needs root, and the same as `make test-cluster`.

With --density, it compares a dense node with the empty one instead, and exits with 1 if a ratio misses its target.
"""

from __future__ import annotations

import argparse
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path

from on_cluster import running_cluster

from vgpu_benchmark import samples, targets
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, SLEEP, Box, Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster, installed
from vgpu_testkit.nvidia import real_driver

_ROOT = Path(__file__).parents[1]
_PODS_PER_TURN = 5
_CLAIMS_PER_HOLDER = 40
_START, _CPU = "pod start", "containerd's CPU per pod"
_TARGETS = ((_START, 240, 1.15), (_CPU, 80, 1.8))  # the highest ratio of so many other claims to none


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the cluster is stopped then too
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", default="d070a8e", help="the commit to compare with")
    parser.add_argument("--alone", action="store_true", help="measure only this tree")
    parser.add_argument("--turns", type=int, default=4, help=f"how often each variant starts {_PODS_PER_TURN} pods")
    parser.add_argument("--claims", type=int, default=0, help="how many other pods with a share run on the node")
    parser.add_argument(
        "--density", nargs="?", const="", metavar="COMMIT", help="compare 80 and 240 other claims with none; default: this tree"
    )
    chosen = parser.parse_args()
    if chosen.turns < 1:
        parser.error("--turns must be at least 1")
    with (
        tempfile.TemporaryDirectory() as old,
        running_cluster("2") as cluster,
        installed(cluster, _ROOT / "build/native") as vgpu,
    ):
        cluster.containerd.import_image(_ROOT / "build/images/images.tar")
        if chosen.density is not None:
            sources = chosen.density and _check_out(chosen.density, Path(old))
            sys.exit(0 if _report_density(_measure_density(vgpu, sources, turns=chosen.turns)) else 1)
        variants = {} if chosen.alone else {chosen.baseline: {"PYTHONPATH": _check_out(chosen.baseline, Path(old))}}
        variants |= {
            "this tree, without the toolkit": {"PYTHONPATH": "", "VGPU_TOOLKIT_DIR": "none"},
            "this tree, with the toolkit's hooks": {"PYTHONPATH": "", "VGPU_TOOLKIT_DIR": ""},
        }
        seconds = _measure(vgpu, variants, turns=chosen.turns, claims=chosen.claims)
    baseline = statistics.median(next(iter(seconds.values())))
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


def _measure_density(vgpu: VgpuCluster, sources: str, *, turns: int) -> dict[tuple[str, int], list[float]]:
    """Milliseconds by measure and number of other claims. The node fills up and empties again, which cancels a steady drift."""
    install_real_driver(vgpu)
    _restart(vgpu, {"PYTHONPATH": sources})
    namespace = Namespace(vgpu=vgpu)
    used = namespace.template(claim_spec(request("gpu", memory="1Gi", cores="1")))
    holders: list[str] = []
    measured: dict[tuple[str, int], list[float]] = defaultdict(list)
    containerd_pid = vgpu.cluster.containerd.pid
    assert containerd_pid is not None
    for claims in (0, 80, 240, 240, 80, 0):
        _hold_claims(namespace, used, holders, claims=claims)
        _start_s(namespace, used)  # warms the caches
        for _ in range(turns * _PODS_PER_TURN // 2):
            before_ms = samples.cpu_ms(containerd_pid)
            measured[_START, claims].append(1000 * _start_s(namespace, used))
            measured[_CPU, claims].append(samples.cpu_ms(containerd_pid) - before_ms)
    namespace.clear()
    return measured


def _hold_claims(namespace: Namespace, used: dict[str, str], holders: list[str], *, claims: int) -> None:
    """Starts or deletes `holders` until so many claims are prepared. Few pods hold them, so that only the claims cost time."""
    while len(holders) * _CLAIMS_PER_HOLDER < claims:
        document = pod(used, Box(script=SLEEP))
        document["spec"]["resourceClaims"] += [{"name": f"other-{n}", **used} for n in range(1, _CLAIMS_PER_HOLDER)]
        holders.append(namespace.run(document))
    while len(holders) * _CLAIMS_PER_HOLDER > claims:
        namespace.delete(holders.pop(), grace_s=1)
    api = namespace.vgpu.cluster.api
    wait_until(
        lambda: len(namespace.vgpu.claims()) == len(api.get(CLAIMS)["items"]) == claims, f"{claims} claims exist", timeout_s=300
    )


def _report_density(measured: dict[tuple[str, int], list[float]]) -> bool:
    """Prints the table, and returns whether all targets are met."""
    print("| Median of | No other claims | 80 | 240 | Ratio (95 % interval) | Target |\n|---|---|---|---|---|---|")
    is_met = True
    for name, claims, target in _TARGETS:
        medians = " | ".join(f"{samples.p50(measured[name, count]):.0f} ms" for count in (0, 80, 240))
        ratio = samples.ratio(measured[name, claims], measured[name, 0])
        is_met &= ratio.value <= target
        verdict = f"{target}: {targets.verdict(is_met=ratio.value <= target)}"
        print(f"| {name} | {medians} | {claims} ÷ none: {ratio.value:.2f} ({ratio.low:.2f} to {ratio.high:.2f}) | {verdict} |")
    return is_met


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
