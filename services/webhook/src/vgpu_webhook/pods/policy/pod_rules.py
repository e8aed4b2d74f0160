"""Finds what a pod may not do with its claims for GPUs, and returns an error for each fault. Pure.

The node would reject all of this later with the same messages, which come from `vgpu_kube.pods`. Some of it works with NRI, and
is rejected only if the pod can be scheduled to a node that prepares claims without NRI.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice

from vgpu_kube.documents import MAX_FINDINGS
from vgpu_kube.pods import container_rules, shared_partitions
from vgpu_kube.pods.claims import ConsumerContainer, ConsumerPod
from vgpu_kube.pods.container_rules import ContainerRules
from vgpu_kube.requests.asked import Kind
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import ContainerName, RequestName
from vgpu_webhook.pods.policy.used_claims import UsedClaim

_WITHOUT_LIMITS = {Kind.WHOLE: "whole GPU", Kind.MIG: "MIG device", Kind.ADMIN: "admin access"}


@dataclass(frozen=True, slots=True, kw_only=True)
class PodEnvironment:
    """Where the pod is to run. `node_without_nri` is a node that may prepare its claims without NRI, "" if there is none.

    `extended` has the GPUs that containers get beside their claims, as `nvidia.com/gpu`.
    """

    rules: ContainerRules
    runtime_handler: str
    node_without_nri: str
    extended: Mapping[ContainerName, str]


def faults_of_pod(claims: Sequence[UsedClaim], place: PodEnvironment) -> Iterator[str]:
    """What is wrong with the pod itself."""
    for claim in claims:
        yield from _missing_requests(claim)
        yield from shared_partitions.concurrent_users(claim.user, claim.shares, claim=claim.name)
        yield from _without_nri(shared_partitions.joined_users(claim.user, claim.shares, claim=claim.name), place)
    sharing = [container for container in _containers(claims) if container.shares or container.gets[Kind.HOTPLUG]]
    if sharing:
        yield from _handler_fault(claims[0].user, place)
    for container in sharing:
        yield from _faults_of_container(container, place)


def faults_with_other_pods(claim: UsedClaim, others: Iterable[ConsumerPod], place: PodEnvironment) -> Iterator[str]:
    """What is wrong with the pod because other pods have the claim too."""
    users = [other_pod for other_pod in others if any(_gets(container, claim.shares) for container in other_pod.containers)]
    held = [
        sentence
        for other_pod in users
        for sentence in islice(
            shared_partitions.held_requests(claim.user, other_pod, claim.shares, claim=claim.name), MAX_FINDINGS
        )
    ]
    if held or not users or not any(_gets(container, claim.shares) for container in claim.user.containers):
        yield from held
    else:
        pods = [claim.user.pod, *(other_pod.pod for other_pod in users)]
        yield from _without_nri([shared_partitions.several_pods(claim.name, pods)], place)


@dataclass(slots=True, kw_only=True)
class _Container:
    """A container with what it gets by all claims: the name of the claim and the request, by the kind of device."""

    about: ConsumerContainer
    who: str
    gets: defaultdict[Kind, list[tuple[str, RequestName]]] = field(default_factory=lambda: defaultdict(list))

    @property
    def shares(self) -> Sequence[tuple[str, RequestName]]:
        return self.gets[Kind.SHARE]


def _containers(claims: Iterable[UsedClaim]) -> Iterable[_Container]:
    containers: dict[ContainerName, _Container] = {}
    for claim in claims:
        for consumer in claim.user.containers:
            who = f"container {consumer.name} of pod {claim.user.pod}"
            container = containers.setdefault(consumer.name, _Container(about=consumer, who=who))
            for request in _gets(consumer, claim.kinds):
                container.gets[claim.kinds[request]].append((claim.name, request))
    return containers.values()


def _gets(container: ConsumerContainer, requests: Collection[RequestName]) -> list[RequestName]:
    """Those of the claim's requests that the container gets."""
    return [request for request in requests if None in container.references or request in container.references]


def _missing_requests(claim: UsedClaim) -> Iterator[str]:
    if not set(claim.kinds.values()) - {Kind.OTHER}:
        return  # a claim for other drivers' devices is not validated
    for container in claim.user.containers:
        for request in container.references:
            if request is not None and request not in claim.kinds:
                yield (
                    f"container {container.name} of pod {claim.user.pod} uses request {request} of claim {claim.name}, which has "
                    f"no such request, and would start without a GPU; the claim has {', '.join(sorted(claim.kinds))}"
                )


def _handler_fault(user: ConsumerPod, place: PodEnvironment) -> Iterator[str]:
    try:
        container_rules.check_handler(f"pod {user.pod}", place.runtime_handler, place.rules)
    except PreconditionFailed as fault:
        yield str(fault)


def _faults_of_container(container: _Container, place: PodEnvironment) -> Iterator[str]:
    for kind, words in _WITHOUT_LIMITS.items():
        for claim, request in container.gets[kind][:1]:
            yield container_rules.gpu_without_limits(container.who, f"the {words} of request {request} of claim {claim}")
    if resource := place.extended.get(container.about.name):
        yield container_rules.gpu_without_limits(container.who, f"the GPU that it gets as {resource}")
    claims = list(dict.fromkeys(claim for claim, _ in container.shares))
    if len(claims) > 1:
        yield from _without_nri([shared_partitions.several_claims(claims[0], claims[1], who=container.who)], place)
    yield from map(str, container_rules.faults(container.who, container.about, place.rules))


def _without_nri(sentences: Iterable[str], place: PodEnvironment) -> Iterator[str]:
    """Yields these errors only if the pod can be scheduled to a node without NRI."""
    if place.node_without_nri:
        yield from (f"{sentence}; node {place.node_without_nri} works without NRI" for sentence in sentences)
