"""What each container of a pod has of which GPU: asked, given, enforced and used. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from vgpu_kube.extension import target_of_claim
from vgpu_kubectl.model.cluster import Object
from vgpu_kubectl.model.documents import quantity
from vgpu_kubectl.model.objects import plugin_resources
from vgpu_state import driver
from vgpu_state.usage import ContainerUse, NodeUse, PartUse


@dataclass(frozen=True, slots=True, kw_only=True)
class Amount:
    """Memory and percent of the compute of a GPU. None stands for all of it where it is asked, given or enforced."""

    memory_bytes: int | None
    cores_percent: int | None

    def __add__(self, other: Amount) -> Amount:
        return Amount(
            memory_bytes=_sum(self.memory_bytes, other.memory_bytes), cores_percent=_sum(self.cores_percent, other.cores_percent)
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Part:
    """What one container has of one GPU. If it has several shares of the GPU, they are added up, as they are enforced.

    `use` has what is enforced and used. An amount is None if it is not known. `given` includes `extensions`, which has the
    amounts that were added to the running container, by claim. An attached GPU has no `claims` beside them.

    A part with `count` devices of a device plugin's `resource` has no `device`: only the monitor knows which they are.
    If the container `has_exited`, `use` has only its last limits and its history.
    """

    container: str
    node: str
    device: str
    claims: tuple[str, ...]
    requests: tuple[str, ...] = ()
    asked: Amount | None = None
    given: Amount | None = None
    use: PartUse | None = None
    extensions: Mapping[str, Amount] = field(default_factory=dict, hash=False)
    resource: str = ""
    count: int = 0
    has_exited: bool = False


def parts_of(pod: Object, claims: Mapping[str, Object]) -> list[Part]:
    """The parts by the pod's claims, which `claims` has by the pod's names for them."""
    found: list[Part] = []
    for container in [*(pod["spec"].get("initContainers") or ()), *pod["spec"]["containers"]]:
        for entry in (container.get("resources") or {}).get("claims") or ():
            claim = claims.get(entry["name"], {})
            if target_of_claim(claim) is None:  # a companion gets no GPU
                found += _parts_by(claim, container["name"], entry.get("request"))
    return with_additions(found, ())


def implicit_parts(pod: Object, claim: Object) -> Iterator[Part]:
    """The parts by the claim that the scheduler has created for the pod's extended resources."""
    for mapping in plugin_resources.implicit_claim(pod).get("requestMappings") or ():
        yield from _parts_by(claim, mapping["containerName"], mapping["requestName"])


def unreported_parts(pod: Object, known: Iterable[Part]) -> Iterator[Part]:
    """The device plugin resources of the containers that the monitor has not reported."""
    reported, held = {part.container for part in known if part.use and not part.use.claim}, plugin_resources.held(pod)
    for container in [*(pod["spec"].get("initContainers") or ()), *pod["spec"]["containers"]]:
        for resource, count in plugin_resources.limits(container).items():
            if resource in held and (name := container["name"]) not in reported:
                yield Part(container=name, node=pod["spec"]["nodeName"], device="", claims=(), resource=resource, count=count)


def additions_of(pod: Object, claims: Iterable[Object]) -> Iterator[Part]:
    """A part for each allocated extension of the pod among these claims."""
    for claim in claims:
        target = target_of_claim(claim)
        if target is not None and (target.pod.name, target.pod.uid) == (pod["metadata"]["name"], pod["metadata"].get("uid")):
            yield from map(as_addition, _parts_by(claim, target.container, None))


def as_addition(part: Part) -> Part:
    """The part that an extension's claim gives, as an addition to the container's own."""
    return replace(part, claims=(), requests=(), asked=None, extensions={part.claims[0]: part.given} if part.given else {})


def with_additions(parts: Iterable[Part], additions: Iterable[Part]) -> list[Part]:
    """One part for each container and device."""
    found: dict[tuple[str, str], Part] = {}
    for part in (*parts, *additions):
        place = part.container, part.device
        found[place] = _joined(found[place], part) if place in found else part
    return list(found.values())


