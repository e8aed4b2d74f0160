"""Measures how much dynamic MIG on a tenth of the nodes adds to the scheduler's CPU time for a share. Needs `make cluster`.

Two real control planes run side by side, with Node objects that have dra-plugin's ResourceSlices for 8 H100. In one of them,
every tenth node has GPUs in MIG mode and `mig: instances`. They get the same pods in alternating rounds, so that other load
on the machine affects both alike. Exits with 1 if a ratio misses the performance target.
"""

from __future__ import annotations

import argparse
import signal
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace

from vgpu_benchmark.samples import cpu_ms
from vgpu_dra.slices.policy import devices
from vgpu_dra.slices.policy.features import Features
from vgpu_placement import documents
from vgpu_placement.control_plane import ControlPlane, control_plane
from vgpu_placement.installation import PODS, install
from vgpu_placement.scheduling import NODES, SLICES, Scheduling, scheduling
from vgpu_placement.trace import DEFAULT_NODE, Pod, Size
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE, Programs, find_programs
from vgpu_testkit.dra.values import INVENTORY
from vgpu_testkit.dynamic_mig import dynamic_gpu, pool_rules
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, claim_for, pod_for, request

_TARGET = 1.2
_SHARE = Pod(gpu_percent=30, size=Size(cpu_milli=1000, memory_mib=4096))
_CLAIMS_PER_NODE = 12  # half of the shares that fit, or of the 2g.20gb instances
_PODS_PER_ROUND = 10
_CLAIMS = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims"
_TAINT = {"key": "example.com/mig", "effect": "NoSchedule"}
_FEATURES = Features(has_counters=True, has_taints=True, has_informing_taints=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class _DynamicNodes:
    names: list[str]
    mig_gpus: int
    is_tainted: bool

    def offer(self) -> devices.Offer:
        gpus = (*INVENTORY.gpus[: 8 - self.mig_gpus], *(dynamic_gpu(index) for index in range(8 - self.mig_gpus, 8)))
        return devices.offer(replace(INVENTORY, gpus=gpus), rules=pool_rules("mig: instances"), features=_FEATURES, taints={})


class _Cluster:
    def __init__(self, plane: ControlPlane, scheduler: Scheduling, dynamic: _DynamicNodes) -> None:
        self._plane, self._scheduler, self._dynamic = plane, scheduler, dynamic
        self._count = 0

    def place_shares(self, count: int) -> float:
        """Returns the scheduler's CPU time in milliseconds."""
        names = [f"share-{self._count + number}" for number in range(count)]
        self._count += count
        before_ms = cpu_ms(self._plane.pid("kube-scheduler"))
        _check_scheduled(self._scheduler.place(dict.fromkeys(names, _SHARE)))
        return cpu_ms(self._plane.pid("kube-scheduler")) - before_ms

    def fill_half(self, nodes: int) -> None:
        """Afterwards both clusters have the same number of claims."""
        mig_nodes = self._dynamic.names * (_CLAIMS_PER_NODE * self._dynamic.mig_gpus // 8)
        for number, node in enumerate(mig_nodes):
            claim = claim_for(request("mig-manager", f"{ATTRIBUTES}.profile == '2g.20gb'"), name=f"mig-{number}")
            self._plane.api.create(_CLAIMS, claim)
            pod = pod_for(f"mig-{number}", claim, nodeSelector={"kubernetes.io/hostname": node}, tolerations=[_TAINT])
            self._plane.api.create(PODS, pod)
        _check_scheduled(self._scheduler.take_decisions(len(mig_nodes)))
        self.place_shares(nodes * _CLAIMS_PER_NODE - len(mig_nodes) - self._count)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=50, help="a multiple of 10, from 20 (default: %(default)s)")
    parser.add_argument("--mig-gpus", type=int, choices=range(1, 9), default=8, help="of a dynamic node (default: %(default)s)")
    parser.add_argument("--taint", action="store_true", help="give the dynamic nodes a taint that only MIG pods tolerate")
    parser.add_argument("--release", default=DEFAULT_RELEASE, help="Kubernetes release (default: %(default)s)")
    options = parser.parse_args()
    if options.nodes < 20 or options.nodes % 10:
        parser.error(f"--nodes is {options.nodes}; expected a multiple of 10, from 20")
    if (programs := find_programs().get(options.release)) is None:
        parser.error(f"Kubernetes {options.release} is not built: run make cluster K8S={options.release}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the clusters are stopped
    with ExitStack() as stack:
        every_tenth = [documents.node_name(number) for number in range(0, options.nodes, 10)]
        dynamic = _DynamicNodes(names=every_tenth, mig_gpus=options.mig_gpus, is_tainted=options.taint)
        clusters = [stack.enter_context(_cluster(programs, options.nodes, one)) for one in (replace(dynamic, names=[]), dynamic)]
        print("| Cluster | Without dynamic MIG | A tenth of the nodes dynamic | Ratio |\n|---|---|---|---|")
        ratios = [_compare("Nearly empty", clusters, pods=2 * options.nodes)]
        for cluster in clusters:
            cluster.fill_half(options.nodes)
        ratios.append(_compare("Half full", clusters, pods=2 * options.nodes))
    if max(ratios) > _TARGET:
        sys.exit(f"error: the ratio {max(ratios):.2f} exceeds the performance target of {_TARGET}")


@contextmanager
def _cluster(programs: Programs, nodes: int, dynamic: _DynamicNodes) -> Iterator[_Cluster]:
    with control_plane(programs) as plane:
        for name in map(documents.node_name, range(nodes)):
            spec = {"taints": [_TAINT]} if dynamic.is_tainted and name in dynamic.names else {}
            node = plane.api.create(NODES, {**documents.node(name, DEFAULT_NODE), "spec": spec})
            for one in documents.slices(node, dynamic.offer() if name in dynamic.names else documents.DEFAULT_OFFER):
                plane.api.create(SLICES, one)
        install(plane, [_SHARE], has_packing=False)
        with scheduling(plane.api) as scheduler:
            cluster = _Cluster(plane, scheduler, dynamic)
            cluster.place_shares(_PODS_PER_ROUND)  # warms the scheduler's caches
            yield cluster


def _compare(name: str, clusters: list[_Cluster], *, pods: int) -> float:
    rounds = [[cluster.place_shares(_PODS_PER_ROUND) for cluster in clusters] for _ in range(pods // _PODS_PER_ROUND)]
    without_ms, with_ms = (sum(times_ms) / pods for times_ms in zip(*rounds, strict=True))
    print(f"| {name} | {without_ms:.1f} ms | {with_ms:.1f} ms | {with_ms / without_ms:.2f} |", flush=True)
    return float(with_ms / without_ms)


def _check_scheduled(pods: list[Object]) -> None:
    if pending := [pod["metadata"]["name"] for pod in pods if "nodeName" not in pod["spec"]]:
        sys.exit(f"error: pod {pending[0]} is unschedulable, so the figure would be wrong")


if __name__ == "__main__":
    main()
