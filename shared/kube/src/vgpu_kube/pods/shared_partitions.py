"""Decides which containers may use which requests, and which of them share a partition that is created at Prepare. Pure.

Only one live container may hold a request, with or without NRI.

Without NRI, partitions are created at Prepare, and the rules are stricter. Two containers that use the same request share a
partition, and so do all that are connected in this way: the partitions are the connected components of a graph of containers and
requests. The containers of a partition must run one at a time, so a claim is rejected if two of them can run concurrently.

Source: vgpu-manager pkg/claimresolve/partitions.go; its special key for a single container holds a slash and is not used.
"""

import hashlib
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, combinations, islice, product

from vgpu_kube.documents import MAX_FINDINGS
from vgpu_kube.pods.claims import ConsumerContainer, ConsumerPod
from vgpu_state import ids
from vgpu_state.claims import ClaimRef, ContainerKind, PodRef
from vgpu_state.ids import PartitionName, PodUid, RequestName

_MAX_NAMED = 5  # requests named in a message, because an Event has 1024 characters
_WHY = "without NRI its partitions are created at Prepare"
# Why two containers cannot use one request at once.
_RULE = "only one container at a time may hold a vGPU request"
ONE_HOLDER = f"{_RULE}; use a separate request for each container"
CLAIM_PER_POD = "give each pod its own claim with resourceClaimTemplateName instead of resourceClaimName"


