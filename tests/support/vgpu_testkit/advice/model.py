"""Small random clusters that execute printed commands. They are the oracle for advice, so they share no code with the plugin.

Admission is the webhook's own. Scheduling is arithmetic, and makes the scheduler's and the controllers' choices at random.
tests/cluster/test_advice_replay.py compares that with Kubernetes.
"""

from __future__ import annotations

import json
import math
import shlex
from collections import Counter
from dataclasses import dataclass, field
from random import Random

from vgpu_dra.rules import PublishRules, Ratios
from vgpu_gpus.inventory import Gpu
from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_kube.requests.asked import Kind, read_requests
from vgpu_kube.requests.hardware import Hardware, read_slice
from vgpu_state.claims import DeviceKind
from vgpu_state.units import MIB
from vgpu_testkit.kubectl.documents import Object, waiting_claim
from vgpu_testkit.kubectl.scheduling import published
from vgpu_testkit.used_machine.scene import geforce
from vgpu_webhook.budgets.policy.sentences import explain_over_budget
from vgpu_webhook.claims.possible import explain_impossible
from vgpu_webhook.conversion.quota.policy.account import Account

QUOTA_KEY = "limits.manager.nvidia.com/memory"
POD_MILLICORES = 50
_CARDS_MIB = ((4096, 380), (8192, 406), (8192, 406), (12288, 380), (24564, 482), (81559, 480), (143771, 614))  # total, reserve


