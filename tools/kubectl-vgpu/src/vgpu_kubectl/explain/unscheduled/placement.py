"""Determines whether a pod fits on a node, now or after other pods are deleted. Pure."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from decimal import Decimal
from functools import cached_property

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.fields import claim_names
from vgpu_kube.pods import short_form
from vgpu_kube.requests.asked import Kind, common_kind
from vgpu_kube.scheduling.allocator import Usage, allocate
from vgpu_kube.scheduling.capacity import ZERO
from vgpu_kube.scheduling.claims import Claim, DeviceUse, Request
from vgpu_kube.scheduling.devices import PoolDevice
from vgpu_kube.scheduling.nodes import obstacle, selects_node
from vgpu_kube.scheduling.resources import pod_requests
from vgpu_kube.scheduling.volumes import is_accessible
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.pod_parts import allocation_results
from vgpu_kubectl.model.requests import extended_claim, parse_claim
from vgpu_kubectl.model.sizes import Size
from vgpu_kubectl.model.snapshot import Node, Snapshot, Ties, holders_of
from vgpu_state import driver

Names = frozenset[str]
NO_HOLDERS: Names = frozenset()


class Placement:
    """An unscheduled pod in a cluster. `gone` are holders that count as deleted.

    `nodes` are those that could serve it. `excluded` maps those that it cannot use to the reason. `eligible` are the others.
    `closed` are those that its claims or volumes exclude, whatever it tolerates. `document` is the pod's object.
    `needed` are the holders on which the pod depends: users of its own claims, and a companion's target.
    """

    nodes: list[Node]
    closed: dict[Node, str]
    excluded: dict[Node, str]
    eligible: list[Node]

    def __init__(self, pod: Document, claims: Sequence[Document], snapshot: Snapshot, ties: Ties | None = None) -> None:
        self.document, self.snapshot, self._ties = pod, snapshot, ties
        self.priority: int = pod["spec"].get("priority") or 0
        self._amounts = pod_requests(pod)
        classes = snapshot.classes
        named = zip(claims, _short_form_owners(pod, claims), strict=True)
        self.claims = [
            _with_container(owner, parse_claim(claim, classes)) for claim, owner in named if not fields.allocation(claim)
        ]
        self.resources = {name: int(count) for name, count in self._amounts.items() if "/" in name}
        self.extended = {name: extended_claim(name, n, classes) for name, n in self.resources.items() if name in classes.extended}
        self.requests = [
            alternative for claim in (*self.claims, *self.extended.values()) for request in claim for alternative in request
        ]
        self.is_companion = any(map(target_of_claim, claims))
        self.needed = NO_HOLDERS.union(
            *(holders_of(claim) for claim in claims if fields.allocation(claim) or target_of_claim(claim))
        )
        self.claim_documents, self._volumes = claims, snapshot.find_volumes(pod) or ()
        # The rules ask the same about each node several times.
        self._allocated: dict[tuple[Node, Names], list[PoolDevice] | None] = {}
        self._lacking: dict[tuple[Node, Names], list[str]] = {}
        has_devices = bool(claims or self.extended)
        self.nodes = [
            node
            for node in snapshot.nodes
            if node.name and ((has_devices and node.devices) or any(map(node.allocatable.get, self.resources)))
        ]
        self.closed = {node: reason for node in self.nodes if (reason := next(self._claim_obstacles(claims, node), None))}
        reasons = {node: obstacle(pod, node.document) or self.closed.get(node) for node in self.nodes}
        self.excluded = {node: reason for node, reason in reasons.items() if reason}
        self.eligible = [node for node in self.nodes if node not in self.excluded]

    @cached_property
    def ties(self) -> Ties:
        """Found only if needed, because that reads the pod's name, after which the page cannot share the answer."""
        return self._ties or self.snapshot.ties_of(self.document, self.claim_documents)

    def matches(self) -> Iterator[tuple[Node, Request, PoolDevice]]:
        """Yields each device that a request selects on an eligible node, whether or not it is free."""
        for node in self.eligible:
            for request in self.requests:
                yield from ((node, request, device) for device in request.select(node.devices))

    def fits(self, node: Node, gone: Names = NO_HOLDERS) -> bool:
        return not self.lacking(node, gone) and self.allocate(node, gone) is not None

    def replaces_any_predecessor(self) -> bool:
        """Returns whether the pod fits in the place of each of its predecessors. A Deployment chooses the one to stop."""
        old = ((node, pod.name) for node in self.snapshot.nodes for pod in node.pods if pod.name in self.ties.predecessors)
        return all(node not in self.excluded and self.fits(node, frozenset((name,))) for node, name in old)

    def has_gpus(self, node: Node) -> bool:
        """Returns whether the pod fits, ignoring CPU, memory and other native resources."""
        return self.resources.keys().isdisjoint(self.lacking(node)) and self.allocate(node) is not None

    def allocate(self, node: Node, gone: Names = NO_HOLDERS) -> list[PoolDevice] | None:
        if (node, gone) not in self._allocated:
            self._allocated[node, gone] = self._allocate(self.claims_on(node), node, allocations_on(node, gone))
        return self._allocated[node, gone]

    def fits_alone(self, request: Request, node: Node) -> bool:
        if self.claims_on(node) == [[[request]]]:  # the usual case, whose result is known
            return self.allocate(node) is not None
        return self._allocate([[[request]]], node, allocations_on(node)) is not None

    def fits_when_idle(self, request: Request, node: Node) -> bool:
        return self._allocate([[[request]]], node, ()) is not None

    def fits_beside(self, node: Node, allocations: Sequence[DeviceUse]) -> bool:
        """Returns whether the pod would get its devices if the node had these allocations."""
        return self._allocate(self.claims_on(node), node, allocations) is not None

    def fits_instead(self, claims: Sequence[Claim], node: Node, gone: Names) -> bool:
        """Returns whether the pod would get its devices if it had these claims."""
        return self._allocate(claims, node, allocations_on(node, gone)) is not None

    def check_constraints(self) -> None:
        """Raises Undecided if allocationMode All violates a constraint on any node: that error also blocks the other nodes."""
        for request in (request for request in self.requests if request.constraints and not request.asked.count):
            for node in self.eligible:
                self.fits_alone(request, node)
                self.allocate(node)

    def claims_on(self, node: Node) -> list[Claim]:
        """Returns the claims to allocate on the node. DRA serves an extended resource only where no device plugin has it."""
        return [*self.claims, *(claim for name, claim in self.extended.items() if not node.allocatable.get(name))]

    def lacking(self, node: Node, gone: Names = NO_HOLDERS) -> list[str]:
        """Returns the resources of which the node has too little. The CPU and memory of a hidden Node are not checked."""
        if (node, gone) not in self._lacking:
            self._lacking[node, gone] = self._find_lacking(node, gone)
        return self._lacking[node, gone]

    def _find_lacking(self, node: Node, gone: Names) -> list[str]:
        return [
            name
            for name, amount in self._amounts.items()
            if (node.allocatable.get(name) or name not in self.extended)
            and (name in node.allocatable or name not in ("cpu", "memory", "ephemeral-storage", "pods"))
            and amount > free_amount(node, name, gone)
        ]

    def holders_by_device(self, node: Node) -> list[list[Names]]:
        """Returns, for each device that a request selects, the holders of each competing claim, the smallest claim first."""
        by_id = {device.id: device for device in node.devices}
        held = [
            (allocation, holding.holders)
            for holding in node.holdings
            for allocation in holding.allocations
            if allocation.device in by_id
        ]
        held.sort(key=lambda pair: (pair[0].consumed.get("memory", ZERO), pair[0].consumed.get("cores", ZERO)))
        requests = [alternative for claim in self.claims_on(node) for request in claim for alternative in request]
        selected = dict.fromkeys(device for request in requests for device in request.select(node.devices))
        limited = [device for device in selected if device.capacities or not device.is_shared]
        return [[names for allocation, names in held if by_id[allocation.device].overlaps(device)] for device in limited]

    def _allocate(self, claims: Sequence[Claim], node: Node, allocations: Sequence[DeviceUse]) -> list[PoolDevice] | None:
        repeats, charges = self.snapshot.repeats_devices, self.snapshot.charges_admin_access
        return allocate(claims, node.devices, allocations, repeats_devices=repeats, charges_admin_access=charges)

    def _claim_obstacles(self, claims: Sequence[Document], node: Node) -> Iterator[str]:
        for claim in claims:
            if others := {result["pool"] for result in allocation_results(claim)} - {node.name}:
                yield f"its claims are on {', '.join(sorted(others))}"
            elif not selects_node(fields.allocation(claim).get("nodeSelector"), node.document):
                yield f"its claim {claim['metadata']['name']} is allocated on another node"
        for volume in self._volumes:
            if not is_accessible(volume, node.document):
                yield f"its PersistentVolume {volume['metadata']['name']} cannot be used there"
        kinds = (common_kind(alternative.asked for alternative in request) for claim in self.claims for request in claim)
        if Kind.HOTPLUG in kinds and not any(device.id.device == driver.HOTPLUG_DEVICE for device in node.devices):
            # The class comes with components/gpu-hotplug, so that is installed if the user can see the class.
            enable = "add components/gpu-hotplug (Helm: components.gpu-hotplug=true)"
            advice = markup(t"run `kubectl vgpu doctor {node.name}`") if self.snapshot.classes.is_complete else enable
            yield markup(t"it does not publish the hotplug device; {advice}")


