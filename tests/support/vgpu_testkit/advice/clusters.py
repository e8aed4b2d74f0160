"""Small random clusters, most of them nearly full."""

from random import Random

from vgpu_testkit.advice.model import OWN_NAMESPACE, POD_MILLICORES, Card, Model, Pod, Service, Share
from vgpu_testkit.used_machine.scene import geforce

_CARDS_MIB = ((8192, 406), (8192, 406), (12288, 380), (24564, 482), (81559, 480), (143771, 614))  # total, reserve
_KINDS = (*["Deployment"] * 6, "StatefulSet", "StatefulSet", "Job", "Pod", "InferenceService", "RayCluster", "RayCluster")
_BORROWER_MIB = 512
ROLLING = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": "25%", "maxUnavailable": "25%"}}


def random_cluster(seed: int) -> Model:
    random = Random(seed)
    model = Model(_cards(random, seed), random=random, is_tenant=random.random() < 0.4)
    names = ["llm", "photos", "media", "speech"][: random.randint(1, 4)]
    for name in random.sample([*names, "rival"], len(names) + 1):
        _add_service(model, random, f"{name}-{seed}", "team-b" if name == "rival" else OWN_NAMESPACE)
    model.millicores = {node: model.used_millicores(node) + random.choice((20, 70, 2000, 2000)) for node in model.millicores}
    if random.random() < 0.4:
        _add_waiting_job(model, random, f"batch-{seed}")
    for service in model.own_services:
        _disturb(model, random, service)
    used_mib = sum(share.mib for share in model.own_shares)
    model.budget_mib = int(used_mib * random.choice((0, 0, 0, 0, 0, 1, 1.3, 2)))
    model.quota_mib = int(used_mib * random.choice((0, 0, 0, 0, 0, 1, 1.3, 2)))
    return model


