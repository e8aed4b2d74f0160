"""Measures what the levels for spreading add to the scheduler's CPU time for a share. Needs `make cluster`.

Two real control planes run side by side, with Node objects that have dra-plugin's ResourceSlices for 8 H100. In one of them, the
share devices lack the levels. They get the same pods in alternating rounds, so that other load on the machine affects both
alike. Exits with 1 if a ratio with spreading off misses the performance target.
"""

from __future__ import annotations

import argparse
import signal
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from itertools import count, islice

from vgpu_benchmark.samples import cpu_ms
from vgpu_dra.slices.policy.devices import Offer
from vgpu_kube.requests import spreading
from vgpu_placement import documents
from vgpu_placement.control_plane import ControlPlane, control_plane
from vgpu_placement.installation import install
from vgpu_placement.scheduling import Scheduling, add_nodes, scheduling
from vgpu_placement.trace import DEFAULT_NODE, Pod, Size
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE, Programs, find_programs

_TARGET = 1.1
_SHARE = Pod(gpu_percent=30, size=Size(cpu_milli=1000, memory_mib=4096))
_SPREADING_SHARE = replace(_SHARE, gpu_percent=29)  # the size selects the template
_HALF_OF_A_NODE = 12
_PODS_PER_NODE = 3
_PODS_PER_ROUND = 10
_TEMPLATES = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaimtemplates"


class _Cluster:
    def __init__(self, plane: ControlPlane, scheduler: Scheduling) -> None:
        self._plane, self._scheduler = plane, scheduler
        self._names = map("share-{}".format, count())

    def place(self, pod: Pod, copies: int) -> float:
        """Returns the scheduler's CPU time in milliseconds."""
        before_ms = cpu_ms(self._plane.pid("kube-scheduler"))
        placed = self._scheduler.place(dict.fromkeys(islice(self._names, copies), pod))
        if not all("nodeName" in found["spec"] for found in placed):
            sys.exit("error: a pod is unschedulable, so the figure would be wrong")
        return cpu_ms(self._plane.pid("kube-scheduler")) - before_ms


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=50, help="a multiple of 10 (default: %(default)s)")
    parser.add_argument("--release", default=DEFAULT_RELEASE, help="Kubernetes release (default: %(default)s)")
    options = parser.parse_args()
    if options.nodes < 10 or options.nodes % 10:
        parser.error(f"--nodes is {options.nodes}; expected a multiple of 10")
    if (programs := find_programs().get(options.release)) is None:
        parser.error(f"Kubernetes {options.release} is not built: run make cluster K8S={options.release}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the clusters are stopped
    pods = _PODS_PER_NODE * options.nodes
    with ExitStack() as stack:
        offers = (_without_levels(documents.DEFAULT_OFFER), documents.DEFAULT_OFFER)
        clusters = [stack.enter_context(_cluster(programs, options.nodes, offer)) for offer in offers]
        print("| Cluster | Without the levels | With them | Ratio |\n|---|---|---|---|")
        ratios = [_compare("Nearly empty, spreading off", clusters, _SHARE, pods=pods)]
        for cluster in clusters:
            cluster.place(_SHARE, _HALF_OF_A_NODE * options.nodes - pods)
        ratios.append(_compare("Half full, spreading off", clusters, _SHARE, pods=pods))
        _compare("Half full, spreading on", clusters, _SPREADING_SHARE, pods=pods)
    if max(ratios) > _TARGET:
        sys.exit(f"error: the ratio {max(ratios):.2f} exceeds the performance target of {_TARGET}")


def _without_levels(offer: Offer) -> Offer:
    def stripped(device: Object) -> Object:
        return {**device, "capacity": {name: value for name, value in device["capacity"].items() if name != spreading.CAPACITY}}

    return replace(offer, gpus=tuple(tuple(stripped(dict(device)) for device in group) for group in offer.gpus))


@contextmanager
def _cluster(programs: Programs, nodes: int, offer: Offer) -> Iterator[_Cluster]:
    with control_plane(programs) as plane:
        add_nodes(plane.api, nodes, DEFAULT_NODE, offer)
        install(plane, [_SHARE], has_packing=False)
        template = documents.claim_template(_SPREADING_SHARE.gpu_percent)
        plane.api.create(_TEMPLATES, {**template, "spec": {"spec": spreading.with_levels(template["spec"]["spec"], ["gpu"])}})
        with scheduling(plane.api) as scheduler:
            cluster = _Cluster(plane, scheduler)
            cluster.place(_SHARE, _PODS_PER_ROUND)  # warms the scheduler's caches
            yield cluster


def _compare(name: str, clusters: Sequence[_Cluster], pod: Pod, *, pods: int) -> float:
    """Places `pod` in the cluster with the levels, and a plain share in the other one."""
    without, with_levels = clusters
    rounds = [
        (without.place(_SHARE, _PODS_PER_ROUND), with_levels.place(pod, _PODS_PER_ROUND)) for _ in range(pods // _PODS_PER_ROUND)
    ]
    without_ms, with_ms = (sum(times_ms) / pods for times_ms in zip(*rounds, strict=True))
    print(f"| {name} | {without_ms:.1f} ms | {with_ms:.1f} ms | {with_ms / without_ms:.2f} |", flush=True)
    return float(with_ms / without_ms)


if __name__ == "__main__":
    main()
