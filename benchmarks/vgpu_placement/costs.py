"""Measures the CPU time that kube-scheduler and the webhook spend on a pod, from its admission to its binding."""

import mmap
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import count
from pathlib import Path

from vgpu_benchmark.samples import cpu_ms
from vgpu_placement.control_plane import ControlPlane
from vgpu_placement.scheduling import scheduling
from vgpu_simulator.cluster.api import Object

_WARM_UP_PODS = 2
_NAMES = (f"measured-{number}" for number in count())


@dataclass(frozen=True, slots=True, kw_only=True)
class Cost:
    """The mean CPU time per pod. `webhook_ms` is that of all replicas."""

    scheduler_ms: float
    webhook_ms: float

    @property
    def total_ms(self) -> float:
        return self.scheduler_ms + self.webhook_ms


class CostMeter:
    """Creates pods, and prints and returns their cost. `webhooks` are the names of the replicas' processes."""

    def __init__(self, plane: ControlPlane, *, webhooks: Sequence[str]) -> None:
        self._plane, self._webhooks = plane, webhooks

    def singly(self, name: str, spec: Object, pods: int) -> Cost:
        """Creates each pod when the previous one is bound."""
        return self._measure(f"{name}, single", spec, [1] * pods)

    def at_once(self, name: str, spec: Object, pods: int) -> Cost:
        """Creates all pods in one burst."""
        return self._measure(f"{name}, burst", spec, [pods])

    def _measure(self, name: str, spec: Object, batches: Sequence[int]) -> Cost:
        with scheduling(self._plane.api) as scheduler:
            scheduler.place_specs({next(_NAMES): spec for _ in range(_WARM_UP_PODS)})
            before = self._used()
            pods = [pod for size in batches for pod in scheduler.place_specs({next(_NAMES): spec for _ in range(size)})]
            after = self._used()
        check_scheduled(pods)
        cost = Cost(
            scheduler_ms=(after.scheduler_ms - before.scheduler_ms) / len(pods),
            webhook_ms=(after.webhook_ms - before.webhook_ms) / len(pods),
        )
        followed = sum(scheduler.early_hints.get(pod["metadata"]["name"]) == pod["spec"]["nodeName"] for pod in pods)
        print(
            f"  {name}: scheduler {cost.scheduler_ms:.1f} ms, webhook {cost.webhook_ms:.1f} ms per pod; "
            f"{followed} of {len(pods)} pods followed an early hint; the webhook's RSS is {self._rss_mib()} MiB",
            flush=True,
        )
        return cost

    def _used(self) -> Cost:
        webhook_ms = sum(cpu_ms(self._plane.pid(name)) for name in self._webhooks)
        return Cost(scheduler_ms=cpu_ms(self._plane.pid("kube-scheduler")), webhook_ms=webhook_ms)

    def _rss_mib(self) -> int:
        """Returns that of the largest replica."""
        pages = (int(Path(f"/proc/{self._plane.pid(name)}/statm").read_text().split()[1]) for name in self._webhooks)
        return max(pages, default=0) * mmap.PAGESIZE >> 20


def check_scheduled(pods: Sequence[Object]) -> None:
    """Exits if a pod has no node."""
    if not all("nodeName" in pod["spec"] for pod in pods):
        raise SystemExit("a pod is unschedulable, so the figure would be wrong")
