"""The scheduler's cost on a large cluster: by its settings and the slice layout, with node hints, and behind a long queue.

    python large_scheduling.py hints [--nodes 1000] [--pods 200] [--shares-only] [--release 1.37]
    python large_scheduling.py settings [--nodes 1000] [--pods 20] [--shares-only] [--release 1.37]
    python large_scheduling.py queue [--nodes 100] [--pods 5000] [--rates 0 23 88] [--release 1.37]

The control plane and the webhook are real, with packing. Four fifths of the nodes are full of shares, and the others are empty.
"""

from __future__ import annotations

import argparse
import mmap
import signal
import statistics
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from threading import Event

from vgpu_benchmark import targets
from vgpu_benchmark.samples import cpu_ms
from vgpu_placement import documents
from vgpu_placement.control_plane import ControlPlane, control_plane
from vgpu_placement.installation import PODS, enable_hints, install
from vgpu_placement.scenarios import CLAIMS, SHARE, Scenarios
from vgpu_placement.scheduling import scheduling
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.components import Component
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE, find_programs
from vgpu_simulator.polling import wait_until
from vgpu_state import driver

_SHARES_PER_NODE = 24
_IGNORE_TERMS = {"name": "InterPodAffinity", "args": {"ignorePreferredTermsOfExistingPods": True}}
_SETTINGS: dict[str, Object] = {
    "default": {},
    "percentageOfNodesToScore: 1": {"percentageOfNodesToScore": 1},
    "ignorePreferredTermsOfExistingPods": {"profiles": [{"pluginConfig": [_IGNORE_TERMS]}]},
}
_WITHOUT_GPU = {"containers": [{"name": "main", "image": "never-pulled"}]}
_WRITES_S, _LONGEST_WAIT_S = 17, 30
_PROBES, _WARM_UP_PODS = 9, 5
_TARGET_HINTS_RATIO = 0.1
_TARGET_WAIT_RATIO = 2  # for the second of the default rates
_NAMES = (f"pod-{number}" for number in count())


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("scenario", choices=("hints", "settings", "queue"))
    parser.add_argument("--nodes", type=int)
    parser.add_argument("--pods", type=int)
    parser.add_argument("--rates", type=int, nargs="+", default=[0, 23, 88], help="usage updates per second")
    parser.add_argument("--shares-only", action="store_true")
    parser.add_argument("--release", default=DEFAULT_RELEASE)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cluster is stopped
    is_queue = options.scenario == "queue"
    nodes = options.nodes or (100 if is_queue else 1000)
    with _cluster(options, nodes) as (plane, webhook):
        if options.scenario == "hints":
            _measure_hints(plane, webhook, pods=options.pods or 200)
        elif is_queue:
            _measure_queue(plane, pods=options.pods or 5000, rates=options.rates)
        else:
            _measure_settings(plane, pods=options.pods or 20)


