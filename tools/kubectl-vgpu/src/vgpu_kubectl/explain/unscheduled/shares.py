"""Explains which request the GPUs cannot serve, with the number that does not fit. Pure.

The scheduler reports all these cases as "cannot allocate all claims".
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import chain

from vgpu_kube import fields
from vgpu_kube.cel import gpu_choice, gpu_size
from vgpu_kube.cel.matching import evaluate
from vgpu_kube.requests.asked import CAPACITIES, Kind, RequestedDevices
from vgpu_kube.requests.limits import WHOLE_PERCENT, RequestCeiling, explain_capacities, explain_too_large
from vgpu_kube.requests.other_kind import OTHER_KIND, explain_other_kind, with_type
from vgpu_kube.requests.selectors import explain_selector, shown_value
from vgpu_kube.requests.spreading import SAME_GPU, SameGpu
from vgpu_kube.scheduling.allocator import MAX_DEVICES
from vgpu_kube.scheduling.capacity import consumption
from vgpu_kube.scheduling.claims import Request
from vgpu_kube.scheduling.devices import PoolDevice
from vgpu_kubectl.explain.reasons import Cause, Reason
from vgpu_kubectl.explain.unscheduled.devices import admin, dynamic_mig, host_memory
from vgpu_kubectl.explain.unscheduled.placement import NO_HOLDERS, Placement, free_shares
from vgpu_kubectl.explain.unscheduled.preemption import explain_tainted
from vgpu_kubectl.explain.unscheduled.together import advise_on_requests
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.model.documents import format_taint
from vgpu_kubectl.model.messages.explanation import Explanation, Part, from_message
from vgpu_kubectl.model.requests import DeviceClassIndex
from vgpu_kubectl.model.snapshot import Node, shown_place
from vgpu_kubectl.model.usability import driver_fault_of
from vgpu_kubectl.output.cores_ratio import advise_ratio
from vgpu_kubectl.output.lists import listed, listed_as_clauses, listed_by_cause
from vgpu_state import driver
from vgpu_state.errors import MalformedInput
from vgpu_state.objects.driver_faults import DriverFault

_ByNode = dict[Node, list[PoolDevice]]


def explain_placement(placement: Placement) -> list[Part]:
    """Returns a message for each request that fits on no eligible node, or one message if they fit only separately."""
    nodes = placement.eligible
    by_dra = [
        claim for name, claim in placement.extended.items() if not nodes or not all(node.allocatable.get(name) for node in nodes)
    ]
    requests = [request for claim in (*placement.claims, *by_dra) for request in claim]
    unserved = [
        request
        for request in requests
        if not any(placement.fits_alone(alternative, node) for alternative in request for node in nodes)
    ]
    if unserved or len(requests) < 2 or any(placement.allocate(node) is not None for node in nodes):
        messages = [message for request in unserved for alternative in request for message in _explain(alternative, placement)]
        return list(dict.fromkeys(messages))
    preferred = (request[0].asked for request in requests)
    wanted = "; ".join(f"{asked.request if asked.container is None else asked.who}: {_wanted(asked)}" for asked in preferred)
    if fields.annotations(placement.document).get(SAME_GPU) == SameGpu.REQUIRE:
        fact = f"each request fits alone, but no GPU has room for all of them, and {SAME_GPU} requires one GPU ({wanted})"
        return [Explanation(fact, "request less, or remove the annotation")]
    return [
        Explanation(
            f"each request fits alone, but no node has room for all of them at once{_under(placement.requests)} ({wanted})",
            advise_on_requests(placement),
        )
    ]


def explain_unavailable(placement: Placement) -> Iterator[Reason]:
    """Names the matching devices that the scheduler skips because of a taint or an incomplete pool."""
    tainted, switching, incomplete = {}, set(), set()
    for _, request, device in placement.matches():
        taints = () if dynamic_mig.is_placement(device) else device.blocking_taints(request.tolerations)
        if any(taint["key"] == driver.RETIRED_KIND_TAINT for taint in taints):
            switching.add(device.node)
        elif taints:
            tainted[shown_place(device)] = taints
        if device.pool.missing_slices:
            incomplete.add(device.node)
    if tainted:
        places = [f"{place} ({', '.join(map(format_taint, taints))})" for place, taints in tainted.items()]
        yield explain_tainted(listed_as_clauses(places).after("these GPUs are unschedulable: "), chain(*tainted.values()))
    if switching:
        yield Reason(
            Cause.OTHER_GPUS,
            f"these nodes are switching their deviceKind, and accept no new claims of this kind: {listed(sorted(switching))}",
            markup("see docs/operate/node-pools.md"),
        )
    if incomplete:
        fact = f"the ResourceSlices of {listed(sorted(incomplete))} are incomplete"
        yield Reason(Cause.OTHER_GPUS, fact, markup("if that lasts, run `kubectl vgpu doctor`"))


def explain_drivers(placement: Placement) -> Iterator[Explanation]:
    """Names the nodes whose matching devices are tainted because of a fault of the NVIDIA driver's files."""
    nodes: defaultdict[DriverFault, set[str]] = defaultdict(set)
    for node, _, device in placement.matches():
        for fault in filter(None, map(driver_fault_of, device.taints)):
            nodes[fault].add(node.name)
    for fault, names in nodes.items():
        yield from_message(fault.message).after(f"on {listed(sorted(names))}, ")


