"""The time to schedule a Job of shares in a namespace with a GPU budget, as a ratio to one without, behind a slow API server.

    python budget_latency.py [--pods 100] [--delays-ms 0 100 400 1000] [--rounds 3] [--release 1.37]

The control plane and two webhook replicas are real, with the shipped entries. A proxy delays each request of the webhook, but
not the events of its watches. The exit status is 1 if a target is missed.
"""

from __future__ import annotations

import argparse
import signal
import statistics
import sys
import time
from collections.abc import Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from itertools import count

from vgpu_benchmark import targets
from vgpu_placement import documents
from vgpu_placement.control_plane import ControlPlane, control_plane
from vgpu_placement.installation import PODS, Replica, install_short_form
from vgpu_placement.proxy import Proxy, start_proxy
from vgpu_placement.scheduling import add_nodes
from vgpu_placement.trace import DEFAULT_NODE, GPUS_PER_NODE
from vgpu_simulator.cluster import config
from vgpu_simulator.cluster.api import Api, ApiError, Object
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE, find_programs
from vgpu_simulator.polling import wait_until

_TARGET_RATIOS = {0: 1.5, 100: 2.0, 400: 3.0}  # by the delay in ms
_LONGEST_S = 180.0  # the target for any delay
_SHARES_PER_NODE = 10 * GPUS_PER_NODE
_WARM_UP_PODS = 7
_CONTAINER = {"name": "main", "image": "never-pulled", "resources": {"limits": {"manager.nvidia.com/memory": "1Gi"}}}
_POD = {"restartPolicy": "Never", "containers": [_CONTAINER]}
_NAMESPACES = (f"team-{number}" for number in count())