@contextmanager
def _cluster(options: argparse.Namespace, nodes: int) -> Iterator[tuple[ControlPlane, Component]]:
    programs = find_programs()[options.release]
    offer = documents.SHARES_ONLY if options.shares_only else documents.DEFAULT_OFFER
    full = Scenarios(programs=programs, has_packing=True).node_with_shares(offer, _SHARES_PER_NODE)
    empty = {documents.node_name(number) for number in range(nodes * 4 // 5, nodes)}
    stored = (
        one
        for one in documents.copies(full, nodes=nodes)
        if one["kind"] in ("Node", "ResourceSlice") or one["metadata"]["name"][: len(documents.node_name(0))] not in empty
    )
    with control_plane(programs, stored) as plane:
        webhook = install(plane, [SHARE], has_packing=True)
        print(f"Kubernetes {programs.version}, {nodes} nodes", flush=True)
        yield plane, webhook


def _measure_hints(plane: ControlPlane, webhook: Component, *, pods: int) -> None:
    without_ms = _burst_cpu_ms(plane, pods, "without hints")
    enable_hints(plane, webhook)
    print(targets.at_most("hints ÷ none", _burst_cpu_ms(plane, pods, "with hints") / without_ms, target=_TARGET_HINTS_RATIO))


def _burst_cpu_ms(plane: ControlPlane, pods: int, name: str) -> float:
    """The CPU time of the scheduler and the webhook per share, from admission to binding."""
    pids = plane.pid("kube-scheduler"), plane.pid("webhook")
    with scheduling(plane.api) as scheduler:
        scheduler.place({next(_NAMES): SHARE for _ in range(_WARM_UP_PODS)})
        began_s, before_ms = time.monotonic(), [cpu_ms(one) for one in pids]
        decided = scheduler.place({next(_NAMES): SHARE for _ in range(pods)})
        took_s = time.monotonic() - began_s
        scheduler_ms, webhook_ms = ((cpu_ms(one) - before) / pods for one, before in zip(pids, before_ms, strict=True))
    _check_scheduled(decided)
    nodes = {one["spec"]["nodeName"] for one in decided}
    rss_mib = int(Path(f"/proc/{pids[1]}/statm").read_text().split()[1]) * mmap.PAGESIZE >> 20
    print(
        f"{name}: CPU per share: scheduler {scheduler_ms:.0f} ms, webhook {webhook_ms:.1f} ms; {pods / took_s:.1f} pods a second "
        f"on {len(nodes)} nodes; the webhook's RSS is {rss_mib} MiB",
        flush=True,
    )
    return scheduler_ms + webhook_ms


def _measure_settings(plane: ControlPlane, *, pods: int) -> None:
    share = documents.pod_spec(SHARE)
    for name, setting in _SETTINGS.items():
        if setting:
            plane.restart_scheduler(setting)
        _cpu_ms_per_pod(plane, share, _WARM_UP_PODS)
        found = {"a share": _cpu_ms_per_pod(plane, share, pods), "no GPU": _cpu_ms_per_pod(plane, _WITHOUT_GPU, 5 * pods)}
        print(f"{name}: scheduler CPU per pod: {', '.join(f'{what} {ms:.1f} ms' for what, ms in found.items())}", flush=True)


def _cpu_ms_per_pod(plane: ControlPlane, spec: Object, pods: int) -> float:
    """A scheduling gate releases the pods as one burst. They are deleted afterwards."""
    api, gated = plane.api, {**spec, "schedulingGates": [{"name": "example.com/benchmark"}]}
    paths = [f"{PODS}/{_create(plane, gated)}" for _ in range(pods)]
    with scheduling(api) as scheduler:
        before_ms = cpu_ms(plane.pid("kube-scheduler"))
        for path in paths:
            api.patch(path, {"spec": {"schedulingGates": None}})
        decided = scheduler.take_decisions(pods)
        used_ms = cpu_ms(plane.pid("kube-scheduler")) - before_ms
    _check_scheduled(decided)
    for path in paths:
        api.delete(path, grace_s=0)
    return used_ms / pods


def _check_scheduled(pods: list[Object]) -> None:
    if not all("nodeName" in one["spec"] for one in pods):
        raise SystemExit("a pod is unschedulable, so the figure would be wrong")


def _measure_queue(plane: ControlPlane, *, pods: int, rates: list[int]) -> None:
    api = plane.api
    claims = api.get(f"{CLAIMS}?limit=500")["items"]
    missing = {"devices": {"requests": [{"name": "gpu", "exactly": {"deviceClassName": "missing"}}]}}
    api.create(CLAIMS, {"metadata": {"name": "never"}, "spec": missing})
    waiting = {**_WITHOUT_GPU, "resourceClaims": [{"name": "gpu", "resourceClaimName": "never"}]}
    with ThreadPoolExecutor(8) as clients:
        *_, last = clients.map(lambda name: _create(plane, waiting, name), [next(_NAMES) for _ in range(pods)])
    wait_until(lambda: "conditions" in api.get(f"{PODS}/{last}")["status"], "the scheduler has tried all pods", timeout_s=600)
    _wait_s(plane)
    waits = []
    for rate in rates:
        waits.append(_wait_behind_writes_s(plane, claims, rate))
        print(f"{pods} Pending pods, {rate} updates a second: a new pod waits {waits[-1]:.2f} s", flush=True)
    if len(waits) > 1:
        print(targets.at_most(f"the wait at {rates[1]} updates ÷ at {rates[0]}", waits[1] / waits[0], target=_TARGET_WAIT_RATIO))


def _wait_behind_writes_s(plane: ControlPlane, claims: list[Object], rate: int) -> float:
    def write(number: int) -> None:
        claim = claims[number % len(claims)]
        (result,) = claim["status"]["allocation"]["devices"]["results"]
        entry = {key: result[key] for key in ("pool", "device", "shareID")} | {"driver": driver.NAME, "data": {"at": time.time()}}
        plane.api.patch(f"{CLAIMS}/{claim['metadata']['name']}/status", {"status": {"devices": [entry]}})

    with _at_rate(write, rate):
        time.sleep(_WRITES_S if rate else 1)
        waits = [_wait_s(plane)]
        while len(waits) < _PROBES and sum(waits) < _LONGEST_WAIT_S:
            waits.append(_wait_s(plane))
        return statistics.median(waits)


@contextmanager
def _at_rate(call: Callable[[int], None], per_s: int) -> Iterator[None]:
    done, began_s, clients = Event(), time.monotonic(), 4

    def repeat(first: int) -> None:
        for number in count(first, clients):
            if not per_s or done.wait(began_s + number / per_s - time.monotonic()):
                return
            call(number)

    with ThreadPoolExecutor(clients) as threads:
        results = threads.map(repeat, range(clients))
        try:
            yield
        finally:
            done.set()
            list(results)


def _wait_s(plane: ControlPlane) -> float:
    """From the creation of a pod with a share to its binding. A stalled scheduler may never get to it, so there is a limit."""
    began_s = time.monotonic()
    path = f"{PODS}/{_create(plane, documents.pod_spec(SHARE))}"
    while "nodeName" not in plane.api.get(path)["spec"] and time.monotonic() < began_s + _LONGEST_WAIT_S:
        time.sleep(0.01)
    return time.monotonic() - began_s


def _create(plane: ControlPlane, spec: Object, name: str = "") -> str:
    return str(plane.api.create(PODS, {"metadata": {"name": name or next(_NAMES)}, "spec": spec})["metadata"]["name"])


if __name__ == "__main__":
    main()