def explain_disks(placement: Placement) -> Iterator[Explanation]:
    """Names the nodes whose matching devices are tainted because dra-plugin cannot write to their disk."""
    blocked = ((node, device.blocking_taints(request.tolerations)) for node, request, device in placement.matches())
    if names := sorted({node.name for node, taints in blocked for taint in taints if taint["key"] == driver.DISK_TAINT}):
        yield Explanation(
            f"the disk is full or read-only on {listed(names)}",
            markup(t"`kubectl vgpu doctor {names[0]}` names the directory"),
        )


def explain_selectors(asked: RequestedDevices, devices: Sequence[PoolDevice]) -> list[Part]:
    """Names the values that the request's own selectors require and that none of this driver's devices has."""
    ours = [device for device in devices if device.id.driver == driver.NAME]
    values: defaultdict[str, set[str]] = defaultdict(set)
    for domain, attributes in (pair for device in ours for pair in device.known.fields["attributes"].items()):
        for name, value in attributes.items():
            values[name if domain == driver.NAME else f"{domain}/{name}"].add(shown_value(value))
    return [
        from_message(message).after(f"{asked.who}: ")
        for selector in (asked.selectors if ours else ())
        for message in explain_selector(selector, values, largest_bytes=max(map(_memory_bytes, ours)))
    ]


def _explain(request: Request, placement: Placement) -> list[Part]:
    asked = request.asked
    everywhere = [device for node in placement.nodes for device in node.devices]
    of_class = [
        device
        for device in everywhere
        if evaluate(placement.snapshot.classes.selectors[asked.device_class], device.known) is True
    ]
    if misspelt := list(explain_capacities(asked)):
        return list(map(from_message, misspelt))
    if reasons := admin.explain_unpublished(asked, placement) or _explain_dynamic_mig(request, of_class, placement):
        return reasons
    return _explain_percentage(request, of_class) or _explain_devices(request, of_class, everywhere, placement)


def _explain_percentage(request: Request, of_class: Sequence[PoolDevice]) -> list[Part]:
    """Explains a percentage of memory that matches no GPU. Its author has never seen the selectors."""
    asked = request.asked
    if not of_class or request.select(of_class):
        return []
    if host_memory.find_too_busy(request, of_class):
        return [f"{asked.who} needs all memory of a GPU, and takes none of which processes outside pods have more than a quarter"]
    sizes = list(filter(gpu_size.is_own, asked.selectors))
    if not sizes or gpu_size.MOSTLY_PUBLISHED in sizes or any(evaluate(sizes, device.known) is True for device in of_class):
        return []
    fact = f"{asked.who} has a percentage of a size of GPU that no node publishes now"
    return [Explanation(fact, "to get one of the current sizes, recreate the pod")]


def _explain_dynamic_mig(request: Request, of_class: Sequence[PoolDevice], placement: Placement) -> list[Part]:
    """Explains a request for dynamic MIG. Returns nothing if anything but its profile rules out all usable placements."""
    asked, nodes = request.asked, placement.eligible
    if not any(map(dynamic_mig.is_placement, of_class)):
        return []
    if reasons := list(dynamic_mig.explain_profile(asked, of_class)):
        return reasons
    matching = {node: selected for node in nodes if (selected := request.select(node.devices))}
    placements = [
        (node, device) for node, selected in matching.items() for device in selected if dynamic_mig.is_placement(device)
    ]
    if asked.kind is not Kind.MIG or not placements:
        return []
    devices = [device for selected in matching.values() for device in selected]
    if impossible := dynamic_mig.explain_size(asked, devices) or dynamic_mig.explain_allocation_mode_all(asked, devices):
        return [impossible]
    large = [
        (node, device)
        for node, device in placements
        if request.consumption(device) is not None and not device.pool.missing_slices
    ]
    usable = [(node, device) for node, device in large if not dynamic_mig.blocking_taints(device, request)]
    if usable and asked.count == 1 and not any(placement.fits_alone(replace(request, constraints=()), node) for node in matching):
        return [dynamic_mig.explain_slices(asked, usable)]
    never = _explain_never(asked, matching, placement, "")
    return never or [Explanation(_shortage(request, matching, placement)).after(f"{asked.who} needs {_wanted(asked)}")]


