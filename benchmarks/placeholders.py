"""The controller's API writes and CPU time behind a queue of waiting shares. Requires root.

The cluster serves Karpenter's API, but no autoscaler runs, as if its pool were at its limit. The renewals of the Lease do not
count. The exit status is 1 if the controller writes anything after the placeholders have settled.
"""

from __future__ import annotations

import argparse
import random
import sys
import time
from contextlib import ExitStack

from on_cluster import running_cluster

from vgpu_benchmark import samples, targets
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_testkit.autoscaling import controller
from vgpu_testkit.autoscaling.workloads import submit
from vgpu_testkit.cluster.crds import custom_resources
from vgpu_testkit.cluster.packing import Site
from vgpu_testkit.kubectl.scheduling import share

_SIZES_GIB = (4, 8, 20, 40)
_SETTLED_S = 15.0  # without a write
_MOVES = 10


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pods", type=int, default=1000, help="the length of the queue")
    parser.add_argument("--seconds", type=float, default=60, help="how long the settled queue is observed")
    chosen = parser.parse_args()
    with running_cluster("2") as cluster, controller.installed(cluster):
        paths = _fill(Site(cluster, ExitStack()), chosen.pods)  # the pods go with the cluster
        with (
            custom_resources(cluster, "karpenter.sh", "NodeClaim"),
            controller.running_controller(cluster, "--autoscaled-gpu-memory=80Gi", timers={}) as process,
        ):
            wait_until(lambda: controller.placeholders(cluster), "the first placeholder exists", timeout_s=300)
            settled, settled_ms = _settle(cluster), samples.cpu_ms(process.pid)
            count, gpus = len(controller.placeholders(cluster)), controller.requested_gpus(cluster)
            time.sleep(chosen.seconds)
            idle, idle_ms = _writes(cluster) - settled, samples.cpu_ms(process.pid) - settled_ms
            for path in paths[:_MOVES]:
                cluster.api.delete(path)
                time.sleep(2)
            moved, rss_mib = _settle(cluster) - settled - idle, samples.rss_mib(process.pid)
    print(f"{chosen.pods} shares have {count} placeholders for {gpus} GPUs. The controller's RSS is {rss_mib:.0f} MiB.\n")
    print("| Phase | Writes | CPU time, ms |\n|---|---|---|")
    print(f"| From the start until they settle | {settled} | {settled_ms:.0f} |")
    print(f"| The next {chosen.seconds:g} s | {idle} | {idle_ms:.0f} |")
    print(f"| The {_MOVES} oldest pods leave, one by one | {moved} | |\n")
    print(targets.at_most("the writes behind a settled queue", idle, target=0))
    sys.exit(idle > 0)


def _fill(site: Site, count: int) -> list[str]:
    """Returns the paths of the pods, once the scheduler has tried them all."""
    for gib in _SIZES_GIB:
        site.add_template(f"gib-{gib}", share(gib, 10))
    paths = [path for gib in random.Random(1).choices(_SIZES_GIB, k=count) for path in submit(site, f"gib-{gib}")]
    site.api.wait_for(paths[-1], lambda pod: {"conditions", "resourceClaimStatuses"} <= pod["status"].keys(), timeout_s=600)
    return paths


def _settle(cluster: Cluster) -> int:
    """Returns the number of writes so far, once it has stopped growing."""
    before = -1
    while (writes := _writes(cluster)) != before:
        before = writes
        time.sleep(_SETTLED_S)
    return writes


def _writes(cluster: Cluster) -> int:
    own = (event for event in cluster.audit_events() if event["user"]["username"] == controller.USER)
    return sum(event["objectRef"]["resource"] != "leases" for event in own)


if __name__ == "__main__":
    main()
