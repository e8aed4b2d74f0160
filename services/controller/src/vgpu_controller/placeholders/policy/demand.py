"""Which pods wait for nothing but a GPU node, and what they need of it. Pure."""

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from datetime import datetime
from decimal import Decimal
from typing import NamedTuple

from vgpu_controller.placeholders.policy.fitting import PodClaims
from vgpu_controller.placeholders.policy.zone_rules import Labels, ZoneRule, read_labels, read_zone_rules
from vgpu_kube import budgets, fields
from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_kube.documents import Document
from vgpu_kube.requests.asked import Kind, RequestedDevices, selectors_of
from vgpu_kube.requests.hardware import DeviceModel
from vgpu_kube.requests.limits import WHOLE_PERCENT
from vgpu_kube.requests.sizes import Catalog
from vgpu_kube.requests.topology import as_written
from vgpu_kube.scheduling import holds, volumes
from vgpu_kube.scheduling.allocator import MAX_DEVICES
from vgpu_kube.scheduling.capacity import ZERO
from vgpu_kube.scheduling.claims import Claim, Request, read_claim
from vgpu_kube.scheduling.nodes import REQUIRED
from vgpu_kube.scheduling.resources import pod_requests
from vgpu_state import driver
from vgpu_state.errors import MalformedInput

Term = list[Document]
"""The `matchExpressions` of a node selector term."""

_WITHOUT_GPU = (Kind.OTHER, Kind.HOTPLUG, Kind.ADMIN)
# The GPUs of a node can differ in any other attribute, or agree in it.
_OF_ONE_GPU = (f"{driver.NAME}/uuid", f"{driver.NAME}/minor", "resource.kubernetes.io/pciBusID")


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
    labels: Labels
    volume_claims: tuple[str, ...]
    zone_rules: tuple[ZoneRule, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Need:
    """A request for shares or whole GPUs. `selectors` include those of its class.

    `distinct` are its distinctAttribute constraints, by the position of the claim in the pod and their own in the claim. `same`
    are its matchAttribute constraints that require one GPU. It is the request's last alternative, and `earlier` are the others.
    """

    asked: RequestedDevices
    selectors: tuple[str, ...]
    distinct: frozenset[tuple[int, int]]
    same: frozenset[tuple[int, int]]
    earlier: tuple[Need, ...] = ()

    @property
    def options(self) -> tuple[Need, ...]:
        """The request's alternatives, the last first."""
        return (self, *reversed(self.earlier))

    def amount_of(self, gpu: Amount) -> Amount:
        """Returns what one of the requested devices takes of such a GPU."""
        memory, cores = self.asked.memory_bytes, self.asked.cores_percent
        if self.asked.kind is Kind.WHOLE:
            return gpu.or_more(Amount(memory_bytes=memory or 0))
        return Amount(memory_bytes=memory or gpu.memory_bytes, cores_percent=cores or min(gpu.cores_percent, WHOLE_PERCENT))

    def fits(self, device: DeviceModel) -> bool:
        """Returns whether the device could serve it when idle, apart from the pod's other requests and its constraints."""
        size = capacity_of(device)
        return is_within(self.amount_of(size), size) and device.may_match(self.selectors)


@dataclass(frozen=True, slots=True, kw_only=True)
class Demand:
    """A pod that a new node would help. `needs` are for a node of which only the size is known, and `claims` for a real one."""

    pod: PendingPod
    needs: tuple[Need, ...]
    claims: PodClaims = field(compare=False)


class _Requests(NamedTuple):
    needs: tuple[Need, ...]
    claims: PodClaims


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
    required = fields.mapping(spec, "affinity", "nodeAffinity", REQUIRED)
    placement = {
        "nodeSelector": fields.mapping(spec, "nodeSelector"),
        "affinity": {"nodeAffinity": {REQUIRED: required}} if required else {},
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
        labels=read_labels(pod),
        volume_claims=volumes.claim_names(pod),
        zone_rules=tuple(read_zone_rules(pod, placement)),
    )


def read_terms(placement: Document) -> list[Term]:
    """Returns the terms of the placement's node affinity. Without one, that is a term that matches every node."""
    terms = fields.sequence(placement, "affinity", "nodeAffinity", REQUIRED, "nodeSelectorTerms") or [{}]
    return [list(term.get("matchExpressions") or ()) for term in terms]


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
    known: dict[str, _Requests | None] = {}  # replicas have equal claims
    # The claims of a pod that never had a scheduling gate are already charged.
    for pod in sorted(pods, key=lambda pod: pod.was_gated):
        if any(name not in free for name in pod.claims):
            continue
        specs = [free[name]["spec"] for name in pod.claims]
        if (shape := json.dumps(specs)) not in known:
            known[shape] = _read_requests(specs, catalog)
        if (requests := known[shape]) is None:
            continue
        if budget:
            total = sum((budgets.claim_amount({"spec": spec}, catalog) for spec in specs), charged)
            if not budget.allows(total):
                continue
            charged = total
        for name in pod.claims:
            free.pop(name, None)
        yield Demand(pod=pod, needs=requests.needs, claims=requests.claims)


def _read_requests(specs: Iterable[Document], catalog: Catalog) -> _Requests | None:
    """Returns None if a placeholder cannot stand for the claims, such as for a MIG device. The last alternative decides that."""
    try:
        claims = [_read_gpu_requests(as_written(spec), catalog) for spec in specs]
    except MalformedInput:
        return None
    needs = []
    for place, claim in enumerate(claims):
        if sum(alternatives[-1].asked.count for alternatives in claim) > MAX_DEVICES:
            return None
        for *earlier, last in claim:
            if not _is_supported(last, catalog):
                return None
            others = tuple(_read_need(request, place) for request in earlier if _is_supported(request, catalog))
            needs.append(replace(_read_need(last, place), earlier=others))
    return _Requests(tuple(needs), PodClaims(claims)) if needs else None


def _read_gpu_requests(spec: Document, catalog: Catalog) -> Claim:
    """Returns the claim without its requests that consume no GPU."""
    requests = catalog.read_requests(spec)
    names = {asked.device_class for alternatives in requests for asked in alternatives}
    selectors = {name: selectors_of((catalog.find_class(name) or {"spec": {}})["spec"]) for name in names}
    return [
        alternatives
        for alternatives in read_claim(spec, requests, selectors)
        if alternatives[-1].asked.kind not in _WITHOUT_GPU and not alternatives[-1].asked.has_admin_access
    ]


def _is_supported(request: Request, catalog: Catalog) -> bool:
    return request.asked.kind in (Kind.SHARE, Kind.WHOLE) and catalog.find_class(request.asked.device_class) is not None


def _read_need(request: Request, place: int) -> Need:
    distinct = [rule for rule in request.constraints if rule.is_distinct]
    same = [rule for rule in request.constraints if not rule.is_distinct and rule.attribute in _OF_ONE_GPU]
    return Need(
        asked=request.asked,
        selectors=request.selectors,
        distinct=frozenset((place, rule.position) for rule in distinct),
        same=frozenset((place, rule.position) for rule in same),
    )