def _explain_devices(
    request: Request, of_class: Sequence[PoolDevice], everywhere: Sequence[PoolDevice], placement: Placement
) -> list[Part]:
    asked, who = request.asked, request.asked.who
    anywhere = request.select(of_class)
    if not anywhere and _matches_other_kind(asked, everywhere, placement.snapshot.classes):
        # Without device taints, a node that cannot enforce limits also publishes only whole GPUs.
        advice = markup("if none is set, run `kubectl vgpu doctor`") if asked.kind is Kind.SHARE else ""
        return [Explanation(from_message(explain_other_kind(asked)), advice)]
    if not of_class:
        return [_explain_unpublished(asked, everywhere)]
    if not anywhere:
        return _explain_unmatched(asked, of_class, placement)
    matching = {node: selected for node in placement.eligible if (selected := request.select(node.devices))}
    if not matching:
        closed = {node.name: why for node, why in placement.excluded.items() if request.select(node.devices)}
        return [markup(t"{who} matches devices only on nodes that the pod cannot use ({listed_by_cause(closed)})")]
    devices = [device for selected in matching.values() for device in selected]
    alike = sum(device.id.driver == driver.NAME and device.known.attribute("type") == asked.kind for device in everywhere)
    if len(anywhere) < alike:
        models = sorted({str(device.known.attribute("profile") or device.known.attribute("productName")) for device in devices})
        who += f", whose selectors match {len(devices)} of the GPUs ({listed(models)}),"
    never = _explain_never(asked, matching, placement, ", of those that it can use" if len(devices) < alike else "")
    return never or [Explanation(_shortage(request, matching, placement)).after(markup(t"{who} needs {_wanted(asked)}"))]


def _explain_unmatched(asked: RequestedDevices, of_class: Sequence[PoolDevice], placement: Placement) -> list[Part]:
    """Explains selectors that match no device. The author of the short form knows them only as an annotation."""
    if asked.container is None or not (choices := list(filter(None, map(gpu_choice.read_selector, asked.selectors)))):
        general = f"{asked.who}: no device of class {asked.device_class} matches its selectors"
        return explain_selectors(asked, of_class) or [general]
    written = fields.annotations(placement.document).get(gpu_choice.USE_GPU, "")
    with suppress(MalformedInput):
        if gpu_choice.parse_choice(written) in choices:
            models = (str(device.known.attribute("productName")) for device in of_class)
            return [from_message(gpu_choice.explain_unmatched(written, models))]
    return [
        Explanation(
            f"no GPU matches the annotation {gpu_choice.USE_GPU} that it was created with", "recreate it to apply the change"
        )
    ]


def _matches_other_kind(asked: RequestedDevices, devices: Sequence[PoolDevice], classes: DeviceClassIndex) -> bool:
    """Returns whether a GPU would match if it were published in the requested kind. One without a memory size has no shares."""
    if asked.kind not in OTHER_KIND:
        return False
    selectors = (*classes.selectors[asked.device_class], *asked.selectors)
    others = (
        device
        for device in devices
        if device.id.driver == driver.NAME and device.known.attribute("type") == OTHER_KIND[asked.kind]
    )
    return any(_memory_bytes(device) and evaluate(selectors, with_type(device.known, asked.kind)) is True for device in others)


def _explain_unpublished(asked: RequestedDevices, devices: Sequence[PoolDevice]) -> Explanation:
    who = asked.who
    whole = [device for device in devices if device.id.driver == driver.NAME and device.known.attribute("type") == Kind.WHOLE]
    if asked.kind is Kind.SHARE and whole and not any(map(_memory_bytes, whole)):
        return Explanation(
            f"{who} needs a share, and GPUs with unified memory ({whole[0].known.attribute('productName')}) have none",
            "use the device class gpu-manager, or time-slicing",
        )
    hints = {Kind.MIG: markup(t"enable dynamic MIG, or create instances in advance: {dynamic_mig.PAGE}"), Kind.OTHER: ""}
    fact = f"{who} needs {_wanted(asked)}, but no node publishes any"
    return Explanation(fact, hints.get(asked.kind, markup("run `kubectl vgpu doctor`")))


