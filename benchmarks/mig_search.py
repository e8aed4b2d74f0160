"""Searches for the claim that the webhook admits and that costs kube-scheduler the most CPU time. Needs `make cluster`.

The control plane and the webhook are real. The nodes are Node objects with dra-plugin's ResourceSlices for dynamic MIG, each
with other placements in use. The search starts with random claims that have grown to the webhook's limit, and then mutates the
costliest ones. Exits with 1 if a claim exceeds the performance target on one node.
"""

import argparse
import random
import signal
import statistics
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import count

from vgpu_benchmark.samples import cpu_ms
from vgpu_placement import documents
from vgpu_placement.control_plane import RAISED_QPS, ControlPlane, control_plane
from vgpu_placement.installation import PODS, install
from vgpu_placement.scheduling import NODES, SLICES, Scheduling, scheduling
from vgpu_placement.trace import Size
from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE, find_programs
from vgpu_simulator.polling import wait_until
from vgpu_testkit.dra.values import h100
from vgpu_testkit.dynamic_mig import dynamic_gpu, pool_settings
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, claim_for, published, request, share

TARGET_MS = 1000
_CLAIMS = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims"
_PROFILES = ("1g.10gb", "1g.20gb", "2g.20gb", "3g.40gb", "4g.40gb", "7g.80gb")
_SIZES = (*_PROFILES, "any", "19Gi", "20Gi", "90Gi", "absent", "1g.10gb+me", "share", "GPU")
_CONSTRAINTS = {
    "": None,
    "same GPU": {"matchAttribute": "manager.nvidia.com/parentUUID"},
    "distinct GPUs": {"distinctAttribute": "manager.nvidia.com/parentUUID"},
    "same profile": {"matchAttribute": "manager.nvidia.com/profile"},
    "distinct profiles": {"distinctAttribute": "manager.nvidia.com/profile"},
}
# Whether a memory slice of a GPU is in use. Slice 7 has no placement of its own.
_STATES: dict[str, Callable[[int, int], bool]] = {
    "idle": lambda _gpu, _slice: False,
    "two-gpus-without-mig": lambda _gpu, _slice: False,
    "slice-0-used": lambda _gpu, number: number == 0,
    "slice-6-used": lambda _gpu, number: number == 6,
    "slices-0-4-used": lambda _gpu, number: number in (0, 4),
    "half-used": lambda _gpu, number: number >= 4,
    "one-gpu-free": lambda gpu, _slice: gpu > 0,
    "ten-slices-free": lambda gpu, number: gpu > 4 or number > 1,
    "one-slice-per-gpu-free": lambda _gpu, number: number > 0,
}

