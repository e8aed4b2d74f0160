"""What the large Jobs of many teams cost another team's shares, and how busy they keep their GPU budgets. Requires root.

Each budget has room for four pods. The control runs first, in a cluster of its own: the same Jobs with a parallelism of four, and
no budget. One more namespace creates a pod with a share every two seconds. The control plane is real, with Kubernetes' default
client limits and two replicas of the webhook. The exit status is 1 if a target is missed.
"""

import argparse
import re
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import NamedTuple

from on_cluster import running_cluster

from vgpu_benchmark import targets
from vgpu_simulator.cluster.api import Api
from vgpu_testkit.cluster.fan_out import add_idle_node, count_succeeded, create_job, limit_by_budget, time_shares
from vgpu_testkit.cluster.packing import new_site
from vgpu_testkit.cluster.vgpu.webhook import two_webhooks

_ROOM_PODS = 4
_TARGET_WAIT_S, _TARGET_RATIO = 10.0, 0.85
_JOB_PODS = "/api/v1/pods?labelSelector=job-name&"


class _Run(NamedTuple):
    succeeded: int
    waits_s: list[float]
    created_claims: int
    denied_claims: int


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--teams", type=int, default=10, help="how many namespaces start a Job")
    parser.add_argument("--pods", type=int, default=100, help="the completions and parallelism of each Job")
    parser.add_argument("--seconds", type=float, default=20.0, help="how long each pod runs")
    parser.add_argument("--minutes", type=float, default=1.5, help="how long to measure each of the two runs")
    options = parser.parse_args()
    if min(options.teams, options.pods, options.minutes) <= 0:
        parser.error("--teams, --pods and --minutes must be above 0")
    print("| Limited by | Succeeded pods | Median and longest wait, s | Claims created and denied |\n|---|---|---|---|")
    runs = []
    for limit in ("parallelism", "budget"):
        runs.append(run := _measure(limit, options))
        waits = f"{statistics.median(run.waits_s):.1f} and {max(run.waits_s):.1f}"
        print(f"| {limit} | {run.succeeded} | {waits} | {run.created_claims} and {run.denied_claims} |", flush=True)
    control, budget = runs
    ratio = budget.succeeded / max(control.succeeded, 1)
    print(targets.at_most("the other team's longest wait, s", max(budget.waits_s), target=_TARGET_WAIT_S))
    verdict = targets.verdict(is_met=ratio >= _TARGET_RATIO)
    print(f"Pods that succeeded. Target for their ratio: at least {_TARGET_RATIO}. Measured: {ratio:.2f}, {verdict}.")
    sys.exit(max(budget.waits_s) > _TARGET_WAIT_S or ratio < _TARGET_RATIO)


def _measure(limit: str, options: argparse.Namespace) -> _Run:
    with running_cluster("2") as cluster, two_webhooks(cluster, "--webhook-namespace=kube-public"), ExitStack() as stack:
        neighbor, *teams = sites = [stack.enter_context(new_site(cluster)) for _ in range(1 + options.teams)]
        for site in sites:
            add_idle_node(site)
        limits, parallelism = {"manager.nvidia.com/memory": "10Gi"}, _ROOM_PODS
        if limit == "budget":
            parallelism = options.pods
            for site in teams:
                limit_by_budget(site, _ROOM_PODS)
        end_s = time.monotonic() + 60 * options.minutes
        for site in teams:
            create_job(site, limits, pods=options.pods, parallelism=parallelism)
        with ThreadPoolExecutor(1) as threads:
            succeeded = threads.submit(count_succeeded, cluster.api, _JOB_PODS, options.seconds, end_s)
            waits_s = time_shares(neighbor, end_s)
        return _Run(succeeded.result(), waits_s, _count_claims(cluster.api, 201), _count_claims(cluster.api, 403))


def _count_claims(api: Api, status: int) -> int:
    """Returns how many requests to create a claim have had this HTTP status."""
    pattern = rf'^apiserver_request_total\{{code="{status}".*resource="resourceclaims".*verb="POST".* (\d+)$'
    return sum(map(int, re.findall(pattern, api.call("GET", "/metrics"), re.MULTILINE)))


if __name__ == "__main__":
    main()
