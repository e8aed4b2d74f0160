"""The time of a Job with room for two of its pods under a GPU budget, as a ratio to a ResourceQuota. Requires root.

The control requests `nvidia.com/gpu`, which its Node lists as with a device plugin. The two take turns on a real control plane,
with two replicas of the webhook. The exit status is 1 if the ratio exceeds the target.
"""

import argparse
import statistics
import sys
import time

from on_cluster import running_cluster

from vgpu_benchmark import targets
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_testkit.cluster.fan_out import add_idle_node, create_job, limit_by_budget, limit_by_quota, run_pods
from vgpu_testkit.cluster.packing import new_site
from vgpu_testkit.cluster.vgpu.webhook import two_webhooks

_TARGET = 1.2
_TIMEOUT_S = 1800


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pods", type=int, default=20, help="the Job's completions and parallelism")
    parser.add_argument("--seconds", type=float, default=2.0, help="how long each pod runs")
    parser.add_argument("--rounds", type=int, default=3, help="how often each Job runs")
    chosen = parser.parse_args()
    if min(chosen.pods, chosen.rounds) < 1:
        parser.error("--pods and --rounds must be at least 1")
    with running_cluster("2") as cluster, two_webhooks(cluster, "--webhook-namespace=kube-public"):
        rounds = [_measure_round(cluster, chosen.pods, chosen.seconds) for _ in range(chosen.rounds)]
    quota_s, budget_s = map(statistics.median, zip(*rounds, strict=True))
    print("| ResourceQuota, s | Budget, s | Ratio |\n|---|---|---|")
    print(f"| {quota_s:.1f} | {budget_s:.1f} | {budget_s / quota_s:.2f} |\n")
    print(targets.at_most("the ratio", budget_s / quota_s, target=_TARGET))
    sys.exit(budget_s / quota_s > _TARGET)


def _measure_round(cluster: Cluster, pods: int, run_s: float) -> list[float]:
    times_s = []
    for limit in (limit_by_quota, limit_by_budget):
        with new_site(cluster) as site:
            add_idle_node(site)
            limits = limit(site, 2)
            began_s = time.monotonic()
            create_job(site, limits, pods=pods)
            run_pods(site, count=pods, run_s=run_s, timeout_s=_TIMEOUT_S)
            times_s.append(time.monotonic() - began_s)
    return times_s


if __name__ == "__main__":
    main()
