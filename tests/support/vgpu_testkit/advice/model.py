"""Clusters that execute printed commands. They are the oracle for advice, so they share no code with the plugin.

Scheduling is arithmetic. Where Kubernetes has a choice, the model makes it at random, and a pod that already waits comes before
the successor of a stopped one. tests/cluster/test_advice_replay.py compares that with Kubernetes.
"""

import json
import math
import shlex
from dataclasses import dataclass, field
from random import Random

from vgpu_gpus.inventory import Gpu
from vgpu_state.units import MIB
from vgpu_testkit.kubectl.documents import Object

OWN_NAMESPACE = "default"
POD_MILLICORES = 50
SHARE_CORES = 10


@dataclass(frozen=True, slots=True)
class Card:
    """A GPU that publishes `percent` of its memory. Below 100, that leaves room for a desktop."""

    node: str
    gpu: Gpu
    percent: int

    @property
    def mib(self) -> int:
        return self.gpu.allocatable_bytes * self.percent // 100 // MIB

    @property
    def desktop_mib(self) -> int:
        return max(min(600, self.gpu.allocatable_bytes // MIB - self.mib), 0)


@dataclass(eq=False, slots=True)
class Share:
    """The share of a container whose program needs `need_mib`. It has no card while its pod waits.

    A borrower has `max_mib`, and gets what it needs until `Model` stops it.
    """

    own_mib: int
    need_mib: int
    card: Card | None = None
    extensions_mib: dict[str, int] = field(default_factory=dict)
    max_mib: int = 0

    @property
    def mib(self) -> int:
        return self.own_mib + sum(self.extensions_mib.values())

    @property
    def peak_mib(self) -> int:
        return self.need_mib if self.max_mib else min(self.need_mib, self.mib - 8)

    @property
    def borrowed_mib(self) -> int:
        return max(self.peak_mib - self.mib, 0)


@dataclass(eq=False, slots=True)
class Pod:
    """A pod with its shares by container. It waits until it has a node."""

    name: str
    shares: dict[str, Share]
    node: str = ""

    @property
    def template_mib(self) -> dict[str, int]:
        return {container: share.own_mib for container, share in self.shares.items()}


@dataclass(eq=False, slots=True, kw_only=True)
class Service:
    """The pods of one template, which has the sizes `template_mib` by container. With less than it needs, one `logs_errors`.

    `kind` is Deployment, StatefulSet, Job, Pod, InferenceService (which owns a Deployment) or RayCluster (of which all such
    services are worker groups). `node` is its node selector, if any. `max_replicas` is its autoscaler's, if any.
    `max_mib` is the maximum of its containers, if they borrow.
    """

    name: str
    kind: str
    template_mib: dict[str, int]
    need_mib: dict[str, int]
    replicas: int
    namespace: str = OWN_NAMESPACE
    logs_errors: bool = False
    strategy: Object = field(default_factory=dict)
    node: str = ""
    max_replicas: int = 0
    max_mib: int = 0
    pods: list[Pod] = field(default_factory=list)

    @property
    def running(self) -> list[Pod]:
        return [pod for pod in self.pods if pod.node]

    @property
    def has_deployment(self) -> bool:
        return self.kind in ("Deployment", "InferenceService")


class Model:
    """A cluster, as an administrator or a tenant of `OWN_NAMESPACE` uses it. A budget or quota of 0 is none.

    `takers` has the service of each new pod or extension for which a borrower was stopped.
    """

    def __init__(self, cards: list[Card], *, random: Random, is_tenant: bool) -> None:
        self.cards = cards
        self.is_tenant = is_tenant
        self.millicores = {card.node: 4000 for card in cards}
        self.services: list[Service] = []
        self.budget_mib = 0
        self.quota_mib = 0
        self.takers: list[Service] = []
        self._random = random

    @property
    def own_services(self) -> list[Service]:
        return [service for service in self.services if service.namespace == OWN_NAMESPACE]

    @property
    def own_shares(self) -> list[Share]:
        return [share for service in self.own_services for pod in service.pods for share in pod.shares.values()]

    def run(self, command: str) -> None:
        """Executes a command of kubectl, and lets the controllers and the scheduler finish."""
        match shlex.split(command):
            case ["kubectl", "set", "resources", name, "-n", "default", "-c", container, limits]:
                sizes = dict(pair.split("=") for pair in limits.removeprefix("--limits=").split(","))
                self.service(name).template_mib[container] = parse_mib(sizes["manager.nvidia.com/memory"])
                if maximum := sizes.get("manager.nvidia.com/max-memory"):
                    self.service(name).max_mib = parse_mib(maximum)
            case ["kubectl", "patch", name, "-n", "default", "-p", patch]:
                self.service(name).strategy |= json.loads(patch)["spec"]["strategy"]
            case ["kubectl", "scale", name, "-n", "default", replicas]:
                self.service(name).replicas = int(replicas.removeprefix("--replicas="))
            case ["kubectl", "delete", name, "-n", "default", _]:
                service = self.service(name)
                service.pods = [pod for pod in service.pods if f"pod/{pod.name}" != name]
                service.replicas -= service.kind == "Pod"
            case ["kubectl", "get" | "describe" | "logs", *_]:
                pass
            case _:
                raise AssertionError(f"unexpected command: {command}")
        self.settle()

    def service(self, text: str) -> Service:
        """Returns the service whose name, or the name of whose pod, is in the text."""
        return next(service for service in self.services if service.name in text)

    def settle(self) -> None:
        """Runs the scheduler after each step of a controller, until none has a step left."""
        while True:
            waiting = [(service, pod) for service in self.services for pod in service.pods if not pod.node]
            for service, pod in self._random.sample(waiting, len(waiting)):
                self._schedule(service, pod)
            if not any(map(self._reconcile, self.services)):
                return

    def free_mib(self, card: Card) -> int:
        """Returns the memory that a new share or an extension can get. Each also needs compute."""
        shares = self.shares_on(card)
        has_compute = sum(SHARE_CORES + len(share.extensions_mib) for share in shares) < 100
        return card.mib - sum(share.mib for share in shares) if has_compute else 0

    def lent_mib(self, card: Card) -> int:
        return sum(share.borrowed_mib for share in self.shares_on(card))

    def reclaim(self, taker: Service) -> None:
        """Stops the borrowers of each card whose shares lack their memory. Every share of the model is in use."""
        for card in self.cards:
            shares = self.shares_on(card)
            if self.lent_mib(card) > card.mib - sum(share.mib for share in shares):
                self.takers.append(taker)
                for share in (share for share in shares if share.borrowed_mib):
                    share.need_mib = share.mib // 2

    def shares_on(self, card: Card) -> list[Share]:
        return [share for service in self.services for pod in service.pods for share in pod.shares.values() if share.card is card]

    def used_millicores(self, node: str) -> int:
        return sum(POD_MILLICORES for service in self.services for pod in service.pods if pod.node == node)

    @property
    def denies_resizes(self) -> bool:
        """A ResourceQuota cannot count a resize, so the admission policy denies it unless a budget does."""
        return bool(self.quota_mib and not self.budget_mib)

    def budget_allows(self, mib: int) -> bool:
        return not self.budget_mib or sum(share.mib for share in self.own_shares) + mib <= self.budget_mib

    def _schedule(self, service: Service, pod: Pod) -> None:
        nodes = [node for node in self.millicores if service.node in ("", node)]
        for node in self._random.sample(nodes, len(nodes)):
            if self.used_millicores(node) + POD_MILLICORES <= self.millicores[node] and self._allocate(pod, node):
                pod.node = node
                self.reclaim(service)
                return

    def _allocate(self, pod: Pod, node: str) -> bool:
        """Gives each share a GPU of the node, or none of them."""
        for share in pod.shares.values():
            cards = [card for card in self.cards if card.node == node and self._has_room(card, share)]
            share.card = self._random.choice(cards) if cards else None
        if all(share.card for share in pod.shares.values()):
            return True
        for share in pod.shares.values():
            share.card = None
        return False

    def _has_room(self, card: Card, share: Share) -> bool:
        cores = sum(SHARE_CORES + len(other.extensions_mib) for other in self.shares_on(card))
        return share.mib <= self.free_mib(card) and cores + SHARE_CORES <= 100

    def _reconcile(self, service: Service) -> bool:
        """Creates or deletes pods as the service's controller does in one step. Returns whether there was one."""
        new = [pod for pod in service.pods if pod.template_mib == service.template_mib]
        old = [pod for pod in service.pods if pod not in new]
        if len(new) > service.replicas:
            return self._delete(service, new[-1] if service.kind == "StatefulSet" else min(new, key=lambda pod: pod.node))
        if service.has_deployment and service.strategy["type"] == "RollingUpdate":
            return self._roll(service, old, new)
        if service.has_deployment and old:
            return self._delete(service, *old)
        if service.kind == "StatefulSet" and service.running != service.pods:
            return False
        if len(service.pods) < service.replicas:
            return self._create(service)
        return service.kind == "StatefulSet" and bool(old) and self._delete(service, old[-1])

    def _roll(self, service: Service, old: list[Pod], new: list[Pod]) -> bool:
        """Source: reconcileNewReplicaSet and reconcileOldReplicaSets in Kubernetes' pkg/controller/deployment/rolling.go."""
        amounts = (service.strategy["rollingUpdate"][key] for key in ("maxSurge", "maxUnavailable"))
        surge, unavailable = (service.replicas / 4 if amount == "25%" else amount for amount in amounts)
        if len(new) < service.replicas and len(service.pods) < service.replicas + math.ceil(surge) and self._create(service):
            return True
        least = service.replicas - math.floor(unavailable)
        if not old or len(service.pods) - least - sum(not pod.node for pod in new) <= 0:
            return False
        waiting = [pod for pod in old if not pod.node]
        return bool(waiting or len(service.running) > least) and self._delete(service, self._random.choice(waiting or old))

    def _create(self, service: Service) -> bool:
        mib = sum(service.template_mib.values())
        is_over_quota = self.quota_mib and sum(share.own_mib for share in self.own_shares) + mib > self.quota_mib
        if service.namespace == OWN_NAMESPACE and (is_over_quota or not self.budget_allows(mib)):
            return False
        suffix = len(service.pods) if service.kind == "StatefulSet" else f"{self._random.getrandbits(24):06x}"
        shares = {name: Share(mib, service.need_mib[name], max_mib=service.max_mib) for name, mib in service.template_mib.items()}
        service.pods.append(Pod(f"{service.name}-{suffix}", shares))
        return True

    def _delete(self, service: Service, *pods: Pod) -> bool:
        service.pods = [pod for pod in service.pods if pod not in pods]
        return True


def parse_mib(size: str) -> int:
    return int(size[:-2]) * {"Mi": 1, "Gi": 1024}[size[-2:]]