def _explain_never(asked: RequestedDevices, matching: _ByNode, placement: Placement, scope: str) -> list[Part]:
    if asked.count > MAX_DEVICES:
        return [f"{asked.who} needs {asked.count} devices, but a claim can have at most {MAX_DEVICES}"]
    if asked.kind not in (Kind.SHARE, Kind.WHOLE):
        return []
    devices = [device for selected in matching.values() for device in selected]
    largest = max(devices, key=_memory_bytes)
    cores = (int(device.capacities["cores"].maximum) for device in devices if "cores" in device.capacities)
    most = RequestCeiling(
        memory_bytes=_memory_bytes(largest),
        place=shown_place(largest) + scope,
        cores_percent=max(cores, default=WHOLE_PERCENT),
        gpus_of_a_node=max(map(len, matching.values())),
        scope=scope,
    )
    is_distinct = asked.is_distinct or not placement.snapshot.repeats_devices
    return list(map(from_message, explain_too_large(replace(asked, is_distinct=is_distinct), most)))


def _shortage(request: Request, matching: _ByNode, placement: Placement) -> Part:
    """Returns the rest of a message that begins with what the request needs."""
    asked = request.asked
    large = [
        (node, device)
        for node, selected in matching.items()
        for device in selected
        if consumption(request.capacity, device.capacities) is not None
    ]
    usable = [
        (node, device)
        for node, device in large
        if not device.pool.missing_slices and not device.blocking_taints(request.tolerations)
    ]
    if not large:
        return f", but no such device has the requested capacity ({', '.join(request.capacity)})"
    if not usable:
        return ", but no GPU that could serve it is schedulable"
    if request.constraints and any(placement.fits_alone(replace(request, constraints=()), node) for node in matching):
        return f", but no node has that much allocatable{_under([request])}"
    if not asked.count:
        return " on every matching device of a node (allocationMode: All), but each node has one that is unavailable"
    if asked.count > 1:
        fewer = (replace(request, asked=replace(asked, count=count)) for count in range(asked.count - 1, 0, -1))
        most = next(
            (smaller.asked.count for smaller in fewer if any(placement.fits_alone(smaller, node) for node in matching)), 0
        )
        return f" on one node, but at most {most} are allocatable there"
    if not all(device.is_shared and device.capacities.keys() == set(CAPACITIES) for _, device in usable):
        return (
            f", but all {len(usable)} are in use" if usable[1:] else f", but the only one is in use ({shown_place(usable[0][1])})"
        )
    rooms = ((free, device) for node, device in usable for free in free_shares(node, [device], NO_HOLDERS, request.tolerations))
    free, device = max(rooms, key=lambda pair: pair[0])
    memory, cores = free.memory_bytes, free.cores_percent
    left = f"{format_quantity(memory)} and {cores} % left ({shown_place(device)})"
    fact = Explanation(", but none has that much allocatable", f"the least allocated GPU has {left}")
    if memory < (asked.memory_bytes or _memory_bytes(device)):
        return fact
    ratio = int(device.capacities["cores"].total)
    advice = advise_ratio(needed_percent=asked.cores_percent or WHOLE_PERCENT, free_percent=cores, ratio_percent=ratio)
    return Explanation(fact, advice)


def _memory_bytes(device: PoolDevice) -> int:
    return int(device.capacities["memory"].maximum) if "memory" in device.capacities else 0


def _wanted(asked: RequestedDevices) -> str:
    words = {Kind.SHARE: asked.words, Kind.WHOLE: asked.words, Kind.MIG: "a MIG device"}
    return (f"{asked.count} times " if asked.count > 1 else "") + words.get(asked.kind, f"a device of class {asked.device_class}")


def _under(requests: Sequence[Request]) -> str:
    constraints = (constraint for request in requests for constraint in request.constraints)
    names = sorted(
        {f"{'distinct' if constraint.is_distinct else 'match'}Attribute {constraint.attribute}" for constraint in constraints}
    )
    return f" under the constraint {' and '.join(names)}" if names else ""
