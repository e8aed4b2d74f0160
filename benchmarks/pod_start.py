"""How long a pod with a share takes to start beside many other claims, as a ratio to a node without any.

The node has real driver files. The time runs from the pod's creation to the first instruction of its container, which prints the
clock. Needs root, and the same as `make test-cluster`. Exits with 1 if a ratio misses its target.
"""

import argparse
import signal
import sys
import time
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

from on_cluster import running_cluster

from vgpu_benchmark import samples, targets
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, SLEEP, Box, Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster, installed
from vgpu_testkit.nvidia import real_driver

_ROOT = Path(__file__).parents[1]
_CLAIMS_PER_HOLDER = 40
_START, _CPU = "pod start", "containerd's CPU per pod"
_TARGETS = {(_START, 240): 1.15, (_CPU, 80): 1.8}  # the highest ratio of so many other claims to none


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the cluster is stopped then too
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pods", type=int, default=10, help="timed at each step, as the node fills and as it empties")
    parser.add_argument("--claims", type=int, nargs="+", default=[80, 240], help="the steps: how many other claims there are")
    options = parser.parse_args()
    if min(options.pods, *options.claims) < 1 or any(claims % _CLAIMS_PER_HOLDER for claims in options.claims):
        parser.error(f"--pods must be at least 1, and --claims positive multiples of {_CLAIMS_PER_HOLDER}")
    steps = sorted({0, *options.claims})
    with running_cluster("2") as cluster, installed(cluster, _ROOT / "build/native") as vgpu:
        cluster.containerd.import_image(_ROOT / "build/images/images.tar")
        _install_real_driver(vgpu)
        measured = _measure(vgpu, steps, pods=options.pods)
    sys.exit(not _report(measured))


def _install_real_driver(vgpu: VgpuCluster) -> None:
    """Restarts the services on the real driver's files and the toolkit's hook."""
    node = vgpu.stack.node
    vgpu.stack.stop()
    real_driver.install_driver(node, "550")
    real_driver.install_hook(node)
    for daemon in vgpu.stack.daemons:
        daemon.start()
    vgpu.settle()


def _measure(vgpu: VgpuCluster, steps: Sequence[int], *, pods: int) -> dict[tuple[str, int], list[float]]:
    """Milliseconds by measure and number of other claims. The node fills up and empties again, which cancels a steady drift."""
    namespace = Namespace(vgpu=vgpu)
    used = namespace.template(claim_spec(request("gpu", memory="1Gi", cores="1")))
    holders: list[str] = []
    measured: dict[tuple[str, int], list[float]] = defaultdict(list)
    containerd_pid = vgpu.cluster.containerd.pid
    assert containerd_pid is not None
    for claims in (*steps, *reversed(steps)):
        _hold_claims(namespace, used, holders, claims=claims)
        _start_s(namespace, used)  # warms the caches
        for _ in range(pods):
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


def _report(measured: dict[tuple[str, int], list[float]]) -> bool:
    """Prints the table, and returns whether all targets are met."""
    print("| Measure | Other claims | Median | Ratio to none (95 % interval) | Target |\n|---|---|---|---|---|")
    is_met = True
    for (name, claims), times_ms in sorted(measured.items()):
        ratio = samples.ratio(times_ms, measured[name, 0])
        verdict = ""
        if target := _TARGETS.get((name, claims)):
            is_met &= ratio.value <= target
            verdict = f"{target}: {targets.verdict(is_met=ratio.value <= target)}"
        interval = f"{ratio.low:.2f} to {ratio.high:.2f}"
        print(f"| {name} | {claims} | {samples.p50(times_ms):.0f} ms | {ratio.value:.2f} ({interval}) | {verdict} |")
    return is_met


def _start_s(namespace: Namespace, used: dict[str, str]) -> float:
    """Starts and deletes a pod, and returns the seconds that it took to start."""
    api = namespace.vgpu.cluster.api
    document = pod(used, Box(script=f"date +%s.%N; {SLEEP}"))
    document["spec"]["containers"][0]["image"] = "debian:12-slim"
    created_s = time.time()
    name = namespace.run(document)
    wait_until(lambda: api.log("default", name), "the container has printed the time")
    started_s = float(api.log("default", name))
    namespace.delete(name, grace_s=1)
    wait_until(lambda: not api.exists(f"{PODS}/{name}"), "the pod is deleted")
    return started_s - created_s


if __name__ == "__main__":
    main()