@dataclass(frozen=True, slots=True)
class Card:
    """A GPU. On a node with a desktop, `percent` leaves room for it."""

    node: str
    gpu: Gpu
    percent: int

    @property
    def mib(self) -> int:
        return self.gpu.allocatable_bytes * self.percent // 100 // MIB

    @property
    def desktop_mib(self) -> int:
        return min(600, self.gpu.allocatable_bytes // MIB - self.mib)


@dataclass(eq=False, slots=True)
class Pod:
    name: str
    card: Card
    own_mib: int
    extensions_mib: list[int] = field(default_factory=list)

    @property
    def mib(self) -> int:
        return self.own_mib + sum(self.extensions_mib)


@dataclass(eq=False, slots=True, kw_only=True)
class Service:
    """A Deployment whose program needs `need_mib`. With less, it logs an error if it `logs_errors`. `pods` have a place."""

    name: str
    mib: int
    need_mib: int
    logs_errors: bool
    strategy: Object
    volume_node: str
    replicas: int = 0
    pods: list[Pod] = field(default_factory=list)

    @property
    def is_rolled_out(self) -> bool:
        return [pod.own_mib for pod in self.pods] == [self.mib] * self.replicas


class Model:
    """The cluster of one seed."""

    def __init__(self, seed: int) -> None:
        self._random = random = Random(seed)
        self.is_tenant = random.random() < 0.35
        self.cards: list[Card] = []
        for node in (f"gke-inference-europe-west4-gpu-pool-{seed}-{number}" for number in range(random.choice((1, 1, 2)))):
            percent, sizes = random.choice((100, 100, 88)), random.choices(_CARDS_MIB, k=random.choice((1, 1, 2)))
            gpus = (geforce(index, "RTX", total_mib=total, reserved_mib=kept) for index, (total, kept) in enumerate(sizes))
            self.cards += [Card(node, gpu, percent) for gpu in gpus]
        self.services: list[Service] = []
        for name in ("llm", "photos", "media", "speech")[: random.randint(1, 4)]:
            self._add_service(f"{name}-{seed}")
        self.millicores = {card.node: self._used_millicores(card.node) + random.choice((20, 70, 2000)) for card in self.cards}
        used = sum(pod.mib for pod in self.pods)
        self.budget_mib, self.quota_mib = (int(used * random.choice((0, 0, 0, 0, 0, 1, 1.3, 2))) for _ in range(2))

    @property
    def pods(self) -> list[Pod]:
        return [pod for service in self.services for pod in service.pods]

    def slices(self, node: str, uid: str = "") -> list[Object]:
        cards = [card for card in self.cards if card.node == node]
        rules = PublishRules(kind=DeviceKind.VGPU, ratios=Ratios(memory_percent=cards[0].percent))
        return published(node, *(card.gpu for card in cards), rules=rules, uid=uid)

    def run(self, command: str) -> bool:
        """Executes a command, and returns whether it has had its whole effect."""
        service = self.service_in(command)
        match shlex.split(command):
            case ["kubectl", "vgpu", "resize", name, "-n", "default", "--memory", size]:
                return self._resize(next(pod for pod in service.pods if pod.name == name), parse_mib(size))
            case ["kubectl", "patch", _, "-n", "default", "-p", patch]:
                service.strategy = service.strategy | json.loads(patch)["spec"]["strategy"]
                self._roll_out(service)
                return True
            case ["kubectl", "set", "resources", _, "-n", "default", "-c", "main", limits]:
                service.mib = parse_mib(limits.removeprefix("--limits=manager.nvidia.com/memory="))
                self._roll_out(service)
                return service.is_rolled_out
        raise AssertionError(f"unexpected command: {command}")

    def service_in(self, command: str) -> Service:
        return next(service for service in self.services if service.name in command)

    def denials(self, service: Service, mib: int) -> list[str]:
        """Returns what the webhook objects to all replicas of this size."""
        hardware = Hardware()
        for resource_slice in (part for node in self.millicores for part in self.slices(node)):
            hardware.note(None, None, read_slice(resource_slice))
        ((asked,),) = read_requests(waiting_claim(memory=f"{mib}Mi", cores="10")["spec"], lambda _: Kind.SHARE)
        others, total = [pod for pod in self.pods if pod not in service.pods], mib * service.replicas
        return [*explain_impossible(asked, (), hardware), *self._over_budget(total, others), *self._over_quota(total, others)]

    def largest_mib(self, service: Service) -> int:
        """Returns the largest share that all replicas can have. It divides each card's room by each number of pods."""
        others, sizes = [pod for pod in self.pods if pod not in service.pods], []
        for node in (node for node in self.millicores if service.volume_node in ("", node)):
            rooms = [self._free(card, others) for card in self.cards if card.node == node]
            parts = sorted((mib // count for mib, cores in rooms for count in range(1, cores // 10 + 1)), reverse=True)
            sizes += parts[: (self.millicores[node] - self._used_millicores(node, others)) // POD_MILLICORES]
        taken = ((self.budget_mib, sum(pod.mib for pod in others)), (self.quota_mib, sum(pod.own_mib for pod in others)))
        return min([sorted(sizes)[-service.replicas], *((limit - used) // service.replicas for limit, used in taken if limit)])

    def _add_service(self, name: str) -> None:
        random, replicas = self._random, self._random.choice((1, 1, 1, 2, 3, 4))
        home = random.choice(self.cards)
        mib = max(int(self._free(home, self.pods)[0] * random.choice((0.15, 0.3, 0.5, 0.7, 0.98))) // replicas // 128 * 128, 512)
        rolling = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": "25%", "maxUnavailable": "25%"}}
        service = Service(
            name=name,
            mib=mib,
            need_mib=int(mib * random.choice((0.2, 0.62, 0.85, 1.05, 1.3, 1.9))),
            logs_errors=random.random() < 0.7,
            strategy=random.choice(({"type": "Recreate"}, rolling)),
            volume_node=random.choice(("", home.node)),
        )
        self.services.append(service)
        while len(service.pods) < replicas and (cards := self._cards_with_room(service)):
            self._start(service, random.choice(cards))
        service.replicas = len(service.pods)
        if not service.pods:
            self.services.pop()

    def _resize(self, pod: Pod, mib: int) -> bool:
        added, (free_mib, free_cores) = max(mib - pod.mib, 256), self._free(pod.card, self.pods)
        fits = mib - pod.own_mib >= 256 and added <= free_mib and free_cores > 0 and not self._over_budget(added, self.pods)
        if fits:
            pod.extensions_mib.append(mib - pod.mib)
        return fits

    def _roll_out(self, service: Service) -> None:
        """Replaces old pods until none is left or the rollout stalls."""
        old = [pod for pod in service.pods if pod.own_mib != service.mib]
        self._random.shuffle(old)
        rolling = service.strategy.get("rollingUpdate") or {"maxSurge": 0, "maxUnavailable": service.replicas}
        surge, unavailable = (
            service.replicas / 4 if rolling[key] == "25%" else rolling[key] for key in ("maxSurge", "maxUnavailable")
        )
        while not service.is_rolled_out:
            cards = [card for card in self._cards_with_room(service) if self._has_cpu(card.node)]
            is_denied = self._over_budget(service.mib, self.pods) or self._over_quota(service.mib, self.pods)
            if old and len(service.pods) > service.replicas - math.floor(unavailable):
                service.pods.remove(old.pop())
            elif cards and not is_denied and len(service.pods) < service.replicas + math.ceil(surge):
                self._start(service, self._random.choice(cards))
            else:
                return

    def _start(self, service: Service, card: Card) -> None:
        service.pods.append(Pod(f"{service.name}-{self._random.getrandbits(24):06x}", card, service.mib))

    def _cards_with_room(self, service: Service) -> list[Card]:
        rooms = {card: self._free(card, self.pods) for card in self.cards if service.volume_node in ("", card.node)}
        return [card for card, (mib, cores) in rooms.items() if mib >= service.mib and cores >= 10]

    def _free(self, card: Card, pods: list[Pod]) -> tuple[int, int]:
        here = [pod for pod in pods if pod.card is card]
        return card.mib - sum(pod.mib for pod in here), 100 - sum(10 + len(pod.extensions_mib) for pod in here)

    def _has_cpu(self, node: str) -> bool:
        return self._used_millicores(node) + POD_MILLICORES <= self.millicores[node]

    def _used_millicores(self, node: str, pods: list[Pod] | None = None) -> int:
        return sum(POD_MILLICORES for pod in (self.pods if pods is None else pods) if pod.card.node == node)

    def _over_budget(self, mib: int, pods: list[Pod]) -> tuple[str, ...]:
        budget = GpuBudget(namespace="default", memory_bytes=self.budget_mib * MIB or None)
        return explain_over_budget(
            Amount(memory_bytes=mib * MIB), budget, {pod.name: Amount(memory_bytes=pod.mib * MIB) for pod in pods}
        )

    def _over_quota(self, mib: int, pods: list[Pod]) -> list[str]:
        key = ("gpus", QUOTA_KEY)
        account = Account({key: self.quota_mib * MIB}, {pod.name: Counter({key: pod.own_mib * MIB}) for pod in pods})
        return list(account.explain_excess("new", Counter({key: mib * MIB}))) if self.quota_mib else []


def parse_mib(size: str) -> int:
    return int(size[:-2]) * {"Mi": 1, "Gi": 1024}[size[-2:]]
