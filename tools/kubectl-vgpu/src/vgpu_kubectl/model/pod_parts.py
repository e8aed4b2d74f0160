"""The request, allocation, limits and usage of each container of a pod, by GPU. Pure."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kubectl.model.amounts import quantity
from vgpu_kubectl.model.objects import plugin_resources
from vgpu_state import driver
from vgpu_state.usage import ContainerUsage, DeviceUsage, NodeUsage


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuAmount:
    """An amount of a GPU's memory and compute. In a request, an allocation or a limit, None means all of it."""

    memory_bytes: int | None
    cores_percent: int | None

    def __add__(self, other: GpuAmount) -> GpuAmount:
        return GpuAmount(
            memory_bytes=_sum(self.memory_bytes, other.memory_bytes), cores_percent=_sum(self.cores_percent, other.cores_percent)
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerGpu:
    """One container's allocation on one GPU. Several shares of the GPU are added up, as they are enforced.

    `asked` is the request, `given` the allocation, and `use` has the limits and usage. Each is None if it is unknown. `given`
    includes `extensions`, which has the amounts that were added to the running container, by claim. An attached GPU has only
    extensions, and no `claims`.

    A part with `count` devices of a device plugin's `resource` has no `device`: only the monitor knows which they are.
    If the container `has_exited`, `use` has only its last limits and its history.
    """

    container: str
    node: str
    device: str
    claims: tuple[str, ...]
    requests: tuple[str, ...] = ()
    asked: GpuAmount | None = None
    given: GpuAmount | None = None
    use: DeviceUsage | None = None
    extensions: Mapping[str, GpuAmount] = field(default_factory=dict, hash=False)
    resource: str = ""
    count: int = 0
    has_exited: bool = False


def parts_of(pod: Document, claims: Mapping[str, Document]) -> list[ContainerGpu]:
    """Returns the parts that the pod's claims allocate. The keys of `claims` are the entries of `spec.resourceClaims`."""
    parts: list[ContainerGpu] = []
    for container in fields.containers(pod):
        for entry in fields.sequence(container, "resources", "claims"):
            claim = claims.get(entry["name"], {})
            if target_of_claim(claim) is None:  # a companion gets no GPU
                parts += _parts_by(claim, container["name"], entry.get("request"))
    return with_additions(parts, ())


def implicit_parts(pod: Document, claim: Document) -> Iterator[ContainerGpu]:
    """Yields the parts of the claim that the scheduler has created for the pod's extended resources."""
    for mapping in fields.extended_claim_status(pod).get("requestMappings") or ():
        yield from _parts_by(claim, mapping["containerName"], mapping["requestName"])


def unreported_parts(pod: Document, known: Iterable[ContainerGpu]) -> Iterator[ContainerGpu]:
    """Yields the device plugin resources of the containers that the monitor has not reported."""
    reported, held = {part.container for part in known if part.use and not part.use.claim}, plugin_resources.held(pod)
    for container in fields.containers(pod):
        for resource, count in plugin_resources.limits(container).items():
            if resource in held and (name := container["name"]) not in reported:
                yield ContainerGpu(
                    container=name, node=pod["spec"]["nodeName"], device="", claims=(), resource=resource, count=count
                )


def additions_of(pod: Document, claims: Iterable[Document]) -> Iterator[ContainerGpu]:
    """Yields a part for each allocated extension of the pod among these claims."""
    for claim in claims:
        target = target_of_claim(claim)
        if target is not None and (target.pod.name, target.pod.uid) == (pod["metadata"]["name"], pod["metadata"].get("uid")):
            yield from map(as_addition, _parts_by(claim, target.container, None))


def as_addition(part: ContainerGpu) -> ContainerGpu:
    """Converts the part of an extension's claim into an addition to the container's own part."""
    return replace(part, claims=(), requests=(), asked=None, extensions={part.claims[0]: part.given} if part.given else {})


def with_additions(parts: Iterable[ContainerGpu], additions: Iterable[ContainerGpu]) -> list[ContainerGpu]:
    """Merges the parts and their additions into one part for each container and device."""
    joined: dict[tuple[str, str], ContainerGpu] = {}
    for part in (*parts, *additions):
        place = part.container, part.device
        joined[place] = _joined(joined[place], part) if place in joined else part
    return list(joined.values())


def is_hotplug_claim(claim: Document) -> bool:
    """Returns whether the claim was allocated the hotplug device."""
    return any(result["device"] == driver.HOTPLUG_DEVICE for result in allocation_results(claim))


def with_use(parts: Iterable[ContainerGpu], use: NodeUsage, *, pod: str) -> Iterator[ContainerGpu]:
    """Yields the parts with the node's usage of the pod ("namespace/name"). Parts that only the node knows are added."""
    known, exited = _parts_of_pod(use.containers, pod), _parts_of_pod(use.exited, pod)
    for part in parts:
        last = exited.get((part.container, part.device))
        is_of_this_pod = last is not None and not set(part.claims).isdisjoint(last.claim.split(","))
        current = known.pop((part.container, part.device), None)
        if part.device == driver.ADMIN_DEVICE:  # the monitor has a reading for each GPU
            yield part
            continue
        yield replace(part, use=last, has_exited=True) if is_of_this_pod and current is None else replace(part, use=current)
    for (container, device), part_use in known.items():
        claims = tuple(part_use.claim.split(",")) if part_use.claim else ()
        reading = None if device == driver.ADMIN_DEVICE else part_use
        yield ContainerGpu(
            container=container, node=use.node, device=device, claims=claims, use=reading, resource=part_use.resource
        )


def _parts_of_pod(containers: Iterable[ContainerUsage], pod: str) -> dict[tuple[str, str], DeviceUsage]:
    return {
        (container.container, part.device): part
        for container in containers
        if f"{container.namespace}/{container.pod}" == pod
        for part in container.parts
    }


def _parts_by(claim: Document, container: str, request: str | None) -> Iterator[ContainerGpu]:
    """Yields the container's parts of this claim. `request` is None if it uses all of the claim."""
    asked = _asked_by_request(claim)
    for result in allocation_results(claim):
        if result["device"] != driver.HOTPLUG_DEVICE and request in (None, result["request"].partition("/")[0]):
            yield ContainerGpu(
                container=container,
                node=result["pool"],
                device=result["device"],
                claims=(claim["metadata"]["name"],),
                requests=(result["request"],),
                asked=asked.get(result["request"]),
                given=_amount(fields.consumed_capacity(result)),
            )


def allocation_results(claim: Document) -> list[Document]:
    """Returns the devices of this driver that are allocated to the claim."""
    return [result for result in fields.allocation_results(claim) if result.get("driver") == driver.NAME]


def _asked_by_request(claim: Document) -> dict[str, GpuAmount]:
    """Returns the amount of each request. An alternative is called `main/sub`."""
    amounts = {}
    for request in fields.device_requests(claim):
        amounts[request["name"]] = _amount(fields.requested_capacity(fields.mapping(request, "exactly")))
        for alternative in request.get("firstAvailable") or ():
            amounts[f"{request['name']}/{alternative['name']}"] = _amount(fields.requested_capacity(alternative))
    return amounts


def _amount(values: Document) -> GpuAmount:
    return GpuAmount(
        memory_bytes=quantity(values["memory"]) if "memory" in values else None,
        cores_percent=quantity(values["cores"]) if "cores" in values else None,
    )


def _joined(first: ContainerGpu, second: ContainerGpu) -> ContainerGpu:
    asked = first.asked + second.asked if first.asked and second.asked else None
    return replace(
        first,
        claims=tuple(dict.fromkeys((*first.claims, *second.claims))),
        requests=(*first.requests, *second.requests),
        asked=first.asked if second.extensions else asked,
        extensions={**first.extensions, **second.extensions},
        given=first.given + second.given if first.given and second.given else None,
    )


def _sum(first: int | None, second: int | None) -> int | None:
    return None if first is None or second is None else first + second
