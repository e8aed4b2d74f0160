"""The measurements. Each runs in a new cluster, with packing on or off."""

import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from vgpu_benchmark.samples import cpu_ms
from vgpu_dra.slices.policy.devices import PublishedDevices
from vgpu_placement import documents, figures
from vgpu_placement.control_plane import RAISED_QPS, control_plane
from vgpu_placement.installation import PODS, enable_hints, install, is_steered
from vgpu_placement.scheduling import NODES, SLICES, add_nodes, scheduling
from vgpu_placement.trace import DEFAULT_NODE, GPUS_PER_NODE, Pod, Size, Trace, draw_arrivals
from vgpu_simulator.cluster.api import Api, Object
from vgpu_simulator.cluster.process import ClusterFailed
from vgpu_simulator.cluster.programs import Programs

REPLICAS = 32
BURST = 50

_LAST_DEMAND_PERCENT = 110
SHARE = Pod(gpu_percent=30, size=Size(cpu_milli=1000, memory_mib=4096))
_SHARES_PER_NODE = 12  # of the 24 that fit
_WARM_UP_PODS = 5
CLAIMS = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims"


@dataclass(frozen=True, slots=True, kw_only=True)
class Replay:
    """One replay of a trace. `room_until_percent` is the demand from which an 8-GPU pod fits on no node."""

    seed: int
    allocated_percent: float
    room_until_percent: float
    points: Sequence[figures.Point]


@dataclass(frozen=True, slots=True, kw_only=True)
class Throughput:
    """`pods_per_s` includes admission and the creation of the claims."""

    pods_per_s: float
    scheduler_cpu_ms_per_pod: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Scenarios:
    """The scenarios for one release of Kubernetes and one setting of packing."""

    programs: Programs
    has_packing: bool
    has_hints: bool = False

    def replay(self, trace: Trace, *, nodes: int, seed: int, at_once: int) -> Replay:
        """Fills empty nodes with the trace's pods, `at_once` at a time."""
        arrivals = draw_arrivals(trace, seed=seed, gpu_percent=nodes * GPUS_PER_NODE * _LAST_DEMAND_PERCENT)
        pods = _named("pod", arrivals)
        names = list(pods)
        decided: list[Object] = []
        with self._empty_nodes(arrivals, nodes, trace.node, documents.DEFAULT_OFFER) as api, scheduling(api) as scheduler:
            for first in range(0, len(names), at_once):
                decided += scheduler.place({name: pods[name] for name in names[first : first + at_once]})
        self._check_steered(decided)
        decisions = (
            figures.Decision(gpu_percent=pods[one["metadata"]["name"]].gpu_percent, node=one["spec"].get("nodeName"))
            for one in decided
        )
        points = figures.curve(decisions, nodes=nodes)
        allocated_percent = figures.allocated_at(points, 100)
        return Replay(
            seed=seed, allocated_percent=allocated_percent, room_until_percent=figures.room_until(points), points=points
        )

    def replicas(self, *, nodes: int) -> int:
        """How many nodes the replicas of a Deployment with a 30 % share take."""
        with self._empty_nodes([SHARE], nodes, DEFAULT_NODE, documents.DEFAULT_OFFER) as api, scheduling(api) as scheduler:
            api.create("/apis/apps/v1/namespaces/default/deployments", documents.deployment(SHARE, replicas=REPLICAS))
            decided = scheduler.take_decisions(REPLICAS)
        self._check_scheduled(decided)
        return len({pod["spec"]["nodeName"] for pod in decided})

    def throughput(self, offer: PublishedDevices, *, nodes: int, pods: int) -> Throughput:
        """How fast pods with a 30 % share are scheduled onto half-full nodes, when they are created at once."""
        stored = documents.copies(self.node_with_shares(offer, _SHARES_PER_NODE), nodes=nodes)
        with control_plane(self.programs, stored, client_qps=RAISED_QPS) as plane:
            _check_count(plane.api, CLAIMS, nodes * _SHARES_PER_NODE)
            install(plane, [SHARE], has_packing=self.has_packing)
            with scheduling(plane.api) as scheduler:
                scheduler.place(_named("warm-up", [SHARE] * _WARM_UP_PODS))
                began, cpu_before_ms = time.monotonic(), cpu_ms(plane.pid("kube-scheduler"))
                decided = scheduler.place(_named("pod", [SHARE] * pods))
                took_s, used_ms = time.monotonic() - began, cpu_ms(plane.pid("kube-scheduler")) - cpu_before_ms
        self._check_scheduled(decided)
        return Throughput(pods_per_s=pods / took_s, scheduler_cpu_ms_per_pod=used_ms / pods)

    def node_with_shares(self, offer: PublishedDevices, shares: int) -> list[Object]:
        """A node with its slices, pods and claims, as the webhook, the controller and the scheduler leave them."""
        with self._empty_nodes([SHARE], 1, DEFAULT_NODE, offer) as api, scheduling(api) as scheduler:
            self._check_scheduled(scheduler.place(_named(documents.node_name(0), [SHARE] * shares)))
            lists = [api.get(path) for path in (NODES, SLICES, PODS, CLAIMS)]
        return [
            {"apiVersion": found["apiVersion"], "kind": found["kind"].removesuffix("List"), **one}
            for found in lists
            for one in found["items"]
        ]

    @contextmanager
    def _empty_nodes(self, pods: Sequence[Pod], nodes: int, size: Size, offer: PublishedDevices) -> Iterator[Api]:
        with control_plane(self.programs, client_qps=RAISED_QPS) as plane:
            add_nodes(plane.api, nodes, size, offer)
            webhook = install(plane, pods, has_packing=self.has_packing)
            if self.has_hints:
                enable_hints(plane, webhook)
            yield plane.api

    def _check_scheduled(self, pods: Sequence[Object]) -> None:
        self._check_steered(pods)
        for pod in pods:
            if "nodeName" not in pod["spec"]:
                message = pod["status"]["conditions"][0]["message"]
                raise ClusterFailed(f"pod {pod['metadata']['name']} is unschedulable, so the figure would be wrong: {message}")

    def _check_steered(self, pods: Sequence[Object]) -> None:
        if self.has_packing and (missed := sum(not is_steered(pod) for pod in pods)):
            raise ClusterFailed(
                f"the webhook did not change {missed} of {len(pods)} pods, so the figure would be wrong; "
                "if the machine is overloaded, run the benchmark again when it is idle"
            )


def _named(prefix: str, pods: Sequence[Pod]) -> dict[str, Pod]:
    return {f"{prefix}-{number}": pod for number, pod in enumerate(pods)}


def _check_count(api: Api, path: str, expected: int) -> None:
    """Objects that were written into etcd under a wrong key would leave the cluster empty, and the scheduler fast."""
    page = api.get(f"{path}?limit=1")
    if (count := len(page["items"]) + page["metadata"].get("remainingItemCount", 0)) != expected:
        raise ClusterFailed(f"the API server lists {count} objects at {path}; expected {expected}")