def is_hotplug_claim(claim: Object) -> bool:
    """Whether the claim was allocated the hotplug device."""
    return any(result["device"] == driver.HOTPLUG_DEVICE for result in allocation_results(claim))


def claim_names(pod: Object) -> dict[str, str | None]:
    """The names of the pod's claims by the pod's names for them. None for one that is to be made from a template."""
    made = {one["name"]: one.get("resourceClaimName") for one in (pod.get("status") or {}).get("resourceClaimStatuses") or ()}
    entries = pod["spec"].get("resourceClaims") or ()
    return {one["name"]: one.get("resourceClaimName") or made.get(one["name"]) for one in entries}


def with_use(parts: Iterable[Part], use: NodeUse, *, pod: str) -> Iterator[Part]:
    """The parts with the node's usage of the pod ("namespace/name"). Parts that only the node knows are added."""
    known, exited = _parts_of_pod(use.containers, pod), _parts_of_pod(use.exited, pod)
    for part in parts:
        last = exited.get((part.container, part.device))
        is_of_this_pod = last is not None and not set(part.claims).isdisjoint(last.claim.split(","))
        current = known.pop((part.container, part.device), None)
        if part.device == driver.ADMIN_DEVICE:  # the monitor has a reading for each GPU
            yield part
            continue
        yield replace(part, use=last, has_exited=True) if is_of_this_pod and current is None else replace(part, use=current)
    for (container, device), one in known.items():
        claims = tuple(one.claim.split(",")) if one.claim else ()
        reading = None if device == driver.ADMIN_DEVICE else one
        yield Part(container=container, node=use.node, device=device, claims=claims, use=reading, resource=one.resource)


def _parts_of_pod(containers: Iterable[ContainerUse], pod: str) -> dict[tuple[str, str], PartUse]:
    return {(one.container, part.device): part for one in containers if f"{one.namespace}/{one.pod}" == pod for part in one.parts}


def _parts_by(claim: Object, container: str, request: str | None) -> Iterator[Part]:
    """What the container has by this claim. `request` is None if it uses all of the claim."""
    asked = _asked_by_request(claim)
    for result in allocation_results(claim):
        if result["device"] != driver.HOTPLUG_DEVICE and request in (None, result["request"].partition("/")[0]):
            yield Part(
                container=container,
                node=result["pool"],
                device=result["device"],
                claims=(claim["metadata"]["name"],),
                requests=(result["request"],),
                asked=asked.get(result["request"]),
                given=_amount(result.get("consumedCapacity")),
            )


def allocation_results(claim: Object) -> list[Object]:
    """The devices of this driver that are allocated to the claim."""
    allocation = (claim.get("status") or {}).get("allocation") or {}
    return [result for result in (allocation.get("devices") or {}).get("results") or () if result.get("driver") == driver.NAME]


def _asked_by_request(claim: Object) -> dict[str, Amount]:
    """What each request asks for. An alternative is called `main/sub`."""
    found = {}
    for request in ((claim.get("spec") or {}).get("devices") or {}).get("requests") or ():
        found[request["name"]] = _amount(((request.get("exactly") or {}).get("capacity") or {}).get("requests"))
        for one in request.get("firstAvailable") or ():
            found[f"{request['name']}/{one['name']}"] = _amount((one.get("capacity") or {}).get("requests"))
    return found


def _amount(capacities: Object | None) -> Amount:
    found = capacities or {}
    return Amount(
        memory_bytes=quantity(found["memory"]) if "memory" in found else None,
        cores_percent=quantity(found["cores"]) if "cores" in found else None,
    )


def _joined(one: Part, other: Part) -> Part:
    asked = one.asked + other.asked if one.asked and other.asked else None
    return replace(
        one,
        claims=tuple(dict.fromkeys((*one.claims, *other.claims))),
        requests=(*one.requests, *other.requests),
        asked=one.asked if other.extensions else asked,
        extensions={**one.extensions, **other.extensions},
        given=one.given + other.given if one.given and other.given else None,
    )


def _sum(one: int | None, other: int | None) -> int | None:
    return None if one is None or other is None else one + other
