"""Explains why no GPU can create a MIG instance for a request. Pure."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain, combinations

from vgpu_kube.cel import matching, syntax
from vgpu_kube.documents import Document
from vgpu_kube.mig import ALL_MEDIA_SUFFIX, memory_slices
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kube.scheduling.allocator import Usage
from vgpu_kube.scheduling.claims import Request
from vgpu_kube.scheduling.devices import PoolDevice
from vgpu_kube.scheduling.nodes import untolerated
from vgpu_kubectl.explain.reasons import Cause, Reason, about
from vgpu_kubectl.explain.unscheduled.placement import Placement, allocations_on
from vgpu_kubectl.explain.unscheduled.preemption import explain_tainted
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.model.documents import format_taint
from vgpu_kubectl.model.messages.explanation import Explanation, Part
from vgpu_kubectl.model.objects.dynamic_mig import format_slices
from vgpu_kubectl.model.snapshot import Node, shown_place
from vgpu_kubectl.output.lists import listed, listed_as_clauses
from vgpu_state import driver

PAGE = markup("docs/operate/mig.md")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Gpu:
    """A GPU with placements. `instances` has its allocated placements with their holders, and its static devices."""

    place: str
    instances: dict[PoolDevice, frozenset[str]]
    free: frozenset[int]


def is_placement(device: PoolDevice) -> bool:
    """Returns whether a parsed device is a MIG placement, as `vgpu_kube.mig.is_placement` does for raw attributes."""
    return device.id.driver == driver.NAME and (device.known.attribute("type"), device.known.attribute("uuid")) == ("mig", "")


def blocking_taints(device: PoolDevice, request: Request) -> list[Document]:
    """Returns the placement's taints that the request does not tolerate, except one that only marks a static instance."""
    taints = list(untolerated(device.taints, request.tolerations))
    if taints and any(neighbor.overlaps(device) and not is_placement(neighbor) for neighbor in device.pool.devices):
        return [taint for taint in taints if taint["key"] != driver.MIG_BLOCKED_TAINT]
    return taints


def explain_profile(asked: RequestedDevices, devices: Sequence[PoolDevice]) -> Iterator[Part]:
    """Yields a message if the selectors require a profile that none of these MIG devices has."""
    sizes = _sizes(devices)
    for selector in asked.selectors:
        for domain, name, wanted in syntax.required_values(matching.tree_of(selector)):
            if (domain, name) == (driver.NAME, "profile") and set(wanted).isdisjoint(sizes):
                yield (
                    Explanation(
                        f"{asked.who} needs the MIG profile {' or '.join(map(str, wanted))}, which no node publishes",
                        f"the published profiles are {_shown_sizes(sizes)}",
                    )
                )


def explain_size(asked: RequestedDevices, devices: Sequence[PoolDevice]) -> Explanation | None:
    """Returns a message if the request has more memory than any of the matching devices."""
    profile, size = list(_sizes(devices).items())[-1]
    if (asked.memory_bytes or 0) <= size:
        return None
    return Explanation(
        f"{asked.who} needs a MIG device with {asked.shown_memory}, but the largest profile that it can get is "
        f"{profile} with {format_quantity(size)}",
        "profiles have less memory than their names say",
    )


def explain_allocation_mode_all(asked: RequestedDevices, placements: Sequence[PoolDevice]) -> Explanation | None:
    """Returns a message if the request is for all of these placements, which can never exist together."""
    if asked.count or not any(first.overlaps(second) for first, second in combinations(placements, 2)):
        return None
    return Explanation(f"{asked.who} has allocationMode All, but the matching MIG placements overlap", "request a count instead")


def explain_slices(asked: RequestedDevices, usable: Sequence[tuple[Node, PoolDevice]]) -> Part:
    """Explains why none of these schedulable placements is free, for a request of one device."""
    wanted: defaultdict[str, list[PoolDevice]] = defaultdict(list)
    for _, device in usable:
        wanted[shown_place(device)].append(device)
    gpus = [gpu for node in dict.fromkeys(node for node, _ in usable) for gpu in _gpus(node) if gpu.place in wanted]
    gpu = max(gpus, key=lambda gpu: len(gpu.free) - min(len(_slices(device)) for device in wanted[gpu.place]))
    profile = next(iter(_sizes(wanted[gpu.place])))
    ranges = sorted({_slices(device) for device in wanted[gpu.place] if _profile(device) == profile}, key=lambda span: span.start)
    size = f" with {asked.shown_memory}" if asked.memory_bytes else ""
    who, count = f"{asked.who} needs a MIG device{size} ({profile})", len(ranges[0])
    if not gpu.free:
        return f"{who}, but no GPU that could serve it has a memory slice left"
    if len(gpu.free) < count:
        return f"{who}, which takes {count} memory slices, but at most {len(gpu.free)} are left on one GPU ({gpu.place})"
    blocking = [_shown(instance, holders) for instance, holders in gpu.instances.items() if _overlaps(instance, ranges)]
    return Explanation(
        f"{who}, but the remaining memory slices are fragmented: {gpu.place} has {format_slices(gpu.free)} left, "
        f"and {profile} needs {' or '.join(map(format_slices, ranges))}",
        listed_as_clauses(blocking).after("these instances block it: "),
    )


