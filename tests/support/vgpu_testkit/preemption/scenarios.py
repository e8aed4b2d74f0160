"""Random full clusters with one waiting pod, and the cheapest victims by brute force. It shares no code with the controller."""

from __future__ import annotations

import random
from collections import Counter
from dataclasses import dataclass
from itertools import combinations, groupby

from vgpu_kube.scheduling import holds
from vgpu_simulator.polling import wait_until
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, request, share
from vgpu_testkit.preemption.rig import PLAIN, TIMEOUT_S, Site

PRIORITY = 100
_GIB, _MAX_SHARES = 79, 6


@dataclass(frozen=True)
class Size:
    """`kind` is share, whole or plain. The last two take all of a GPU."""

    kind: str
    gib: int = _GIB
    cores: int = 100

    def wanted(self, *selectors, **fields):
        if self.kind == "share":
            return share(self.gib, self.cores, *selectors, **fields)
        return request("gpu-manager", *selectors, **fields) if self.kind == "whole" else {PLAIN: str(fields.get("count", 1))}


@dataclass(frozen=True)
class Holder:
    app: str
    node: str
    gpu: int
    size: Size
    priority: int
    is_protected: bool
    grace_s: int


class Scenario:
    def __init__(self, seed):
        self.seed, self._random = seed, random.Random(seed)
        choice = self._random.choice
        self.nodes, self.gpus, self.holders = "abc"[: choice((1, 2, 2, 3))], choice((1, 2, 2, 3, 4)), []
        for node in self.nodes:
            for gpu in range(self.gpus):
                self._fill(node, gpu)
        kind = choice(("share", "share", "share", "whole", "plain"))
        self.size = Size(kind, choice((20, 30, 40, 60)), choice((20, 30, 50))) if kind == "share" else Size(kind)
        self.count = min(choice((1, 1, 1, 2)), self.gpus)

    def _fill(self, node, gpu):
        choice = self._random.choice
        sizes = [Size(kind)] if (kind := choice(("share",) * 4 + ("whole", "plain"))) != "share" else []
        for _ in range(_MAX_SHARES if kind == "share" else 0):
            size = Size(kind, choice((10, 20, 30, 40)), choice((10, 20, 30)))
            if sum(other.gib for other in sizes) + size.gib <= _GIB and sum(other.cores for other in sizes) + size.cores <= 100:
                sizes.append(size)
        for size in sizes:
            priority, is_protected = choice((0, 0, 0, 10, 10, 50, PRIORITY, 1000)), self._random.random() < 0.1
            self.holders.append(Holder(f"p{len(self.holders)}", node, gpu, size, priority, is_protected, choice((0, 1, 2, 3))))

    def fits(self, node, gone):
        def has_room(gpu):
            sizes = [other.size for other in self.holders if (other.node, other.gpu) == (node, gpu) and other not in gone]
            return (
                sum(size.gib for size in (*sizes, self.size)) <= _GIB and sum(size.cores for size in (*sizes, self.size)) <= 100
            )

        return sum(map(has_room, range(self.gpus))) >= self.count

    def minimum(self):
        """Returns the lowest cost of all sets of victims, or None if none makes room."""
        costs = []
        for node in self.nodes:
            lower = [holder for holder in self.holders if holder.node == node and holder.priority < PRIORITY]
            subsets = (subset for size in range(len(lower) + 1) for subset in combinations(lower, size))
            costs += [_cost(subset) for subset in subsets if self.fits(node, subset)]
        return min(costs, default=None)

    def wave(self, number):
        """Returns one holder of each GPU. A plain pod cannot select its GPU, so it comes after the first wave.

        The scheduler can count a share twice while it stores the allocation, and does not retry a pod that this has kept out.
        """
        by_gpu = (list(holders) for _, holders in groupby(self.holders, lambda holder: (holder.node, holder.gpu)))
        return [
            holder
            for holders in by_gpu
            for place, holder in enumerate(holders)
            if place + (holder.size.kind == "plain") == number
        ]

    def fill(self, site, wave):
        for holder in self.wave(wave):
            wanted = holder.size.wanted(f"{ATTRIBUTES}.minor == {holder.gpu}")
            site.replicate(holder.app, wanted, priority=holder.priority, on=holder.node, grace_s=holder.grace_s, cpu=0)
            if holder.is_protected:
                budget = {"metadata": {"name": holder.app, "namespace": site.name}, "spec": {"minAvailable": 1}}
                budget["spec"]["selector"] = {"matchLabels": {"app": holder.app}}
                site.create({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", **budget})

    def judge(self, site):
        """Counts the outcome, once the pod is bound or has been told that it preempts none."""
        minimum = self.minimum()
        if minimum is None:
            site.wait_event(holds.REASON_NOT_PREEMPTING, "new")
        node = "" if minimum is None else site.wait_bound("new")
        site.wait_released()
        by_app = {holder.app: holder for holder in self.holders}
        victims = [by_app[app] for app in site.victims()]
        return Counter(
            scenarios=1,
            impossible=minimum is None,
            victims=len(victims),
            wrong=sum(victim.priority >= PRIORITY or victim.node != node for victim in victims)
            + len(victims)
            - len(set(victims)),
            useless=sum(self.fits(node, set(victims) - {victim}) for victim in victims),
            above_minimum=minimum is not None and _cost(victims) > minimum,
        )


def run_scenarios(rig, seeds):
    """Runs the scenarios at the same time, each on its own nodes. Returns the outcome of each seed."""
    scenarios = list(map(Scenario, seeds))
    pairs = [(scenario, Site(rig, *scenario.nodes, gpus=scenario.gpus)) for scenario in scenarios]
    for wave in range(_MAX_SHARES):
        for scenario, site in pairs:
            scenario.fill(site, wave)
        for scenario, site in pairs:
            apps = [holder.app for holder in scenario.wave(wave)]
            wait_until(lambda site=site, apps=apps: all(map(site.node_of, apps)), "the nodes are full", timeout_s=TIMEOUT_S)
    for scenario, site in pairs:
        site.submit("new", scenario.size.wanted(count=scenario.count), priority=PRIORITY)
    outcomes = {scenario.seed: scenario.judge(site) for scenario, site in pairs}
    for _, site in pairs:
        site.close()
    return outcomes


def _cost(victims):
    return sum(victim.is_protected for victim in victims), max((victim.priority for victim in victims), default=-1), len(victims)