def lending_cluster(seed: int) -> Model:
    """Returns a random cluster in which a borrower uses much of what is free on each card that lends. The user can see it."""
    model = random_cluster(seed)
    random = Random(seed)
    for number, card in enumerate(card for card in model.cards if card.percent <= 100):
        if (lendable_mib := model.free_mib(card) - _BORROWER_MIB) <= 0 or len(model.shares_on(card)) > 7:
            continue
        namespace = OWN_NAMESPACE if model.is_tenant else random.choice((OWN_NAMESPACE, "team-b"))
        service = _deployment(f"borrower{number}-{seed}", _BORROWER_MIB, _BORROWER_MIB // 2, replicas=1)
        service.namespace, service.node, service.max_mib = namespace, card.node, 2 * card.mib
        need_mib = _BORROWER_MIB + int(lendable_mib * random.choice((0.5, 0.9, 1)))
        service.pods = [
            Pod(f"{service.name}-0", {"main": Share(_BORROWER_MIB, need_mib, card, max_mib=service.max_mib)}, card.node)
        ]
        model.services.append(service)
        model.millicores[card.node] += POD_MILLICORES
        model.budget_mib += model.budget_mib and _BORROWER_MIB
        model.quota_mib += model.quota_mib and _BORROWER_MIB
    return model


def oversized_cluster(seed: int, *, has_waiting_pod: bool) -> Model:
    """Returns one or two cards that Deployments fill, each of which uses at most a fifth of its share.

    A Job may wait for a quarter of the first card. All pods fit at their peaks with a margin of 20 % and 1 GiB.
    """
    random = Random(seed)
    sizes = random.choices(_CARDS_MIB[3:], k=random.choice((1, 1, 2)))
    cards = [
        Card(f"full-{seed}-{has_waiting_pod:d}-{number}", geforce(0, "RTX", total_mib=total, reserved_mib=reserved), 100)
        for number, (total, reserved) in enumerate(sizes)
    ]
    model = Model(cards, random=random, is_tenant=random.random() < 0.4)
    for number, card in enumerate(cards):
        counts = random.choice(((1,), (1, 1), (1, 1), (1, 1, 1), (2,), (2, 1), (3,), (2, 2), (4,)))
        weights = [random.uniform(1, 1.3) for _ in counts]
        total = sum(weight * count for weight, count in zip(weights, counts, strict=True))
        for name, weight, replicas in zip(("llm", "photos", "media"), weights, counts, strict=False):
            mib = int(card.mib * weight / total) // 128 * 128
            service = _deployment(f"{name}{number}-{seed}", mib, int(mib * random.uniform(0.1, 0.2)), replicas=replicas)
            service.node, service.strategy = card.node, dict(random.choice(({"type": "Recreate"}, ROLLING, ROLLING, ROLLING)))
            model.services.append(service)
    model.settle()
    if has_waiting_pod:
        mib = cards[0].mib // 4
        job = Service(name=f"batch-{seed}", kind="Job", template_mib={"main": mib}, need_mib={"main": mib * 4 // 5}, replicas=1)
        job.namespace, job.node = random.choice((OWN_NAMESPACE, "team-b")), cards[0].node
        model.services.append(job)
        model.settle()
    return model


def _deployment(name: str, mib: int, need_mib: int, *, replicas: int) -> Service:
    sizes, needs = {"main": mib}, {"main": need_mib}
    return Service(name=name, kind="Deployment", template_mib=sizes, need_mib=needs, replicas=replicas, strategy=dict(ROLLING))


def _cards(random: Random, seed: int) -> list[Card]:
    cards = []
    for number in range(random.choice((1, 1, 2))):
        node, percent = f"gke-inference-europe-west4-gpu-pool-{seed}-{number}", random.choice((100, 100, 100, 88, 200))
        for index, (total, reserved) in enumerate(random.choices(_CARDS_MIB, k=random.choice((1, 1, 2)))):
            cards.append(Card(node, geforce(index, "RTX", total_mib=total, reserved_mib=reserved), percent))
    return cards


def _add_service(model: Model, random: Random, name: str, namespace: str) -> None:
    """Adds a service with as many of its replicas as fit. The first needs the most."""
    kind, home = random.choice(_KINDS) if namespace == OWN_NAMESPACE else "Job", random.choice(model.cards)
    replicas = 1 if kind == "Pod" else random.choice((1, 1, 1, 2, 2, 3, 4))
    containers = random.choice((["main"], ["main"], ["main"], ["main", "embedder"]))
    room_mib = model.free_mib(home) // replicas // len(containers)
    sizes = {name: max(int(room_mib * random.choice((0.15, 0.3, 0.5, 0.7, 0.98))) // 128 * 128, 512) for name in containers}
    service = Service(
        name=name,
        namespace=namespace,
        kind=kind,
        template_mib=sizes,
        need_mib={name: int(mib * random.choice((0.2, 0.62, 0.85, 1.05, 1.3, 1.9))) for name, mib in sizes.items()},
        replicas=replicas,
        logs_errors=random.random() < 0.7,
        strategy=dict(random.choice(({"type": "Recreate"}, ROLLING, ROLLING))),
        node=random.choice(("", home.node)),
    )
    model.services.append(service)
    model.settle()
    service.pods = service.running
    service.replicas = len(service.pods)
    for share in (share for pod in service.pods[1:] for share in pod.shares.values()):
        share.need_mib = int(share.need_mib * random.choice((1, 1, 0.4)))
    if not service.pods:
        model.services.pop()


def _add_waiting_job(model: Model, random: Random, name: str) -> None:
    """Adds a pod that needs a little more than any GPU has free, so it takes the place of almost any pod that stops."""
    sizes = {"main": max(*map(model.free_mib, model.cards), 0) + 256}
    namespace = random.choice((OWN_NAMESPACE, "team-b"))
    needs = {"main": sizes["main"] * 4 // 5}
    model.services.append(Service(name=name, namespace=namespace, kind="Job", template_mib=sizes, need_mib=needs, replicas=1))
    model.settle()


def _disturb(model: Model, random: Random, service: Service) -> None:
    """May give the service an autoscaler, which may want another replica now, or start a rollout that may stall."""
    chance = random.random()
    if service.kind in ("Deployment", "StatefulSet") and chance < 0.35:
        service.max_replicas = service.replicas + 2
        service.replicas += chance < 0.22
    elif service.has_deployment and service.strategy == ROLLING and chance > 0.7:
        service.template_mib["main"] += random.choice((-256, 128, 128, 1024))
    model.settle()