def explain_room(placement: Placement) -> Iterator[Reason]:
    """Explains what blocks the placements of a pod whose MIG requests fit nowhere, and which profiles it could get instead."""
    requests = [request for request in placement.requests if request.asked.kind is Kind.MIG]
    nodes = [node for node in placement.eligible if requests and any(map(is_placement, node.devices))]
    if not nodes or any(map(placement.has_gpus, placement.eligible)):
        return
    wanted = [
        (request, device)
        for request in requests
        for node in nodes
        for device in filter(is_placement, node.devices)
        if request.consumption(device) is not None
    ]
    yield from _explain_taints(wanted)
    yield from about(Cause.OTHER_GPUS, _explain_static(nodes, {_slices(device) for _, device in wanted}))
    yield from about(Cause.OTHER_GPUS, _explain_all_media(nodes))
    places = {shown_place(device) for request in requests for node in nodes for device in request.select(node.devices)}
    if sizes := _sizes(device for node in nodes for device in _available(node) if not places or shown_place(device) in places):
        yield Reason(Cause.OTHER_GPUS, f"one MIG device of these profiles would fit: {_shown_sizes(sizes)}")


def _explain_taints(wanted: Iterable[tuple[Request, PoolDevice]]) -> Iterator[Reason]:
    by_place: defaultdict[str, list[Document]] = defaultdict(list)
    for request, device in wanted:
        by_place[shown_place(device)] += blocking_taints(device, request)
    shown = {place: ", ".join(sorted(set(map(format_taint, taints)))) for place, taints in by_place.items() if taints}
    if places := [f"{place} ({taints})" for place, taints in sorted(shown.items())]:
        yield explain_tainted(listed_as_clauses(places).after("matching MIG placements are tainted: "), chain(*by_place.values()))


def _explain_static(nodes: Iterable[Node], ranges: Collection[range]) -> Iterator[Explanation]:
    """Names the static instances on these memory slices. Without ranges, any may be why no matching placement is published."""
    instances = [
        markup(t"{gpu.place}: {_shown(instance, frozenset())}")
        for node in nodes
        for gpu in _gpus(node)
        for instance in gpu.instances
        if not is_placement(instance) and (not ranges or _overlaps(instance, ranges))
    ]
    if instances:
        yield (
            Explanation(
                f"instances that vgpu-manager did not create block the placements that overlap them ({listed(instances, '; ')})",
                markup(t"only an administrator can destroy them: {PAGE}"),
            )
        )


def _explain_all_media(nodes: Iterable[Node]) -> Iterator[Explanation]:
    gpus = (gpu for node in nodes for gpu in _gpus(node))
    if places := [gpu.place for gpu in gpus if any(_profile(instance).endswith(ALL_MEDIA_SUFFIX) for instance in gpu.instances)]:
        fact = f"an instance with {ALL_MEDIA_SUFFIX} has all media engines, and so blocks every placement: "
        yield listed_as_clauses(places).after(fact)


def _available(node: Node) -> Iterator[PoolDevice]:
    usage = Usage(allocations_on(node))
    for device in node.devices:
        is_open = not device.pool.missing_slices and not untolerated(device.taints, ())
        if is_open and _slices(device) and not usage.consumed[device.id] and usage.has_counters(device):
            yield device


def _gpus(node: Node) -> Iterator[_Gpu]:
    holders = {allocation.device: holding.holders for holding in node.holdings for allocation in holding.allocations}
    by_place: defaultdict[str, list[PoolDevice]] = defaultdict(list)
    for device in node.devices:
        if device.id.driver == driver.NAME and _slices(device):
            by_place[shown_place(device)].append(device)
    for place, devices in by_place.items():
        if any(map(is_placement, devices)):
            existing = sorted(
                (device for device in devices if device.id in holders or not is_placement(device)),
                key=lambda device: _slices(device)[0],
            )
            free = frozenset().union(*map(_slices, devices)).difference(*map(_slices, existing))
            yield _Gpu(
                place=place, instances={instance: holders.get(instance.id, frozenset()) for instance in existing}, free=free
            )


def _sizes(devices: Iterable[PoolDevice]) -> dict[str, int]:
    """Returns the memory of each profile, the smallest first."""
    sizes = {(int(device.capacities["memory"].total), _profile(device)) for device in devices if _profile(device)}
    return {profile: size for size, profile in sorted(sizes)}


def _shown_sizes(sizes: Mapping[str, int]) -> str:
    return ", ".join(f"{profile} ({format_quantity(size)})" for profile, size in sizes.items())


def _shown(instance: PoolDevice, holders: frozenset[str]) -> str:
    owners = f" ({listed(sorted(holders))})" if holders else ""
    return markup(t"{_profile(instance)} at {format_slices(_slices(instance))}{owners}")


def _overlaps(device: PoolDevice, ranges: Iterable[range]) -> bool:
    return not all(map(set(_slices(device)).isdisjoint, ranges))


def _profile(device: PoolDevice) -> str:
    return str(device.known.attribute("profile") or "")


def _slices(device: PoolDevice) -> range:
    return memory_slices(device.id.device)
