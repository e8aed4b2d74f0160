"""Which pods wait for nothing but a GPU node, and what they need of it. Pure."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal

from vgpu_kube import budgets, fields
from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_kube.documents import Document
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kube.requests.hardware import DeviceModel
from vgpu_kube.requests.limits import WHOLE_PERCENT
from vgpu_kube.requests.sizes import Catalog
from vgpu_kube.requests.topology import as_written
from vgpu_kube.scheduling import holds
from vgpu_kube.scheduling.allocator import MAX_DEVICES
from vgpu_kube.scheduling.capacity import ZERO
from vgpu_kube.scheduling.claims import Request, read_claim
from vgpu_kube.scheduling.resources import pod_requests
from vgpu_state.errors import MalformedInput

_REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
_WITHOUT_GPU = (Kind.OTHER, Kind.HOTPLUG, Kind.ADMIN)


@dataclass(frozen=True, slots=True, kw_only=True)
class PendingPod:
    """An unscheduled pod with claims. `placement` is the JSON of the fields of its spec that select nodes.

    `is_unschedulable` is false while it waits for anything that a new node would not change. `hold` is its last preemption.
    """

    namespace: str
    name: str
    uid: str
    created: datetime
    priority: int
    claims: tuple[str, ...]
    placement: str
    cpus: Decimal
    memory_bytes: Decimal
    is_unschedulable: bool
    was_gated: bool
    hold: str | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Need:
    """A request for shares or whole GPUs. `selectors` include those of its class.

    `distinct` are its distinctAttribute constraints, by the position of the claim in the pod and their own in the claim.
    """

    asked: RequestedDevices
    selectors: tuple[str, ...]
    distinct: frozenset[tuple[int, int]]

    def amount_of(self, gpu: Amount) -> Amount:
        """Returns what one of the requested devices takes of such a GPU."""
        if self.asked.kind is Kind.WHOLE:
            return gpu
        memory, cores = self.asked.memory_bytes, self.asked.cores_percent
        return Amount(memory_bytes=memory or gpu.memory_bytes, cores_percent=cores or min(gpu.cores_percent, WHOLE_PERCENT))

    def fits(self, device: DeviceModel) -> bool:
        """Returns whether the device could serve it when idle."""
        size = capacity_of(device)
        return is_within(self.amount_of(size), size) and device.may_match(self.selectors)


@dataclass(frozen=True, slots=True, kw_only=True)
class Demand:
    """A pod that a new node would help."""

    pod: PendingPod
    needs: tuple[Need, ...]


def capacity_of(device: DeviceModel) -> Amount:
    """Returns what the device publishes, which is more than the GPU has if it is oversubscribed."""
    return Amount(memory_bytes=device.memory_bytes, cores_percent=device.cores_percent)


def is_within(amount: Amount, limit: Amount) -> bool:
    return amount.memory_bytes <= limit.memory_bytes and amount.cores_percent <= limit.cores_percent


def read_pod(pod: Document) -> PendingPod | None:
    """Reduces an unscheduled pod for the cache. Returns None if it has no claims, or requests more than any node has."""
    metadata, spec, claims = pod["metadata"], pod["spec"], fields.claim_names(pod)
    if not claims:
        return None
    try:
        requests = pod_requests(pod)
    except MalformedInput:  # the API server accepts longer numbers than we do
        return None
    required = fields.mapping(spec, "affinity", "nodeAffinity", _REQUIRED)
    placement = {
        "nodeSelector": fields.mapping(spec, "nodeSelector"),
        "affinity": {"nodeAffinity": {_REQUIRED: required}} if required else {},
        "tolerations": [toleration for toleration in fields.sequence(spec, "tolerations") if toleration.get("key") != holds.KEY],
    }
    # A DaemonSet's pod, or the companion of a resize, names its node.
    is_pinned = any(term.get("matchFields") for term in fields.sequence(required, "nodeSelectorTerms"))
    is_held_back = is_pinned or "deletionTimestamp" in metadata or bool(fields.status(pod).get("nominatedNodeName"))
    reasons = {condition["type"]: condition.get("reason") for condition in fields.sequence(pod, "status", "conditions")}
    return PendingPod(
        namespace=metadata["namespace"],
        name=metadata["name"],
        uid=metadata["uid"],
        created=datetime.fromisoformat(metadata["creationTimestamp"]),
        priority=spec.get("priority", 0),
        claims=tuple(name or "" for name in claims.values()),
        placement=json.dumps(placement, sort_keys=True),
        cpus=requests.get("cpu", ZERO),
        memory_bytes=requests.get("memory", ZERO),
        is_unschedulable=reasons.get("PodScheduled") == "Unschedulable" and not is_held_back,
        was_gated=budgets.read_unscheduled_pod(pod).was_gated,
        hold=next(reversed(holds.attempts(pod)), None),
    )


def read_budget(namespace: Document) -> GpuBudget | None:
    """Returns the namespace's budget. A malformed one allows nothing."""
    try:
        return budgets.parse_budget(namespace)
    except MalformedInput:
        return GpuBudget(namespace=namespace["metadata"]["name"], memory_bytes=0, cores_percent=0)


def plan_demands(
    pods: Iterable[PendingPod], claims: dict[str, Document], budget: GpuBudget | None, catalog: Catalog
) -> Iterator[Demand]:
    """Yields the pods of one namespace that its budget would admit, and whose claims exist and are not tied to a node.

    `pods` are in the scheduler's order. `claims` are all claims of the namespace, by name. A shared claim counts once.
    """
    allocated = (claim for claim in claims.values() if fields.allocation_results(claim))
    charged = sum((budgets.claim_amount(claim, catalog) for claim in allocated), Amount()) if budget else Amount()
    free = {name: claim for name, claim in claims.items() if not fields.allocation_results(claim)}
    # The claims of a pod that never had a scheduling gate are already charged.
    for pod in sorted(pods, key=lambda pod: pod.was_gated):
        needs = [_read_needs(free[name], place, catalog) if name in free else None for place, name in enumerate(pod.claims)]
        if None in needs or not any(needs):
            continue
        if budget:
            total = sum((budgets.claim_amount({"spec": free[name]["spec"]}, catalog) for name in pod.claims), charged)
            if not budget.allows(total):
                continue
            charged = total
        for name in pod.claims:
            free.pop(name, None)
        yield Demand(pod=pod, needs=tuple(need for of_claim in needs for need in of_claim or ()))


def _read_needs(claim: Document, place: int, catalog: Catalog) -> list[Need] | None:
    """Returns None if a placeholder cannot stand for the claim, such as for a MIG device. The last alternative counts."""
    spec = as_written(claim["spec"])
    try:
        last = [alternatives[-1] for alternatives in read_claim(spec, catalog.read_requests(spec), {})]
    except MalformedInput:
        return None
    needs = [
        Need(asked=request.asked, selectors=catalog.selectors(request.asked), distinct=_distinct(request, place))
        for request in last
        if request.asked.kind not in _WITHOUT_GPU and not request.asked.has_admin_access
    ]
    is_supported = (need.asked.kind in (Kind.SHARE, Kind.WHOLE) and catalog.find_class(need.asked.device_class) for need in needs)
    return needs if all(is_supported) and sum(need.asked.count for need in needs) <= MAX_DEVICES else None


def _distinct(request: Request, place: int) -> frozenset[tuple[int, int]]:
    return frozenset((place, constraint.position) for constraint in request.constraints if constraint.is_distinct)