def allocations_on(node: Node, gone: Names = NO_HOLDERS) -> list[DeviceUse]:
    return [allocation for holding in node.holdings if not holding.holders <= gone for allocation in holding.allocations]


def free_shares(node: Node, devices: Iterable[PoolDevice], gone: Names, tolerations: Sequence[Document] = ()) -> list[Size]:
    """Returns the free memory and compute of each of these devices that has shares, and no taint but tolerated ones."""
    usage = Usage(allocations_on(node, gone))
    shared = (device for device in devices if {"memory", "cores"} <= device.capacities.keys())
    usable = (device for device in shared if not device.blocking_taints(tolerations))
    return [Size(usage.available(device, "memory"), usage.available(device, "cores")) for device in usable]


def free_amount(node: Node, resource: str, gone: Names = NO_HOLDERS) -> Decimal:
    used = sum(pod.requests.get(resource, ZERO) for pod in node.pods if pod.name not in gone)
    return max(node.allocatable.get(resource, ZERO) - used, ZERO)


def _short_form_owners(pod: Document, claims: Sequence[Document]) -> Iterator[str | None]:
    """Yields, for each claim, the container whose short form it serves. Template specs have no name, so they match by order."""
    owners, made = short_form.claim_owners(pod), claim_names(pod)
    entries = {name: entry for entry, name in made.items() if name}
    names = [fields.mapping(claim, "metadata").get("name") or "" for claim in claims]
    unmade = [entry for entry, name in made.items() if not name]
    in_order = iter(unmade if len(unmade) == names.count("") else ())
    return (owners.get(entries.get(name, "") if name else next(in_order, "")) for name in names)


def _with_container(container: str | None, claim: Claim) -> Claim:
    if container is None:
        return claim
    # In the claim of several containers, each request has its container's name.
    names = [request[0].asked.request.partition("/")[0] for request in claim] if claim[1:] else [container]
    return [
        [replace(alternative, asked=replace(alternative.asked, container=name)) for alternative in request]
        for name, request in zip(names, claim, strict=True)
    ]
