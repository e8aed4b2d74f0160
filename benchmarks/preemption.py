"""How long a preemption takes beside a device plugin's, and what it costs the controller on a large, full cluster.

    python preemption.py [--nodes 1000] [--pods 9] [--cases NAME ...] [--release 1.37]

The control plane and the controller are real. Victims have a grace period of 1 s. With --nodes 0, it measures only the times.
"""

import argparse
import signal
import statistics
import threading
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from http.client import HTTPException

from vgpu_benchmark import targets
from vgpu_benchmark.samples import cpu_ms, rss_mib
from vgpu_kube.scheduling import holds
from vgpu_placement import documents
from vgpu_placement.control_plane import RAISED_QPS, control_plane
from vgpu_placement.scenarios import Scenarios
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE, Programs, find_programs
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, share
from vgpu_testkit.preemption.cases import CASES, run_case
from vgpu_testkit.preemption.rig import PLAIN, Rig, Site, running_rig, wait_for

_CASES = {case.__name__: case for case in CASES}
_SHARES_PER_NODE, _IDLE_S = 24, 12
_TARGET_DELAY_S, _TARGET_CPU_RATIO, _TARGET_MIB = 2, 1, 300
_TARGET_CASE_DELAY_S, _TARGET_TAINT_S = 5, 2
_LOGGING_WRITES = """
from vgpu_controller import app
from vgpu_kube.connection import KubeApi

request = KubeApi.request

async def logging(self, method, path, **options):
    if method != "GET" and "/leases" not in path:
        print("write", method, path, flush=True)
    return await request(self, method, path, **options)

KubeApi.request = logging
app.main()
"""


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--nodes", type=int, default=1000)
    parser.add_argument("--pods", type=int, default=9)
    parser.add_argument("--cases", nargs="+", choices=_CASES, default=list(_CASES), help="default: all")
    parser.add_argument("--release", default=DEFAULT_RELEASE)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cluster is stopped
    programs = find_programs()[options.release]
    _measure_delay(programs, options.pods)
    _measure_cases(programs, options.cases)
    if options.nodes:
        _measure_cost(programs, options.nodes, options.pods)


def _measure_delay(programs: Programs, pods: int) -> None:
    with running_rig(programs, client_qps=None) as rig:
        rig.start()
        turns = [(_bind_s(rig, has_plugin=True), _bind_s(rig, has_plugin=False)) for _ in range(pods)]
    plugin_s, ours_s = (statistics.median(times) for times in zip(*turns, strict=True))
    print(f"Kubernetes {programs.version}, median time to bind: {plugin_s:.2f} s with a device plugin, {ours_s:.2f} s with DRA")
    print(targets.at_most("the difference in s", ours_s - plugin_s, target=_TARGET_DELAY_S), flush=True)


def _bind_s(rig: Rig, *, has_plugin: bool) -> float:
    with closing(Site(rig)) as site:
        site.add_node("a", gpus=int(not has_plugin), **{PLAIN: "1"} if has_plugin else {})
        site.run("old", PLAIN)
        began_s = time.monotonic()
        site.submit("new", PLAIN)
        site.wait_bound("new")
        return float(rig.bound_s[site.pods("new")[0]["metadata"]["uid"]] - began_s)


def _measure_cases(programs: Programs, names: Sequence[str]) -> None:
    """Runs these cases of the cluster tests beside 50 pending pods, and measures how long its node is tainted."""
    taints_s: list[float] = []
    with running_rig(programs, client_qps=None) as rig:
        rig.start()
        version = rig.api.get("/api/v1/nodes")["metadata"]["resourceVersion"]
        threading.Thread(target=_time_taints, args=(rig, version, taints_s), daemon=True).start()
        for name in names:
            case = _CASES[name]
            plugin, ours = run_case(rig, case, "plugin"), run_case(rig, case, "dra")
            print(f"{name}: {plugin.victims} victims in {plugin.duration_s:.1f} s with a device plugin, ", end="")
            print(f"{ours.victims} in {ours.duration_s:.1f} s with DRA")
            print(
                targets.at_most("the difference in s", ours.duration_s - plugin.duration_s, target=_TARGET_CASE_DELAY_S),
                flush=True,
            )
    print(targets.at_most(f"the median of {len(taints_s)} node taints in s", statistics.median(taints_s), target=_TARGET_TAINT_S))


def _time_taints(rig: Rig, version: str, taints_s: list[float]) -> None:
    since_s: dict[str, float] = {}
    with suppress(OSError, HTTPException, ValueError):  # the control plane has stopped
        for event in rig.api.watch("/api/v1/nodes", since=version, timeout_s=3600):
            name = event["object"]["metadata"]["name"]
            if holds.hold_taint(event["object"]):
                since_s.setdefault(name, time.monotonic())
            elif name in since_s:
                taints_s.append(time.monotonic() - since_s.pop(name))


def _measure_cost(programs: Programs, nodes: int, pods: int) -> None:
    full = Scenarios(programs=programs, has_packing=False).node_with_shares(documents.DEFAULT_OFFER, _SHARES_PER_NODE)
    for pod in (document for document in full if document["kind"] == "Pod"):
        pod["spec"]["terminationGracePeriodSeconds"] = 1
    with control_plane(programs, documents.copies(full, nodes=nodes), client_qps=RAISED_QPS) as plane, ExitStack() as stack:
        rig = Rig(plane, stack)
        rig.install_preemption()
        rig.start("-c", _LOGGING_WRITES)
        time.sleep(_IDLE_S)
        print(f"{nodes} full nodes. Writes while no pod waits, apart from the Lease: {rig.logged('write ')}")
        site = Site(rig)
        cases = {
            "one victim": share(20, 30),
            "two victims": share(40, 60),
            "no matching GPU": share(20, 30, f"{ATTRIBUTES}.minor == 9"),
        }
        for number, (case, wanted) in enumerate(cases.items()):
            turns = [_cpu_ms(site, f"new-{number}-{turn}", wanted) for turn in range(min(pods, 3))]
            scheduler_ms, ours_ms = (statistics.median(times) for times in zip(*turns, strict=True))
            print(f"{case}: CPU per pod: scheduler {scheduler_ms:.0f} ms, controller {ours_ms:.0f} ms")
            print(targets.at_most("controller ÷ scheduler", ours_ms / scheduler_ms, target=_TARGET_CPU_RATIO), flush=True)
        print(targets.at_most("the controller's RSS in MiB", rss_mib(rig.process.pid), target=_TARGET_MIB))


def _cpu_ms(site: Site, name: str, wanted: object) -> tuple[float, float]:
    """Returns the CPU time of the scheduler and the controller, until the pod is bound or told that it preempts none."""
    pids = site.rig.plane.pid("kube-scheduler"), site.rig.process.pid
    before_ms = [cpu_ms(pid) for pid in pids]
    path = site.submit(name, wanted, nodeSelector={})
    wait_for(lambda: site.node_of(name) or site.events(holds.REASON_NOT_PREEMPTING, name), f"{name} is decided")
    scheduler_ms, ours_ms = (cpu_ms(pid) - before for pid, before in zip(pids, before_ms, strict=True))
    if not site.node_of(name):
        site.api.delete(path)
    return scheduler_ms, ours_ms


if __name__ == "__main__":
    main()