@dataclass(frozen=True, slots=True, kw_only=True)
class _Run:
    """One Job. `requests` are the webhook's."""

    seconds: float
    unscheduled: int
    failed_reviews: int
    requests: int


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--pods", type=int, default=100)
    parser.add_argument("--delays-ms", type=int, nargs="+", default=[0, 100, 400, 1000])
    parser.add_argument("--rounds", type=int, default=3, help="the Jobs of each kind per delay; the median time counts")
    parser.add_argument("--release", default=DEFAULT_RELEASE)
    options = parser.parse_args()
    if min(options.pods, options.rounds) < 1 or min(options.delays_ms) < 0:
        parser.error("--pods and --rounds must be at least 1, and --delays-ms at least 0")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cluster is stopped
    programs, budget = find_programs()[options.release], {"manager.nvidia.com/gpu-memory-budget": f"{2 * options.pods}Gi"}
    with control_plane(programs) as plane:
        link = _start_webhooks(plane)
        add_nodes(plane.api, options.pods // _SHARES_PER_NODE + 2, DEFAULT_NODE, documents.DEFAULT_OFFER)
        _run_job(plane, link, budget, min(_WARM_UP_PODS, options.pods))
        print(f"Kubernetes {programs.version}, {options.pods} pods\n")
        print("| Delay | Without a budget | With one | Ratio | Failed reviews | The webhook's requests | Target |")
        print("|---|---|---|---|---|---|---|", flush=True)
        are_met = []
        for delay_ms in options.delays_ms:
            link.delay_s = delay_ms / 1000
            runs = [_run_job(plane, link, labels, options.pods) for _ in range(options.rounds) for labels in ({}, budget)]
            are_met.append(_report(delay_ms, control=runs[::2], limited=runs[1::2]))
    sys.exit(not all(are_met))


def _start_webhooks(plane: ControlPlane) -> Proxy:
    """Starts two replicas, and returns their proxy to the API server. A second proxy takes the place of their Service."""
    replicas = [Replica(name=f"webhook-{number}", is_patient=False, kubeconfig="delayed") for number in range(2)]
    link, service = start_proxy([plane.api_port], plane.certificates), start_proxy([replica.port for replica in replicas])
    plane.kubeconfig("delayed").write_text(config.kubeconfig(plane.certificates, "admin", f"https://127.0.0.1:{link.port}"))
    install_short_form(plane, Replica(name="service", is_patient=False, port=service.port))
    for replica in replicas:
        replica.run(plane)
    wait_until(lambda: _converts(plane.api), "the API server calls the webhook")
    return link


def _converts(api: Api) -> bool:
    try:
        return "resourceClaims" in api.create(f"{PODS}?dryRun=All", {"metadata": {"name": "probe"}, "spec": _POD})["spec"]
    except ApiError:
        return False


def _run_job(plane: ControlPlane, link: Proxy, labels: Object, pods: int) -> _Run:
    """Runs a Job in a new namespace with these labels, and frees its GPUs afterwards."""
    api, namespace = plane.api, next(_NAMESPACES)
    jobs = f"/apis/batch/v1/namespaces/{namespace}/jobs"
    claims = f"/apis/resource.k8s.io/v1/namespaces/{namespace}/resourceclaims"
    path = f"/api/v1/namespaces/{namespace}"
    api.create("/api/v1/namespaces", {"metadata": {"name": namespace, "labels": labels}})
    api.wait_for(f"{path}/serviceaccounts/default", bool)
    failures, requests = _count_failed_reviews(plane), link.requests
    job = api.create(jobs, {"metadata": {"name": "shares"}, "spec": {"parallelism": pods, "template": {"spec": _POD}}})
    began_s = time.monotonic()
    scheduled = _wait_scheduled(api, f"{path}/pods", pods, since=job["metadata"]["resourceVersion"])
    run = _Run(
        seconds=time.monotonic() - began_s,
        unscheduled=pods - scheduled,
        failed_reviews=_count_failed_reviews(plane) - failures,
        requests=link.requests - requests,
    )
    api.delete(f"{jobs}/shares?propagationPolicy=Background")
    for collection in (f"{path}/pods", claims):
        wait_until(partial(_is_emptied, api, collection), f"{collection} is empty", timeout_s=_LONGEST_S)
    return run


def _wait_scheduled(api: Api, path: str, pods: int, *, since: str) -> int:
    """Returns how many pods have a node, when all have one or the time is up."""
    scheduled, end_s = set(), time.monotonic() + _LONGEST_S
    with suppress(TimeoutError), closing(api.watch(path, since=since, timeout_s=_LONGEST_S)) as events:
        for event in events:
            if "nodeName" in event["object"].get("spec", ()):
                scheduled.add(event["object"]["metadata"]["name"])
            if len(scheduled) == pods or time.monotonic() > end_s:
                break
    return len(scheduled)


def _is_emptied(api: Api, collection: str) -> bool:
    """Deletes the objects, because the control plane has no garbage collector. Returns whether they are gone."""
    api.delete(collection, grace_s=0)
    return not api.get(f"{collection}?limit=1")["items"]


def _count_failed_reviews(plane: ControlPlane) -> int:
    """Counts the reviews that timed out in the webhook or in the API server, or failed otherwise."""
    return (plane.root / "kube-apiserver.log").read_text().count("Failed calling webhook")


def _report(delay_ms: int, *, control: Sequence[_Run], limited: Sequence[_Run]) -> bool:
    """Prints a row of the table, and returns whether it meets its target."""
    control_s, limited_s = (statistics.median(run.seconds for run in runs) for runs in (control, limited))
    requests = " and ".join(str(statistics.median_low(run.requests for run in runs)) for runs in (control, limited))
    ratio, failed = limited_s / control_s, sum(run.failed_reviews for run in limited)
    is_met = all(not run.unscheduled and run.seconds <= _LONGEST_S for run in (*control, *limited))
    target = f"All pods within {_LONGEST_S:g} s"
    if delay_ms in _TARGET_RATIOS:
        target = f"At most {_TARGET_RATIOS[delay_ms]:g}{'' if delay_ms else ', and no failed review'}"
        is_met = is_met and ratio <= _TARGET_RATIOS[delay_ms] and (delay_ms > 0 or not failed)
    cells = (f"{delay_ms} ms", f"{control_s:.1f} s", f"{limited_s:.1f} s", f"{ratio:.2f}", str(failed), requests)
    print(f"| {' | '.join(cells)} | {target}: {targets.verdict(is_met=is_met)} |", flush=True)
    return is_met


if __name__ == "__main__":
    main()