@dataclass(frozen=True, slots=True, kw_only=True)
class Component:
    """Containers that share a partition, and the main requests that the partition covers. Both are sorted, neither is empty."""

    containers: tuple[ConsumerContainer, ...]
    requests: tuple[RequestName, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class PartitionPlan:
    """The pod whose containers get partitions, and a component for each partition, in order of their keys."""

    pod: PodRef
    components: tuple[Component, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class PartitionsRejected:
    """The reasons why a claim's partitions cannot be created at Prepare: at least one message, each with the claim's name."""

    reasons: tuple[str, ...]


def component_key(pod_uid: PodUid, component: Component) -> PartitionName:
    """Returns the name of the partition that these containers share. It depends on them and their requests, not on order."""
    containers = sorted(f"{pod_uid}/{_kind(container)}/{container.name}" for container in component.containers)
    text = f"{','.join(containers)}|{','.join(sorted(component.requests))}"
    return ids.eager_partition_name(hashlib.sha256(text.encode()).hexdigest())


def can_run_concurrently(a: ConsumerContainer, b: ConsumerContainer) -> bool:
    """Whether two containers of one pod can run at the same time.

    Source: kubelet runs init containers one after the other, each to completion, before the app containers. A sidecar starts in
    its turn among the init containers and runs until the pod terminates.
    """
    kinds = {a.kind, b.kind}
    if ContainerKind.INIT not in kinds:
        return True
    if ContainerKind.SIDECAR not in kinds:
        return False
    sidecar, init = (a, b) if a.kind is ContainerKind.SIDECAR else (b, a)
    return init.position > sidecar.position


def plan_partitions(
    claim: ClaimRef, requests: Collection[RequestName], pods: Sequence[ConsumerPod]
) -> PartitionPlan | PartitionsRejected:
    """The partitions of a claim, or why it cannot have them. The order of the input does not matter.

    `requests` are the main names of the claim's vGPU requests. The plan has no component where the pod refers to none of them.
    """
    consumers = sorted(
        (consumer for consumer in pods if consumer.containers), key=lambda consumer: (consumer.pod.name, consumer.pod.uid)
    )
    if not consumers:
        return _rejected(
            f"claim {claim}: no container of the pods in its status.reservedFor refers to it; {_WHY}, for those containers; name "
            "the claim in resources.claims of a container"
        )
    users = [consumer for consumer in consumers if any(edges(container, requests) for container in consumer.containers)]
    if len(users) > 1:
        return _rejected(several_pods(claim, [consumer.pod for consumer in users]))
    user = (users or consumers)[0]
    conflicts = chain(concurrent_users(user, requests, claim=claim), joined_users(user, requests, claim=claim))
    if reasons := tuple(islice(conflicts, MAX_FINDINGS)):
        return PartitionsRejected(reasons=reasons)
    components = sorted(_components(user.containers, requests), key=lambda component: component_key(user.pod.uid, component))
    return PartitionPlan(pod=user.pod, components=tuple(components))


def concurrent_users(user: ConsumerPod, requests: Collection[RequestName], *, claim: object) -> Iterator[str]:
    """Yields a message for each pair of the pod's containers that can run concurrently and share a request. It never works."""
    for a, b in _concurrent_pairs(user.containers, requests):
        if shared := edges(a, requests) & edges(b, requests):
            yield (
                f"claim {claim}: containers {a.name} and {b.name} of pod {user.pod} can run concurrently and share "
                f"{named(shared)}; {ONE_HOLDER}"
            )


def held_requests(user: ConsumerPod, other: ConsumerPod, requests: Collection[RequestName], *, claim: object) -> Iterator[str]:
    """Yields a message for each container of the pod that needs a request which the other pod holds. It never works.

    The other pod's init containers do not count, because they hold nothing once they have exited.
    """
    lasting = [container for container in other.containers if container.kind is not ContainerKind.INIT]
    holders = {request: container for container in lasting for request in edges(container, requests)}
    for container in user.containers:
        if held := sorted(edges(container, requests) & holders.keys()):
            who, holder = f"container {container.name} of pod {user.pod}", f"container {holders[held[0]].name} of pod {other.pod}"
            yield held_by_another(who, held[0], claim=claim, holder=holder)


def held_by_another(who: object, request: RequestName, *, claim: object, holder: object) -> str:
    """Why a container cannot have a request that a container of another pod holds."""
    return f"{who} needs request {request} of claim {claim}, which {holder} holds; {_RULE}; {CLAIM_PER_POD}"


def held_in_pod(who: object, request: RequestName, *, claim: object, holder: object) -> str:
    """Why a container cannot have a request that another container of the same pod holds."""
    return f"{who} needs request {request} of claim {claim}, which {holder} holds; {ONE_HOLDER}"


def joined_users(user: ConsumerPod, requests: Collection[RequestName], *, claim: object) -> Iterator[str]:
    """Yields a message for each pair of concurrent containers that get one partition although they share no request.

    That happens if a third container uses a request of each. Such a pod works only with NRI.
    """
    for component in _components(user.containers, requests):
        for a, b in _concurrent_pairs(component.containers, requests):
            if not edges(a, requests) & edges(b, requests):
                yield (
                    f"claim {claim}: containers {a.name} and {b.name} of pod {user.pod} can run concurrently, but other "
                    f"containers join their requests into one partition, covering {named(component.requests)}; {_WHY}, one for "
                    "all containers that share a request; do not use requests of both in another container"
                )


def several_pods(claim: object, pods: Sequence[PodRef]) -> str:
    """Why a claim cannot be prepared for these pods, which use different requests of it. This works only with NRI."""
    more = f" and {len(pods) - 2} more" if len(pods) > 2 else ""
    return (
        f"claim {claim}: pods {pods[0]} and {pods[1]}{more} use its vGPU requests; {_WHY}, for one pod; use a separate claim for "
        "each pod (resourceClaimTemplateName)"
    )


def several_claims(claim: object, other: object, *, who: object) -> str:
    """Why a container cannot have shares from two claims. This works only with NRI."""
    return (
        f"claim {claim} cannot be prepared without NRI: {who} uses claim {other} too, and without NRI a container can use only "
        "one vGPU claim; use one claim with several requests"
    )


def _rejected(reason: str) -> PartitionsRejected:
    return PartitionsRejected(reasons=(reason,))


def _kind(container: ConsumerContainer) -> ContainerKind:
    """The kind as it goes into the key, where a sidecar counts as an init container."""
    return ContainerKind.APP if container.kind is ContainerKind.APP else ContainerKind.INIT


def edges(container: ConsumerContainer, requests: Collection[RequestName]) -> set[RequestName]:
    return (
        set(requests)
        if None in container.references
        else set(requests).intersection(request for request in container.references if request)
    )


def _components(containers: Iterable[ConsumerContainer], requests: Collection[RequestName]) -> list[Component]:
    groups: list[tuple[list[ConsumerContainer], set[RequestName]]] = []
    for container in containers:
        joined, covered = [container], edges(container, requests)
        if not covered:
            continue
        disjoint = []
        for others, theirs in groups:
            if covered & theirs:
                # The groups found so far have no request in common, so joining one of them cannot connect another.
                others += joined
                joined, covered = others, covered | theirs
            else:
                disjoint.append((others, theirs))
        groups = [*disjoint, (joined, covered)]
    return [
        Component(
            containers=tuple(sorted(members, key=lambda container: (_kind(container), container.name))),
            requests=tuple(sorted(over)),
        )
        for members, over in groups
    ]


def _concurrent_pairs(
    containers: Iterable[ConsumerContainer], requests: Collection[RequestName]
) -> Iterator[tuple[ConsumerContainer, ConsumerContainer]]:
    """Returns each pair of containers that can run concurrently and use some of the requests.

    A pod may have thousands of init containers. Two of them never run at once, so they are not compared with each other.
    """
    users = sorted(
        (container for container in containers if edges(container, requests)),
        key=lambda container: (_kind(container), container.name),
    )
    lasting = [container for container in users if container.kind is not ContainerKind.INIT]
    init = [container for container in users if container.kind is ContainerKind.INIT]
    return (pair for pair in chain(combinations(lasting, 2), product(lasting, init)) if can_run_concurrently(*pair))


def named(requests: Iterable[RequestName]) -> str:
    names = sorted(requests)
    more = f" and {len(names) - _MAX_NAMED} more" if len(names) > _MAX_NAMED else ""
    return f"request{'s' if len(names) > 1 else ''} {', '.join(names[:_MAX_NAMED])}{more}"
