"""Deprecated: counts how many of a proposal's pods the nodes can take, and names what holds the rest. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from decimal import Decimal
from functools import cache, cached_property, partial
from itertools import accumulate, chain, islice

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling import volumes
from vgpu_kube.scheduling.allocator import Undecided, Usage
from vgpu_kube.scheduling.claims import DeviceUse, Request
from vgpu_kube.scheduling.devices import PoolDevice
from vgpu_kubectl.features.deprecated.methods import fill, only_on
from vgpu_kubectl.features.deprecated.prediction.pace import Pace, Space, plan_pace
from vgpu_kubectl.features.deprecated.prediction.proposal import Proposal
from vgpu_kubectl.features.deprecated.prediction.state import ClusterState
from vgpu_kubectl.features.why import unknowns
from vgpu_kubectl.features.why.placement import NO_HOLDERS, Names, Placement, allocations_on, free_amount
from vgpu_kubectl.features.why.snapshot import AllocatedClaim, Node, full_name, shown_place
from vgpu_kubectl.features.why.tenant.view import gpu_requests
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.output.lists import listed


class Room:
    """The nodes, as the new pods find them. A replica's *home* is the node on which it runs now.

    Its methods raise Undecided if the scheduler's result cannot be predicted.
    """

    def __init__(self, proposal: Proposal, cluster: ClusterState) -> None:
        self._proposal, self._cluster = proposal, cluster
        self._wanted = {"memory": proposal.size.memory_bytes, "cores": proposal.size.cores_percent}
        self._has_own_volumes = len({volumes.claim_names(pod) for pod in proposal.running}) > 1
        self._is_daemon = (fields.controller(proposal.pod) or {}).get("kind") == "DaemonSet" and not proposal.is_extension
        pod, self._claims = proposal.build(proposal.size)
        self._pod = self._for_any_replica(pod)
        by_node: dict[str, set[str]] = {proposal.pod["spec"].get("nodeName") or "": set()}
        for replica in proposal.running:
            by_node.setdefault(replica["spec"]["nodeName"], set()).add(full_name(replica))
        self._homes = {
            node: frozenset(by_node[node.name]) for node in cluster.snapshot.nodes if node.name and node.name in by_node
        }
        self._not_running = proposal.leaving.difference(*by_node.values())
        self._parsed = Placement(self._pod, self._claims, replace(cluster.snapshot, nodes=()))
        self._placement = cache(self._place)
        self._count = cache(self._count_on)

    def fits(self) -> bool:
        """Returns whether the new pods fit once the old ones have left."""
        if self._fits_at_home() or self._has_plenty(self._proposal.leaving):
            return True
        if self._is_pinned():
            return all(self._count(node, old) >= len(old) for node, old in self._homes.items())
        return sum(self._count(node, old) for node, old in self._homes.items()) + self._elsewhere >= self._proposal.needed

    def unchecked_rules(self) -> list[str]:
        """Returns the scheduling rules that are not modeled. They are known to allow each replica at home."""
        if self._proposal.is_extension or self._fits_at_home() or self._is_pinned():
            return []
        own_volumes = ["the volumes of its replicas"] if self._has_own_volumes else []
        return [*unknowns.unmodeled_rules(self._pod, self._cluster.snapshot), *own_volumes]

    def pace(self) -> Pace:
        spaces = [Space(old, partial(self._count, node)) for node, old in self._homes.items()]
        if self._is_pinned():
            return max((plan_pace([space]) for space in spaces), default=Pace.NONE)
        if plan_pace(spaces, waiting=self._proposal.waiting) is Pace.NONE or self._has_plenty(NO_HOLDERS):
            return Pace.NONE
        return plan_pace([*spaces, Space(NO_HOLDERS, lambda _: self._elsewhere)], waiting=self._proposal.waiting)

    def explain(self) -> str:
        """Names what keeps the pods from their home, or from the node with the most room if they have no home in the pool."""
        homes = sorted((node for node in self._homes if node in self._cluster.free_bytes), key=self._spare_at_home)
        nodes = homes or (node for node in self._cluster.free_bytes if self._usable(node))
        if (node := next(iter(nodes), None)) is None:
            return "no node that it can use publishes shares"
        placement = self._placement(node)
        if placement.excluded:
            return f"no new pod can start on {node.name}: {placement.excluded[placement.nodes[0]]}"
        if lacking := placement.lacking(placement.nodes[0], self._proposal.leaving):
            return f"{node.name} has too little {listed(lacking)} for a new pod"
        devices = sorted(
            self._usable(node), key=lambda device: -self._free(node, self._proposal.leaving).available(device, "memory")
        )
        return (
            listed([self._describe(node, device) for device in devices], "; ")
            or f"{node.name} has no healthy GPU that it can use"
        )

    def reserve(self, holder: str) -> Iterator[tuple[Node, Node]]:
        """Yields each node that the change can use, and a copy without the most that it can take. The scheduler will choose."""
        for node in (*self._homes, *self._other_nodes()):
            if uses := tuple(self._most_taken(node)):
                before, pod = self._reserved(node), self._parsed.pod
                arriving = max(self._proposal.count - len(self._homes.get(node, ())), 0)
                requests = {name: min(amount * arriving, free_amount(before, name)) for name, amount in pod.requests.items()}
                claim = AllocatedClaim(claim=holder, holders=frozenset((holder,)), allocations=uses)
                yield (
                    node,
                    replace(
                        before,
                        holdings=[*before.holdings, claim],
                        pods=[*before.pods, replace(pod, name=holder, requests=requests)],
                    ),
                )

    def _most_taken(self, node: Node) -> Iterator[DeviceUse]:
        now, after = self._free(node, NO_HOLDERS), self._free(node, self._proposal.leaving)
        unreserved = Usage(allocations_on(node, self._proposal.leaving))  # Earlier advice may have gone elsewhere.
        for device in self._usable(node):
            pods = min(self._proposal.count, self._shares_on(device, unreserved))
            left = {name: max(after.available(device, name) - pods * amount, 0) for name, amount in self._wanted.items()}
            taken = {name: Decimal(max(int(now.free(device, name)) - amount, 0)) for name, amount in left.items()}
            if pods and any(taken.values()):
                yield DeviceUse(device.id, taken)

    def _has_plenty(self, gone: Names) -> bool:
        """Returns whether more GPUs have room than earlier advice can take. Its shares are reserved on all, but get one each."""
        proposal, taken = self._proposal, self._cluster.reserved_shares
        if not taken or proposal.is_extension or self._is_pinned() or count_shares(self._claims) != 1:
            return False
        counts = (self._count_unreserved_gpus(node, gone) for node in chain(self._homes, self._other_nodes()))
        return any(total >= taken + proposal.count for total in accumulate(counts))

    def _count_unreserved_gpus(self, node: Node, gone: Names) -> int:
        """Counts the GPUs that have room for a new pod, as far as the node has the CPU and memory for them."""
        usage = Usage(allocations_on(node))
        gpus = sum(self._shares_on(device, usage) > 0 for device in self._usable(node))
        if len(gone & self._homes.get(node, NO_HOLDERS)) >= self._proposal.count:
            return gpus
        if self._parsed.lacking(node):
            return 0
        requests = self._parsed.pod.requests
        return min(
            [gpus, *(int(free_amount(node, name) // requests[name]) for name in requests.keys() & node.allocatable.keys())]
        )

    def _shares_on(self, device: PoolDevice, usage: Usage) -> int:
        return min(usage.available(device, name) // amount for name, amount in self._wanted.items())

    def _for_any_replica(self, pod: Document) -> Document:
        """Omits the rules that differ among the replicas, and those that need Nodes that the user cannot see."""
        is_blind = "nodes" in self._cluster.snapshot.hidden
        omitted = {"volumes": self._has_own_volumes, "affinity": self._is_daemon or is_blind, "nodeSelector": is_blind}
        return {**pod, "spec": {name: value for name, value in pod["spec"].items() if not omitted.get(name)}}

    def _fits_at_home(self) -> bool:
        has_all = sum(map(len, self._homes.values())) >= self._proposal.needed
        return has_all and all(self._spare_at_home(node) >= 0 for node in self._homes)

    def _spare_at_home(self, node: Node) -> int:
        return self._count(node, self._homes[node]) - len(self._homes[node])

    def _is_pinned(self) -> bool:
        """Returns whether each replica can run only at home."""
        running = self._proposal.running
        return bool(running) and (self._is_daemon or (self._has_own_volumes and all(map(self._has_local_volume, running))))

    def _has_local_volume(self, pod: Document) -> bool:
        others = [node.document for node in self._cluster.free_bytes if node.name != pod["spec"]["nodeName"]]
        bound = self._cluster.snapshot.find_volumes(pod) or ()
        return any(not any(volumes.is_accessible(volume, node) for node in others) for volume in bound)

    @cached_property
    def _elsewhere(self) -> int:
        """How many new pods fit on the nodes that are no home. It stops counting once all do."""
        total = 0
        for node in self._other_nodes():
            total += self._count(node, NO_HOLDERS)
            if total > self._proposal.count:
                break
        return total

    def _other_nodes(self) -> Iterator[Node]:
        for node, free_bytes in self._cluster.free_bytes.items():
            if self._proposal.is_extension or free_bytes < self._proposal.size.memory_bytes:
                return
            if node not in self._homes:
                yield node

    def _place(self, node: Node) -> Placement:
        """Returns the pod's placement on this node alone, so that a large cluster costs only the nodes that are needed."""
        placement = only_on(self._parsed, self._reserved(node))
        for request in placement.requests:
            if request.asked.device_class not in placement.snapshot.classes.selectors:
                raise Undecided(f"the device class {request.asked.device_class} is unknown")
            if reasons := unknowns.explain_unevaluated(request, placement):
                raise Undecided(reasons[0])
        return placement

    def _count_on(self, node: Node, gone: Names) -> int:
        placement, most = self._placement(node), max(self._proposal.count, len(self._proposal.replaced)) + 1
        return sum(1 for usable in placement.eligible for _ in islice(fill(placement, usable, gone | self._not_running), most))

    def _usable(self, node: Node) -> list[PoolDevice]:
        """Returns the GPUs of which the pod could have a share if they were empty and large enough."""

        def is_usable(request: Request, device: PoolDevice) -> bool:
            return (
                device.is_shared
                and {"memory", "cores"} <= device.capacities.keys()
                and not device.blocking_taints(request.tolerations)
            )

        placement = self._placement(node)
        requests = placement.requests if placement.eligible else ()
        return list(
            dict.fromkeys(device for request in requests for device in request.select(node.devices) if is_usable(request, device))
        )

    def _reserved(self, node: Node) -> Node:
        return self._cluster.reserved_nodes.get(node, node)

    def _free(self, node: Node, gone: Names) -> Usage:
        return Usage(allocations_on(self._reserved(node), gone))

    def _describe(self, node: Node, device: PoolDevice) -> str:
        """Describes a GPU's memory and its holders, or its compute if that is the scarcer one."""
        size, free = self._proposal.size, self._free(node, self._proposal.leaving)
        lacks_cores = (
            free.available(device, "cores") // size.cores_percent < free.available(device, "memory") // size.memory_bytes
        )
        capacity, show = ("cores", "{} % compute".format) if lacks_cores else ("memory", format_quantity)
        total, held = int(device.capacities[capacity].total), Counter[str]()
        overlapping = {other.id for other in node.devices if other.overlaps(device)}
        for holding in self._reserved(node).holdings:
            for holder in sorted(holding.holders - self._proposal.leaving)[:1]:
                held[holder] += sum(
                    int(use.consumed.get(capacity, total)) for use in holding.allocations if use.device in overlapping
                )
        holders = listed([f"{name} holds {show(amount)}" for name, amount in (+held).most_common()])
        return f"{shown_place(device)}, has {show(total)}{f', of which {holders}' if holders else ''}"


def count_shares(claims: Sequence[Document]) -> int:
    return sum(asked.count for asked in gpu_requests(claims))
