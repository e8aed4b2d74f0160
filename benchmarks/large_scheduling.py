"""The scheduler's cost on a large cluster: by its settings and the slice layout, with node hints, and behind a long queue.

    python large_scheduling.py hints [--nodes 1000] [--pods 200] [--shares-only] [--patient] [--release 1.37]
    python large_scheduling.py settings [--nodes 1000] [--pods 20] [--shares-only] [--release 1.37]
    python large_scheduling.py queue [--nodes 100] [--pods 5000] [--rates 0 23 88] [--release 1.37]

The control plane and the webhook are real, with packing. Four fifths of the nodes are full of shares, and the others are empty.
`hints` compares single pods and bursts with nvidia.com/gpu on a cluster without the driver, for both layouts of the slices.
"""

import argparse
import signal
import statistics
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from itertools import count
from threading import Event

from vgpu_benchmark import targets
from vgpu_benchmark.samples import cpu_ms
from vgpu_dra.slices.policy.devices import PublishedDevices
from vgpu_placement import documents
from vgpu_placement.control_plane import RAISED_QPS, ControlPlane, control_plane
from vgpu_placement.costs import Cost, CostMeter, check_scheduled
from vgpu_placement.installation import PODS, Replica, enable_hints, install
from vgpu_placement.scenarios import CLAIMS, SHARE, Scenarios
from vgpu_placement.scheduling import scheduling
from vgpu_placement.trace import DEFAULT_NODE, GPUS_PER_NODE
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE, Programs, find_programs
from vgpu_simulator.polling import wait_until
from vgpu_state import driver

_SHARES_PER_NODE = 24
_LAYOUTS = {"Shares and whole GPUs": documents.DEFAULT_OFFER, "Shares only": documents.SHARES_ONLY}
_IGNORE_TERMS = {"name": "InterPodAffinity", "args": {"ignorePreferredTermsOfExistingPods": True}}
_SETTINGS: dict[str, Object] = {
    "default": {},
    "percentageOfNodesToScore: 1": {"percentageOfNodesToScore": 1},
    "ignorePreferredTermsOfExistingPods": {"profiles": [{"pluginConfig": [_IGNORE_TERMS]}]},
}
_WITHOUT_GPU = {"containers": [{"name": "main", "image": "never-pulled"}]}
_WRITES_S, _LONGEST_WAIT_S = 17, 30
_PROBES, _WARM_UP_PODS = 9, 5
_TARGET_RATIOS, _TARGET_ADDED_PERCENT = {"single": 10, "burst": 5}, 5
_TARGET_WAIT_RATIO = 2  # for the second of the default rates
_NAMES = (f"pod-{number}" for number in count())


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("scenario", choices=("hints", "settings", "queue"))
    parser.add_argument("--nodes", type=int)
    parser.add_argument("--pods", type=int)
    parser.add_argument("--rates", type=int, nargs="+", default=[0, 23, 88], help="usage updates per second")
    parser.add_argument("--shares-only", action="store_true")
    parser.add_argument("--patient", action="store_true", help="lengthen the webhook's timeouts, for a busy machine")
    parser.add_argument("--release", default=DEFAULT_RELEASE)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cluster is stopped
    programs = find_programs()[options.release]
    nodes = options.nodes or (100 if options.scenario == "queue" else 1000)
    print(f"Kubernetes {programs.version}, {nodes} nodes", flush=True)
    if options.scenario == "hints":
        layouts = ["Shares only"] if options.shares_only else list(_LAYOUTS)
        _compare_hints(programs, nodes, layouts, pods=options.pods or 200, is_patient=options.patient)
        return
    with _cluster(programs, nodes, documents.SHARES_ONLY if options.shares_only else documents.DEFAULT_OFFER) as plane:
        install(plane, [SHARE], has_packing=True)
        if options.scenario == "queue":
            _measure_queue(plane, pods=options.pods or 5000, rates=options.rates)
        else:
            _measure_settings(plane, pods=options.pods or 20)


def _cluster(programs: Programs, nodes: int, offer: PublishedDevices) -> AbstractContextManager[ControlPlane]:
    full = Scenarios(programs=programs, has_packing=True).node_with_shares(offer, _SHARES_PER_NODE)
    return control_plane(programs, _four_fifths_full(full, nodes), client_qps=RAISED_QPS)


def _four_fifths_full(full_node: list[Object], nodes: int) -> Iterator[Object]:
    first_empty = documents.node_name(nodes * 4 // 5)
    copies = documents.copies(full_node, nodes=nodes)
    return (copy for copy in copies if copy["kind"] in ("Node", "ResourceSlice") or copy["metadata"]["name"] < first_empty)


def _compare_hints(programs: Programs, nodes: int, layouts: list[str], *, pods: int, is_patient: bool) -> None:
    full = documents.full_device_plugin_node(DEFAULT_NODE, SHARE.size)
    with control_plane(programs, _four_fifths_full(full, nodes), client_qps=RAISED_QPS) as plane:
        print("Without the driver")
        meter, spec = CostMeter(plane, webhooks=()), documents.device_plugin_pod_spec(SHARE.size)
        fitting = min(pods, nodes // 5 * GPUS_PER_NODE // 3)  # They must all fit.
        control = {
            "single": meter.singly("nvidia.com/gpu", spec, fitting),
            "burst": meter.at_once("nvidia.com/gpu", spec, fitting),
        }
    for layout in layouts:
        with _cluster(programs, nodes, _LAYOUTS[layout]) as plane:
            print(layout)
            _measure_hints(plane, install(plane, [SHARE], has_packing=True, is_patient=is_patient), control, pods=pods)


def _measure_hints(plane: ControlPlane, webhook: Replica, control: Mapping[str, Cost], *, pods: int) -> None:
    meter, share, few = CostMeter(plane, webhooks=(webhook.name,)), documents.pod_spec(SHARE), max(pods // 10, 1)
    unhinted = {"single": meter.singly("a share", share, few), "burst": meter.at_once("a share", share, few)}
    bystander = meter.singly("no GPU", _WITHOUT_GPU, pods)
    meter = CostMeter(plane, webhooks=(webhook.name, enable_hints(plane, webhook).name))
    hinted = {
        "single": meter.singly("a share with hints", share, pods),
        "burst": meter.at_once("a share with hints", share, pods),
    }
    added_ms = meter.singly("no GPU with hints", _WITHOUT_GPU, pods).webhook_ms - bystander.webhook_ms
    for kind, target in _TARGET_RATIOS.items():
        plain_ms = control[kind].scheduler_ms
        print(f"{kind}, without hints ÷ nvidia.com/gpu: {unhinted[kind].total_ms / plain_ms:.0f}")
        print(targets.at_most(f"{kind}, with hints ÷ nvidia.com/gpu", hinted[kind].total_ms / plain_ms, target=target))
    # The scheduler does the same for such a pod either way, and its time varies by more than the target.
    added_percent = 100 * added_ms / bystander.total_ms
    print(targets.at_most("what hints add to a pod without a GPU, %", added_percent, target=_TARGET_ADDED_PERCENT), flush=True)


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
    check_scheduled(decided)
    for path in paths:
        api.delete(path, grace_s=0)
    return used_ms / pods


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