_Wish = tuple[str, int]
"""One of `_SIZES`, and a count."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """A claim on a node in this state. Each request has its alternatives. The constraint omits the first `unbound` requests."""

    requests: tuple[tuple[_Wish, ...], ...]
    constraint: str = ""
    unbound: int = 0
    state: str = "idle"

    def __str__(self) -> str:
        requests = ", ".join(" or ".join(f"{number} x {size}" for size, number in one) for one in self.requests)
        bound = f" from request {self.unbound + 1}" if self.unbound else ""
        return f"{requests}{f'; {self.constraint}{bound}' if self.constraint else ''}; node {self.state}"

    def claim(self, name: str) -> Object:
        names = [f"r{number}" for number in range(len(self.requests))][self.unbound :]
        constraint = _CONSTRAINTS[self.constraint]
        requests = [[_request(*wish) for wish in one] if len(one) > 1 else _request(*one[0]) for one in self.requests]
        return claim_for(*requests, constraints=[{**constraint, "requests": names}] if constraint and names else [], name=name)


def _case(*sizes: str, constraint: str = "", state: str = "idle") -> Case:
    return Case(requests=tuple(((size, 1),) for size in sizes), constraint=constraint, state=state)


_SINGLE = _case("1g.10gb")
_GPU_TEST4 = _case("1g.10gb", "1g.10gb", "2g.20gb", "3g.40gb", constraint="same GPU", state="slices-0-4-used")
_REJECTED = _case("1g.10gb", "1g.10gb", "1g.10gb", "4g.40gb")


class Cluster:
    """Nodes with `options.gpus` H100, and the cost of pods on them."""

    def __init__(self, plane: ControlPlane, decisions: Scheduling, options: argparse.Namespace) -> None:
        self._plane, self._api, self._decisions, self._options = plane, plane.api, decisions, options
        self._numbers = count()

    def add_node(self, state: str) -> None:
        name = documents.node_name(next(self._numbers))
        node = documents.node(name, Size(cpu_milli=96_000, memory_mib=1 << 18))
        node["metadata"]["labels"]["state"] = state
        settings = pool_settings(f"mig: instances\nmigProfiles: {self._options.profiles}")
        plain = 2 if state == "two-gpus-without-mig" else 0
        gpus = [h100(one) if one < plain else dynamic_gpu(one) for one in range(self._options.gpus)]
        for one in published(name, *gpus, settings=settings, uid=self._api.create(NODES, node)["metadata"]["uid"]):
            self._api.create(SLICES, one)
        for gpu in range(self._options.gpus):
            if used := [f"gpu-{gpu}-mig-19-{number}-1" for number in range(7) if _STATES[state](gpu, number)]:
                self._api.create(_CLAIMS, Case(requests=((("1g.10gb", len(used)),),)).claim(f"{name}-{gpu}"))
                results = [{"request": "r0", "driver": "manager.nvidia.com", "pool": name, "device": one} for one in used]
                self._api.patch(f"{_CLAIMS}/{name}-{gpu}/status", {"status": {"allocation": {"devices": {"results": results}}}})

    def admits(self, case: Case) -> bool:
        if sum(max(number for _, number in one) for one in case.requests) > 32:
            return False  # the scheduler reports an error without a search
        try:
            self._api.create(f"{_CLAIMS}?dryRun=All", case.claim("probe"))
        except ApiError as error:
            if "denied the request" not in str(error):
                raise
            return False
        return True

    def cost_ms(self, case: Case) -> float:
        """The scheduler's CPU time from the pod's creation to its first decision."""
        name, scheduler = f"case-{next(self._numbers)}", self._plane.pid("kube-scheduler")
        self._api.create(_CLAIMS, case.claim(name))
        container = {"name": "main", "image": "never-pulled"}  # the scheduler allocates the claim even if no container uses it
        spec = {"containers": [container], "resourceClaims": [{"name": "gpu", "resourceClaimName": name}]}
        before_ms = cpu_ms(scheduler)
        self._api.create(PODS, {"metadata": {"name": name}, "spec": {**spec, "nodeSelector": {"state": case.state}}})
        (pod,) = self._decisions.take_decisions(1)
        used_ms = cpu_ms(scheduler) - before_ms
        if "nodeName" in pod["spec"]:
            self._api.delete(f"{PODS}/{name}", grace_s=0)
        self._api.delete(f"{_CLAIMS}/{name}")
        wait_until(lambda: not self._api.exists(f"{_CLAIMS}/{name}"), "the claim is deleted")
        return used_ms

    def median_ms(self, case: Case) -> float:
        return statistics.median(self.cost_ms(case) for _ in range(5))


def main() -> None:
    options = _parser().parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cluster is stopped
    programs = find_programs().get(options.release)
    if programs is None:
        sys.exit(f"error: Kubernetes {options.release} is not built: run make cluster K8S={options.release}")
    with control_plane(programs, client_qps=RAISED_QPS) as plane, scheduling(plane.api) as decisions:
        install(plane, (), has_packing=False)
        cluster = Cluster(plane, decisions, options)
        for state in _STATES:
            cluster.add_node(state)
        wait_until(lambda: not cluster.admits(_REJECTED), "the webhook enforces the search limit")
        worst_ms = _report(cluster, _search(cluster, random.Random(options.seed), options.cases), options.nodes)
    if worst_ms > TARGET_MS:
        sys.exit(f"error: an admitted claim costs {worst_ms:.0f} ms on one node; the target is {TARGET_MS} ms")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--cases", type=int, default=600, help="admitted claims to measure (default: %(default)s)")
    add("--seed", type=int, default=0, help="seed of the search (default: %(default)s)")
    add("--gpus", type=int, default=8, help="GPUs of each node (default: %(default)s)")
    add("--profiles", nargs="+", default=list(_PROFILES), help="the pool's migProfiles, with 1g.10gb (default: %(default)s)")
    add("--nodes", type=int, nargs="*", default=[5, 20], help="node counts for the costliest claim (default: %(default)s)")
    add("--release", default=DEFAULT_RELEASE, help="Kubernetes release (default: %(default)s)")
    return parser


def _search(cluster: Cluster, rng: random.Random, cases: int) -> list[Case]:
    """The costliest cases that were found."""
    costs = {_GPU_TEST4: cluster.cost_ms(_GPU_TEST4)}
    while len(costs) < cases:
        best = sorted(costs, key=costs.__getitem__, reverse=True)[:20]
        case = _grown(cluster, rng) if len(costs) <= cases // 2 else _mutated(rng.choice(best), rng)
        if case not in costs and cluster.admits(case):
            costs[case] = cluster.cost_ms(case)
            if costs[case] > costs[best[0]]:
                print(f"case {len(costs)}: {costs[case]:.0f} ms for {case}", file=sys.stderr)
    return sorted(costs, key=costs.__getitem__, reverse=True)[:8]


def _report(cluster: Cluster, found: Sequence[Case], node_counts: Sequence[int]) -> float:
    """Prints the table, and returns the cost of the worst case on one node."""
    costs = {case: cluster.median_ms(case) for case in found}
    ranked = sorted(costs, key=costs.__getitem__, reverse=True)
    print("| Case | Claim | Scheduler CPU |\n|---|---|---|")
    for title, case in (("One device", _SINGLE), ("gpu-test4", _GPU_TEST4)):
        _print_row(title, case, cluster.median_ms(case))
    for case in ranked:
        _print_row("Admitted", case, costs[case])
    nodes = 1
    for wanted in sorted(node_counts):
        for _ in range(wanted - nodes):
            cluster.add_node(ranked[0].state)
        nodes = wanted
        _print_row(f"Admitted, on {nodes} nodes", ranked[0], cluster.median_ms(ranked[0]))
    return costs[ranked[0]]


def _print_row(title: str, case: Case, cost_ms: float) -> None:
    print(f"| {title} | {case} | {cost_ms:.0f} ms |", flush=True)


def _grown(cluster: Cluster, rng: random.Random) -> Case:
    """A random claim that grew until the webhook rejected three additions."""
    case = Case(
        requests=(((rng.choice(_SIZES), 1),),), constraint=rng.choice(list(_CONSTRAINTS)), state=rng.choice(list(_STATES))
    )
    rejections = 0
    while rejections < 3:
        larger = _larger(case, rng)
        if cluster.admits(larger):
            case = larger
        else:
            rejections += 1
    return case


def _larger(case: Case, rng: random.Random) -> Case:
    """The case with one more request, alternative or device. New requests come early, and match devices."""
    requests, at = list(case.requests), rng.randrange(len(case.requests))
    wish = (rng.choice((*_PROFILES, "1g.10gb", "any", "19Gi", "share")), 1)
    match rng.randrange(4):
        case 0:
            requests.insert(at, (wish,))
        case 1:
            requests.insert(at, requests[at])
        case 2 if len(requests[at]) < 8:
            requests[at] += (rng.choice((wish, requests[at][0])),)
        case _:
            requests[at] = tuple((size, number + 1) for size, number in requests[at])
    return replace(case, requests=tuple(requests))


def _mutated(case: Case, rng: random.Random) -> Case:
    requests, at = list(case.requests), rng.randrange(len(case.requests))
    match rng.randrange(6):
        case 0:
            case = replace(case, state=rng.choice(list(_STATES)))
        case 1:
            case = replace(case, constraint=rng.choice(list(_CONSTRAINTS)), unbound=rng.choice((0, at)))
        case 2:
            requests[at] = ((rng.choice(_SIZES), requests[at][0][1]), *requests[at][1:])
            case = replace(case, requests=tuple(requests))
        case 3 if len(requests) > 1:
            case = replace(case, requests=(*requests[:at], *requests[at + 1 :]))
        case _:
            case = _larger(case, rng)
    return _mutated(case, rng) if rng.random() < 0.4 else case


def _request(size: str, number: int) -> Object:
    if size in ("share", "GPU"):
        return share(1, 1, count=number) if size == "share" else request("gpu-manager", count=number)
    if size.endswith("Gi"):
        return request("mig-manager", count=number, capacity={"requests": {"memory": size}})
    return request("mig-manager", *([] if size == "any" else [f"{ATTRIBUTES}.profile == '{size}'"]), count=number)


if __name__ == "__main__":
    main()
