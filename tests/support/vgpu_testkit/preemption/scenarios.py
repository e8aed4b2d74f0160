"""Random full clusters with one waiting pod, and the cheapest victims by brute force. It shares no code with the controller.

Most scenarios have one scheduling rule, which relates the waiting pod to some `marked` pods or to some nodes.
"""

import random
from collections import Counter
from contextlib import closing
from dataclasses import dataclass
from itertools import combinations, product

from vgpu_kube.scheduling import holds
from vgpu_testkit.kubectl.scheduling import request, share
from vgpu_testkit.preemption.rig import PLAIN, TIMEOUT_S, Site
from vgpu_testkit.preemption.rule_cases import HOST, PORT, ZONE, RuleSite, affinity, spreading, using_volume

PRIORITY = 100
_GIB = 79
_EXCLUSIVE_RULES = ("host port", "anti-affinity", "anti-affinity of others")  # no marked pod may stay on the node
_RULES = ("", "", *_EXCLUSIVE_RULES, "spreading", "affinity", "volume zone", "volume limit")


@dataclass(frozen=True)
class Size:
    """A request for one GPU. `kind` is share, whole or plain. The last two take all of a GPU."""

    kind: str
    gib: int = _GIB
    cores: int = 100

    def wanted(self, **fields):
        if self.kind == "share":
            return share(self.gib, self.cores, **fields)
        return request("gpu-manager", **fields) if self.kind == "whole" else {PLAIN: str(fields.get("count", 1))}


