"""What a Job far beyond its GPU budget costs the shares of another namespace, and how busy it keeps that budget. Requires root.

The budget has room for four pods. The control is the same Job with `nvidia.com/gpu` under a ResourceQuota, at the same time. A
third namespace meanwhile creates a pod with a share every two seconds. The control plane is real, with Kubernetes' default client
limits and two replicas of the webhook. The exit status is 1 if a target is missed.
"""

import argparse
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from on_cluster import running_cluster

from vgpu_benchmark import targets
from vgpu_simulator.cluster.api import Object
from vgpu_testkit.cluster.fan_out import (
    add_idle_node,
    count_succeeded,
    create_job,
    limit_by_budget,
    limit_by_quota,
    time_share,
    time_shares,
)
from vgpu_testkit.cluster.packing import Site, new_site
from vgpu_testkit.cluster.vgpu.webhook import two_webhooks

_ROOM_PODS = 4
_TARGET_WAIT_S, _TARGET_LATE_WAIT_S, _TARGET_RATIO = 10.0, 2.0, 0.85


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pods", type=int, default=1000, help="the completions and parallelism of all Jobs in a namespace")
    parser.add_argument("--jobs", type=int, default=1, help="how many Jobs those pods are divided among")
    parser.add_argument("--seconds", type=float, default=5.0, help="how long each pod runs")
    parser.add_argument("--minutes", type=float, default=4.0, help="how long to measure")
    options = parser.parse_args()
    if not 1 <= options.jobs <= options.pods or options.minutes <= 0:
        parser.error("--jobs must be from 1 to --pods, and --minutes above 0")
    with running_cluster("2") as cluster, two_webhooks(cluster, "--webhook-namespace=kube-public"), ExitStack() as stack:
        sites = [stack.enter_context(new_site(cluster)) for _ in range(3)]
        for site in sites:
            add_idle_node(site)
        are_met = _measure(*sites, options=options)
    sys.exit(not are_met)


def _measure(budget: Site, quota: Site, neighbor: Site, *, options: argparse.Namespace) -> bool:
    """Prints the figures, and returns whether they meet their targets."""
    jobs = (budget, limit_by_budget(budget, _ROOM_PODS)), (quota, limit_by_quota(quota, _ROOM_PODS))
    before_s = min(time_share(neighbor) for _ in range(3))
    began_s, duration_s = time.monotonic(), 60 * options.minutes
    with ThreadPoolExecutor(2 * len(jobs)) as threads:
        creations = [threads.submit(_create_jobs, site, limits, options) for site, limits in jobs]
        runs = [
            threads.submit(count_succeeded, site.api, f"{site.pods}?", options.seconds, began_s + duration_s) for site, _ in jobs
        ]
        early_s = max(time_shares(neighbor, began_s + duration_s / 4))
        late_s = max(time_shares(neighbor, began_s + duration_s))
    for creation in creations:
        creation.result()
    by_budget, by_quota = (run.result() for run in runs)
    ratio = by_budget / max(by_quota, 1)
    print(f"Before the Job, a share in another namespace is bound after {before_s:.2f} s.")
    print(targets.at_most("its longest wait in the first quarter, s", early_s, target=_TARGET_WAIT_S))
    print(targets.at_most("its longest wait after that, s", late_s, target=_TARGET_LATE_WAIT_S))
    print(f"Pods that succeeded: {by_budget} under the budget, and {by_quota} under the quota.")
    verdict = targets.verdict(is_met=ratio >= _TARGET_RATIO)
    print(f"Target for their ratio: at least {_TARGET_RATIO}. Measured: {ratio:.2f}, {verdict}.")
    return early_s <= _TARGET_WAIT_S and late_s <= _TARGET_LATE_WAIT_S and ratio >= _TARGET_RATIO


def _create_jobs(site: Site, limits: Object, options: argparse.Namespace) -> None:
    for number in range(options.jobs):
        create_job(site, limits, pods=options.pods // options.jobs, name=f"sweep-{number}")


if __name__ == "__main__":
    main()
