"""Random scheduling queues on Node objects without a kubelet, and what the real scheduler makes of them."""

import random
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.packing import DRA, TIMEOUT_S, Site, new_site, node_of
from vgpu_testkit.cluster.retries import create_retrying
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.scheduling import published, request, share

_NODES = "abcde"
_NVLINK_GROUPS = (0, 1, 1, 2)  # A node loses its only linked pair with its second GPU.
_TEMPLATES = {"half": share(36, 45), "whole": request("gpu-manager"), "pair": request("gpu-manager", count=2)}
# The template, the node policy and the weight. Only the first three can get a hint.
_KINDS = {("share", ""): 6, ("half", ""): 4, ("whole", ""): 2, ("pair", ""): 2, ("half", "none"): 1, ("", ""): 3}
# From worst to best. A request for a pair is allocated by the name of one of packing's alternatives.
_RESULTS = ("not running", "running", "numa", "nvlink", "nvlink-numa")


@dataclass(frozen=True, slots=True, kw_only=True)
class Wanted:
    """A pod. An empty `template` means no GPU. `on` is the only node that it may use, or empty."""

    template: str
    cpus: int
    on: str = ""
    policy: str = ""
    priority: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Scenario:
    """A cluster and its pending pods. `cpus` are those of each node. `queue` starts with the oldest pod."""

    cpus: dict[str, int]
    running: tuple[Wanted, ...]
    queue: tuple[Wanted, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """The result of a scenario.

    `results` has each pod, including those that ran before. `early_hints`, `hints` and `nodes` have only pods that have one.
    An early hint may have moved by the time that the scheduler starts and sees the `hints`.
    """

    results: dict[str, str]
    early_hints: dict[str, str]
    hints: dict[str, str]
    nodes: dict[str, str]

    def worse_than(self, other: Outcome) -> set[str]:
        return {pod for pod, result in self.results.items() if _RESULTS.index(result) < _RESULTS.index(other.results[pod])}


def random_scenario(seed: int) -> Scenario:
    """The nodes differ in size, so that the scheduler seldom has to break a tie at random."""
    dice = random.Random(seed)
    names = _NODES[: dice.randint(3, len(_NODES))]
    cpus = dict(zip(names, dice.sample((48, 56, 64, 72, 80), len(names)), strict=True))
    used = names[: dice.randint(1, 2)]
    running = [
        Wanted(
            template=dice.choice(("share", "half", "whole")), cpus=dice.choice((2, 8)), on=node, priority=dice.choice((-10, 0))
        )
        for node in used
        for _ in range(dice.randint(1, 2))
    ]
    queue = []
    for template, policy in dice.choices(list(_KINDS), list(_KINDS.values()), k=dice.randint(4, 7)):
        is_pinned = dice.random() < (0.8 if policy or not template else 0.15)
        on, priority = dice.choice(used) if is_pinned else "", 10 * (dice.random() < 0.1)
        queue.append(Wanted(template=template, policy=policy, cpus=dice.choice((2, 12, 24, 32)), on=on, priority=priority))
    return Scenario(cpus=cpus, running=tuple(running), queue=tuple(queue))


def schedule(cluster: Cluster, scenario: Scenario, *, has_hints: bool) -> Outcome:
    """Forms the queue while the scheduler is stopped. The webhook must run with node hints.

    A scheduler that starts takes the pods in the order of their names, if the feature gate WatchListClient is off.

    Without `has_hints`, each pod has a host port of its own. It then gets no hint, and fits wherever it did.
    """
    with new_site(cluster) as site:
        _prepare(site, scenario)
        names = [f"running-{number}" for number in range(len(scenario.running))]
        for name, wanted in zip(names, scenario.running, strict=True):
            site.place(_pod(site, name, wanted))
        cluster.kill("kube-scheduler")
        early_hints = {}
        for number, wanted in enumerate(scenario.queue):
            names.append(f"queued-{number:02}")
            ports = [] if has_hints else [{"hostPort": 8000 + number, "containerPort": 80}]
            if node := create_with_claims(site, _pod(site, names[-1], wanted, ports=ports))["status"].get("nominatedNodeName"):
                early_hints[names[-1]] = node[-1]
        _wait_for_webhook(site)
        hints = {name: node[-1] for name, pod in _pods(site) if (node := pod["status"].get("nominatedNodeName"))}
        cluster.restart("kube-scheduler")
        _wait_for_scheduler(site)
        bound = {name: pod for name, pod in _pods(site) if "nodeName" in pod["spec"]}
        results = {name: _result(site, bound[name]) if name in bound else "not running" for name in names}
        nodes = {name: node_of(pod) for name, pod in bound.items()}
        return Outcome(results=results, early_hints=early_hints, hints=hints, nodes=nodes)


def create_with_claims(site: Site, pod: Object) -> Object:
    """Creates the pod, and returns the first version that names all its claims. A nominated node in it is an early hint."""
    templates = sum("resourceClaimTemplateName" in claim for claim in pod["spec"].get("resourceClaims", ()))
    created = create_retrying(site.api, site.pods, pod)
    return versions_until(site, created, lambda version: len(version["status"].get("resourceClaimStatuses", ())) == templates)[-1]


def versions_until(site: Site, pod: Object, is_last: Callable[[Object], bool]) -> list[Object]:
    """Returns each version of the pod that the API server stores, starting with this one."""
    versions = [pod]
    with closing(site.api.watch(site.pods, since=pod["metadata"]["resourceVersion"], timeout_s=TIMEOUT_S)) as events:
        later = (event["object"] for event in events if event["object"]["metadata"]["uid"] == pod["metadata"]["uid"])
        while not is_last(versions[-1]):
            versions.append(next(later))
    return versions


def _prepare(site: Site, scenario: Scenario) -> None:
    for priority in {wanted.priority for wanted in (*scenario.running, *scenario.queue)} - {0}:
        metadata = {"name": f"{site.name}-{priority + 10}"}
        site.create("/apis/scheduling.k8s.io/v1/priorityclasses", {"metadata": metadata, "value": priority})
        probe = _pod(site, "probe", Wanted(template="", cpus=1, priority=priority))
        wait_until(partial(_is_admitted, site.api.create, f"{site.pods}?dryRun=All", probe), "the PriorityClass is known")
    for short, cpus in scenario.cpus.items():
        _add_node(site, short, cpus, {"site": site.name})
    _add_node(site, "z", 8, {"probes": site.name})
    for name, wanted in _TEMPLATES.items():
        wait_until(partial(_is_admitted, site.add_template, name, wanted), "the webhook knows the GPUs", timeout_s=TIMEOUT_S)


def _is_admitted(create: Callable[..., object], *arguments: object) -> bool:
    """Admission reads GPUs and PriorityClasses from caches."""
    try:
        create(*arguments)
    except ApiError:
        return False
    return True


def _add_node(site: Site, short: str, cpus: int, labels: dict[str, str]) -> None:
    """Unlike those of `Site.add_nodes`, it is empty."""
    name = f"{site.name}-{short}"
    metadata = {"name": name, "labels": {**labels, "short": short, "kubernetes.io/hostname": name}}
    node = site.create("/api/v1/nodes", {"metadata": metadata, "status": {"capacity": {"pods": "50", "cpu": str(cpus)}}})
    gpus = [replace(h100(number), nvlink_group=group) for number, group in enumerate(_NVLINK_GROUPS)]
    for resource_slice in published(name, *gpus, uid=node["metadata"]["uid"]):
        site.create(f"{DRA}/resourceslices", resource_slice)


def _pod(site: Site, name: str, wanted: Wanted, **container: Any) -> Object:
    pod = site.pod(wanted.template, policy=wanted.policy, on=wanted.on)
    pod["metadata"]["name"] = name
    (main,) = pod["spec"]["containers"]
    main |= container
    main["resources"]["requests"]["cpu"] = str(wanted.cpus)
    if not wanted.template:
        del main["resources"]["claims"], pod["spec"]["resourceClaims"]
    if wanted.priority:
        pod["spec"]["priorityClassName"] = f"{site.name}-{wanted.priority + 10}"
    return pod


def _wait_for_webhook(site: Site) -> None:
    """The webhook writes the hint of the youngest pod last. That is a probe with a node of its own, and no early hint."""
    probe = _pod(site, "probe", Wanted(template="share", cpus=1))
    probe["spec"] |= {"nodeSelector": {"probes": site.name}, "schedulingGates": [{"name": "example.com/probe"}]}
    create_with_claims(site, probe)
    path = f"{site.pods}/probe"
    site.api.patch(path, {"spec": {"schedulingGates": None}})
    site.api.wait_for(path, lambda pod: "nominatedNodeName" in pod["status"], timeout_s=TIMEOUT_S)
    site.api.delete(path, grace_s=0)


def _wait_for_scheduler(site: Site) -> None:
    """Until each pod has a node, or is unschedulable and does not preempt."""

    def is_decided(pod: Object) -> bool:
        reasons = [condition.get("reason") for condition in pod["status"].get("conditions", ())]
        return "nodeName" in pod["spec"] or ("Unschedulable" in reasons and "nominatedNodeName" not in pod["status"])

    wait_until(lambda: all(is_decided(pod) for _, pod in _pods(site)), "the scheduler has decided", timeout_s=TIMEOUT_S)


def _pods(site: Site) -> Iterator[tuple[str, Object]]:
    return (
        (pod["metadata"]["name"], pod) for pod in site.api.get(site.pods)["items"] if "deletionTimestamp" not in pod["metadata"]
    )


def _result(site: Site, pod: Object) -> str:
    for status in pod["status"].get("resourceClaimStatuses", ()):
        claim = site.api.get(f"{site.claims}/{status['resourceClaimName']}")
        alternative = claim["status"]["allocation"]["devices"]["results"][0]["request"].partition("/")[2]
        if alternative in _RESULTS:
            return str(alternative)
    return "running"
