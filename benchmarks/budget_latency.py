"""The time to schedule a Job of shares in a namespace with a GPU budget, as a ratio to one without, behind a slow API server.

    python budget_latency.py [--pods 100] [--delays-ms 0 100 400 1000] [--rounds 3] [--plain-pods 1000] [--release 1.37]

The control plane and two webhook replicas are real, with the shipped entries. A proxy delays each request of the webhook, but
not the events of its watches.

It then measures the webhook's CPU time for such a Job under a ResourceQuota, beside --plain-pods pods without a GPU and beside
none. `--delays-ms` without a value runs only that. The exit status is 1 if a target is missed.
"""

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

from vgpu_benchmark import samples, targets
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
_QUOTA_TARGET_RATIO = 1.5
_REPLICAS = ("webhook-0", "webhook-1")
_LONGEST_S = 180.0  # the target for any delay
_SHARES_PER_NODE = 10 * GPUS_PER_NODE
_WARM_UP_PODS = 7
_CONTAINER = {"name": "main", "image": "never-pulled", "resources": {"limits": {"manager.nvidia.com/memory": "1Gi"}}}
_POD = {"restartPolicy": "Never", "containers": [_CONTAINER]}
_NAMESPACES = (f"team-{number}" for number in count())


@dataclass(frozen=True, slots=True, kw_only=True)
class _Run:
    """One Job. `requests` and `cpu_ms` are the webhook's."""

    seconds: float
    unscheduled: int
    failed_reviews: int
    requests: int
    cpu_ms: float


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--pods", type=int, default=100)
    parser.add_argument("--delays-ms", type=int, nargs="*", default=[0, 100, 400, 1000])
    parser.add_argument("--rounds", type=int, default=3, help="the Jobs of each kind per delay; the median time counts")
    parser.add_argument("--plain-pods", type=int, default=1000)
    parser.add_argument("--release", default=DEFAULT_RELEASE)
    options = parser.parse_args()
    if min(options.pods, options.rounds) < 1 or min([options.plain_pods, *options.delays_ms]) < 0:
        parser.error("--pods and --rounds must be at least 1, and --delays-ms and --plain-pods at least 0")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cluster is stopped
    programs, budget = find_programs()[options.release], {"manager.nvidia.com/gpu-memory-budget": f"{2 * options.pods}Gi"}
    with control_plane(programs) as plane:
        link = _start_webhooks(plane)
        add_nodes(plane.api, options.pods // _SHARES_PER_NODE + 2, DEFAULT_NODE, documents.DEFAULT_OFFER)
        _run_job(plane, link, _create_namespace(plane.api, budget), min(_WARM_UP_PODS, options.pods))
        print(f"Kubernetes {programs.version}, {options.pods} pods\n")
        print("| Delay | Without a budget | With one | Ratio | Failed reviews | The webhook's requests | Target |")
        print("|---|---|---|---|---|---|---|", flush=True)
        are_met = []
        for delay_ms in options.delays_ms:
            link.delay_s = delay_ms / 1000
            namespaces = (_create_namespace(plane.api, labels) for labels in ({}, budget) * options.rounds)
            runs = [_run_job(plane, link, namespace, options.pods) for namespace in namespaces]
            are_met.append(_report(delay_ms, control=runs[::2], limited=runs[1::2]))
        link.delay_s = 0
        are_met.append(_compare_quotas(plane, link, options))
    sys.exit(not all(are_met))


def _start_webhooks(plane: ControlPlane) -> Proxy:
    """Starts two replicas, and returns their proxy to the API server. A second proxy takes the place of their Service."""
    replicas = [Replica(name=name, is_patient=False, kubeconfig="delayed") for name in _REPLICAS]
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


def _compare_quotas(plane: ControlPlane, link: Proxy, options: argparse.Namespace) -> bool:
    """Prints the CPU time of a share under a quota, without and with plain pods. Returns whether the ratio meets its target."""
    api, hard = plane.api, {"requests.manager.nvidia.com/memory": f"{2 * options.pods}Gi"}
    empty, busy = _create_namespace(api, {}), _create_namespace(api, {})
    plain = {"nodeName": "without-gpus", "containers": [{"name": "main", "image": "never-pulled"}]}
    for number in range(options.plain_pods):
        api.create(f"/api/v1/namespaces/{busy}/pods", {"metadata": {"name": f"plain-{number}"}, "spec": plain})
    for namespace in (empty, busy):
        quotas = f"/api/v1/namespaces/{namespace}/resourcequotas"
        api.create(quotas, {"metadata": {"name": "gpus"}, "spec": {"hard": hard}})
        api.wait_for(f"{quotas}/gpus", lambda quota: "used" in quota["status"])  # the webhook has seen it
    runs = [_run_job(plane, link, namespace, options.pods) for namespace in (empty, busy) * options.rounds]
    alone_ms, beside_ms = (statistics.median(run.cpu_ms for run in runs[first::2]) / options.pods for first in (0, 1))
    print(
        f"\nCPU time of a share under a quota: {alone_ms:.1f} ms, and {beside_ms:.1f} ms beside {options.plain_pods} plain pods"
    )
    print(targets.at_most("the ratio", beside_ms / alone_ms, target=_QUOTA_TARGET_RATIO))
    if unscheduled := sum(run.unscheduled for run in runs):
        print(f"{unscheduled} pods were not scheduled within {_LONGEST_S:g} s")
    return beside_ms / alone_ms <= _QUOTA_TARGET_RATIO and not unscheduled


def _create_namespace(api: Api, labels: Object) -> str:
    name = next(_NAMESPACES)
    api.create("/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})
    api.wait_for(f"/api/v1/namespaces/{name}/serviceaccounts/default", bool)
    return name


def _run_job(plane: ControlPlane, link: Proxy, namespace: str, pods: int) -> _Run:
    """Runs a Job, and frees its GPUs afterwards."""
    api = plane.api
    jobs = f"/apis/batch/v1/namespaces/{namespace}/jobs"
    claims = f"/apis/resource.k8s.io/v1/namespaces/{namespace}/resourceclaims"
    path = f"/api/v1/namespaces/{namespace}"
    failures, requests, cpu_ms = _count_failed_reviews(plane), link.requests, _webhook_cpu_ms(plane)
    job = api.create(jobs, {"metadata": {"name": "shares"}, "spec": {"parallelism": pods, "template": {"spec": _POD}}})
    began_s = time.monotonic()
    scheduled = _wait_scheduled(api, f"{path}/pods", pods, since=job["metadata"]["resourceVersion"])
    run = _Run(
        seconds=time.monotonic() - began_s,
        unscheduled=pods - scheduled,
        failed_reviews=_count_failed_reviews(plane) - failures,
        requests=link.requests - requests,
        cpu_ms=_webhook_cpu_ms(plane) - cpu_ms,
    )
    api.delete(f"{jobs}/shares?propagationPolicy=Background")
    for collection in (f"{path}/pods?labelSelector=job-name&gracePeriodSeconds=0", claims):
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
    api.delete(collection)
    return not api.get(collection)["items"]


def _webhook_cpu_ms(plane: ControlPlane) -> float:
    return sum(samples.cpu_ms(plane.pid(name)) for name in _REPLICAS)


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