@dataclass(frozen=True, eq=False)
class Holder:
    app: str
    node: str
    gpu: int
    size: Size
    priority: int
    is_protected: bool
    grace_s: int

    def options(self):
        """Returns the options of its pod. Without `Never`, a victim's replacement would preempt pods in turn."""
        return {"priority": self.priority, "preemptionPolicy": "Never", "on": self.node, "grace_s": self.grace_s, "cpu": 0}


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
        self.rule = choice(_RULES)
        self.marked = [holder for holder in self.holders if self._random.random() < 0.25]
        if self.rule == "host port":
            self.marked = list({holder.node: holder for holder in self.marked}.values())
        self.zones = self._random.sample(self.nodes, self._random.randint(1, len(self.nodes)))

    def _fill(self, node, gpu):
        choice = self._random.choice
        sizes = [Size(kind)] if (kind := choice(("share",) * 4 + ("whole", "plain"))) != "share" else []
        for _ in range(6 if kind == "share" else 0):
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

        return sum(map(has_room, range(self.gpus))) >= self.count and self._obeys_rule(node, gone)

    def _obeys_rule(self, node, gone):
        marked = [holder for holder in self.marked if holder.node == node]
        staying = [holder for holder in marked if holder not in gone]
        match self.rule:
            case rule if rule in _EXCLUSIVE_RULES:
                return not staying
            case "spreading":
                return all(len(staying) <= sum(holder.node == other for holder in self.marked) for other in self.nodes)
            case "affinity":  # a partner is preempted only beside one that cannot be
                return bool(marked) and (staying == marked or any(holder.priority >= PRIORITY for holder in marked))
            case "volume zone":
                return node in self.zones
            case "volume limit":
                return len(staying) < self.volume_limit(node)
        return True

    def minimum(self):
        """Returns the lowest cost of all sets of victims, or None if none makes room."""
        lowest = None
        for node, gpus in product(self.nodes, combinations(range(self.gpus), self.count)):
            relevant = (holder for holder in self.holders if holder.gpu in gpus or holder in self.marked)
            lower = [holder for holder in relevant if holder.node == node and holder.priority < PRIORITY]
            subsets = (subset for size in range(len(lower) + 1) for subset in combinations(lower, size))
            for subset in subsets:
                if (lowest is None or _cost(subset) < lowest) and self.fits(node, subset):
                    lowest = _cost(subset)
        return lowest

    def place(self, site):
        """Creates the nodes, the volumes, and the holders that have a claim, on their GPUs."""
        for node in self.nodes:
            site.add_zone(node, gpus=self.gpus)
        self._add_volumes(site)
        for holder in (holder for holder in self.holders if holder.size.kind != "plain"):
            site.place(holder.app, holder.size.wanted(), gpu=holder.gpu, **holder.options(), **self.holder_rule(holder))

    def _add_volumes(self, site):
        if self.rule == "volume zone":
            term = {"matchExpressions": [{"key": ZONE, "operator": "In", "values": self.zones}]}
            site.claim_volume("new", is_bound=True, nodeAffinity={"required": {"nodeSelectorTerms": [term]}})
        if self.rule == "volume limit":
            for name in ("new", *(holder.app for holder in self.marked)):
                site.claim_volume(name, is_bound=True)
            for node in self.nodes:
                site.limit_volumes(node, self.volume_limit(node))

    def volume_limit(self, node):
        """Returns a limit that the node's marked pods reach."""
        return max(sum(holder.node == node for holder in self.marked), 1)

    def holder_rule(self, holder):
        """Returns the options that the rule adds to a holder's pod."""
        by_rule = {
            "host port": {"container": PORT},
            "anti-affinity of others": affinity("podAntiAffinity", "new"),
            "volume limit": using_volume(holder.app),
        }
        return by_rule.get(self.rule, {}) if holder in self.marked else {}

    def waiting_rule(self):
        """Returns the options that the rule adds to the waiting pod."""
        marked = [holder.app for holder in self.marked] or ["none"]
        by_rule = {
            "host port": {"container": PORT},
            "anti-affinity": affinity("podAntiAffinity", *marked),
            "spreading": spreading(HOST, "new", *marked),
            "affinity": affinity("podAffinity", *marked),
            "volume zone": using_volume("new"),
            "volume limit": using_volume("new"),
        }
        return by_rule.get(self.rule, {})

    def replicate(self, site):
        """Creates the plain pods, and a ReplicaSet that adopts each other pod that may be preempted."""
        for holder in self.holders:
            if holder.size.kind == "plain" or holder.priority < PRIORITY:
                site.replicate(holder.app, holder.size.wanted(), **holder.options(), **self.holder_rule(holder))
            if holder.is_protected:
                budget = {"metadata": {"name": holder.app, "namespace": site.name}, "spec": {"minAvailable": 1}}
                budget["spec"]["selector"] = {"matchLabels": {"app": holder.app}}
                site.create({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", **budget})

    def evaluate(self, site):
        """Counts the outcome, once the pod is bound or has been told that it preempts none."""
        minimum = self.minimum()
        if minimum is None:
            site.wait_event(holds.REASON_NOT_PREEMPTING, "new")
        node = "" if minimum is None else site.wait_bound("new")
        site.wait_released()
        return self.count_outcome(node, site.victims())

    def holders_of(self, apps):
        by_app = {holder.app: holder for holder in self.holders}
        return [by_app[app] for app in apps]

    def count_outcome(self, node, apps):
        """Counts what is wrong with preempting the pods of these apps for the waiting pod on the node."""
        minimum, victims = self.minimum(), self.holders_of(apps)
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
    pairs = [(scenario, RuleSite(rig)) for scenario in scenarios]
    for scenario, site in pairs:
        scenario.place(site)
    with closing(Site(rig, "a")) as probe:
        # Afterwards, the scheduler has seen all earlier claims, and the ReplicaSet controller all earlier pods.
        probe.run("probe", share(1, 1))
        path = f"/apis/apps/v1/namespaces/{probe.name}/replicasets/probe"
        rig.api.wait_for(path, lambda found: found["status"]["replicas"], timeout_s=TIMEOUT_S)
    for scenario, site in pairs:
        scenario.replicate(site)
    for scenario, site in pairs:
        for holder in scenario.holders:
            site.wait_bound(holder.app)
        assert len(site.pods()) == len(scenario.holders)
    for scenario, site in pairs:
        site.submit("new", scenario.size.wanted(count=scenario.count), priority=PRIORITY, **scenario.waiting_rule())
    outcomes = {scenario.seed: scenario.evaluate(site) for scenario, site in pairs}
    for _, site in pairs:
        site.delete_waiting_pods()
    return outcomes


def _cost(victims):
    return sum(victim.is_protected for victim in victims), max((victim.priority for victim in victims), default=-1), len(victims)
