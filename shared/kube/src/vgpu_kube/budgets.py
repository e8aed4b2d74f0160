"""A namespace's budget for GPU memory and compute, and how much of it a claim is charged. Pure.

An allocated claim is charged what it was allocated. Until then it is charged what it requests, and never less than it can get.
The exception is dynamic MIG, where it is charged the smallest adequate profile. A larger one must fit when it is allocated.
A deferred claim, such as that of a pod with a scheduling gate, is charged nothing until it is allocated.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache
from typing import Protocol

from vgpu_kube import fields, share_size
from vgpu_kube.documents import Document as Document
from vgpu_kube.pods.resource_claims import ENTRY_ANNOTATION, EXTENDED_RESOURCE_ANNOTATION
from vgpu_kube.quantity import parse_exactly, parse_quantity, round_up_to_mib
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kube.scheduling import holds
from vgpu_state import driver
from vgpu_state.units import MIB

MEMORY_LABEL = f"{driver.NAME}/gpu-memory-budget"
CORES_LABEL = f"{driver.NAME}/gpu-cores-budget"
RETRY_ANNOTATION = f"{driver.NAME}/retry"
"""The webhook changes this on a waiting pod or a workload, so that Kubernetes retries its claims or pods."""
UNSCHEDULED_PODS = "spec.nodeName=,status.phase=Pending"
"""The field selector for the pods that `Deferrals` needs."""
_EXTENSION_LABEL = ("app.kubernetes.io/name", "vgpu-extension")


@dataclass(frozen=True, slots=True, kw_only=True)
class Amount:
    """An amount of GPU memory and compute. 100 percent is the compute of one GPU.

    `shares` is the number of shares in it, each of which was rounded up to MiB.
    """

    memory_bytes: int = 0
    cores_percent: int = 0
    shares: int = field(default=0, compare=False, repr=False)

    def __add__(self, other: Amount) -> Amount:
        return Amount(
            memory_bytes=self.memory_bytes + other.memory_bytes,
            cores_percent=self.cores_percent + other.cores_percent,
            shares=self.shares + other.shares,
        )

    def __sub__(self, other: Amount) -> Amount:
        return self + other.times(-1)

    def times(self, count: int) -> Amount:
        return Amount(
            memory_bytes=self.memory_bytes * count, cores_percent=self.cores_percent * count, shares=self.shares * count
        )

    def or_more(self, other: Amount) -> Amount:
        """Returns the larger memory and the larger compute of the two amounts."""
        return Amount(
            memory_bytes=max(self.memory_bytes, other.memory_bytes),
            cores_percent=max(self.cores_percent, other.cores_percent),
            shares=max(self.shares, other.shares),
        )

    def beyond(self, part: Amount) -> Amount:
        """Returns what exceeds `part`. Unlike a difference, it is never negative."""
        return self.or_more(part) - part


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuBudget:
    """The limits for all claims of a namespace together. None means no limit."""

    namespace: str
    memory_bytes: int | None = None
    cores_percent: int | None = None

    def allows(self, amount: Amount) -> bool:
        memory_bytes = self.with_rounding(amount).memory_bytes
        return (memory_bytes is None or amount.memory_bytes <= memory_bytes) and (
            self.cores_percent is None or amount.cores_percent <= self.cores_percent
        )

    def with_rounding(self, total: Amount) -> GpuBudget:
        """Returns the limits for this total. A budget that is not a whole number of MiB forgives the rounding of each share.

        So 16G, which is 15258.8 MiB, holds two shares of 8G, which consume 7630 MiB each.
        """
        if self.memory_bytes is None or not self.memory_bytes % MIB or total.shares < 1:
            return self
        return replace(self, memory_bytes=(self.memory_bytes // MIB + total.shares) * MIB)


class GpuSizes(Protocol):
    """The facts about a cluster's GPUs that are needed to compute a claim's charge."""

    def read_requests(self, spec: Document) -> Iterable[Sequence[RequestedDevices]]:
        """The requests in the spec of a claim, each with its alternatives."""

    def largest(self, asked: RequestedDevices) -> tuple[Amount, int]:
        """Returns the largest of our devices that a request can get, and the highest number of such devices on one node."""

    def size(self, pool: str, device: str) -> Amount | None:
        """Returns the full size of a device, or None if it is unknown, for example because its node is gone."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UnscheduledPod:
    """A pod without a node. `claims` are the names of its claims. `unresolved` are its template entries that name none yet."""

    uid: str
    was_gated: bool
    claims: frozenset[str]
    unresolved: frozenset[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class ClaimOrigin:
    """The pod that a claim was generated for.

    `owner` is the UID of the pod that controls the claim, and `entry` the pod's template entry for it. Either can be "".
    An entry without an owner marks a generated claim that was restored from a backup. Its pod gets a new claim.
    """

    name: str
    owner: str = ""
    entry: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class _RestoredExtension(ClaimOrigin):
    """The claim of a resize that has lost its owner. Its companion pod can remain Pending forever."""


class Deferrals:
    """Decides which unallocated claims of a namespace are charged only at allocation. `claims` are all of its claims.

    Tenants can forge everything that this reads. That gains them nothing, because every allocation is validated.
    """

    def __init__(self, claims: Iterable[ClaimOrigin], pods: Iterable[UnscheduledPod]) -> None:
        self.pods: dict[str, UnscheduledPod] = {}
        self.users: dict[str, dict[str, UnscheduledPod]] = {}
        self.owned: dict[str, dict[str, ClaimOrigin]] = {}
        for pod in pods:
            self.add_pod(pod)
        for claim in claims:
            self.add_claim(claim)

    def is_deferred(self, claim: ClaimOrigin) -> bool:
        """Whether an existing, unallocated claim is charged nothing."""
        if isinstance(claim, _RestoredExtension):
            return True
        pods = self._pods_of(claim)
        if not claim.entry or any(pod.uid != claim.owner for pod in pods):
            return self.is_gated(claim)
        # Without an unscheduled owner, no pod will use a generated claim. And two pods that each held budget for
        # some of their claims would wait for each other forever.
        return all(pod.was_gated or self.lacks_claims(pod) for pod in pods)

    def is_gated(self, claim: ClaimOrigin) -> bool:
        """Whether pods wait for the claim, and all of them have or had a scheduling gate."""
        pods = self._pods_of(claim)
        return bool(pods) and all(pod.was_gated for pod in pods)

    def claims_of(self, pod_uid: str) -> frozenset[str]:
        """The names of the claims of an unscheduled pod. Empty for any other UID."""
        pod = self.pods.get(pod_uid)
        return frozenset() if pod is None else pod.claims.union(self.owned.get(pod_uid, ()))

    def lacks_claims(self, pod: UnscheduledPod) -> bool:
        """Whether a claim has yet to be generated for the pod."""
        return bool(pod.unresolved - {claim.entry for claim in self.owned.get(pod.uid, {}).values()})

    def add_pod(self, pod: UnscheduledPod) -> None:
        self.pods[pod.uid] = pod
        for name in pod.claims:
            self.users.setdefault(name, {})[pod.uid] = pod

    def add_claim(self, claim: ClaimOrigin) -> None:
        if claim.owner:
            self.owned.setdefault(claim.owner, {})[claim.name] = claim

    def _pods_of(self, claim: ClaimOrigin) -> list[UnscheduledPod]:
        owners = [self.pods[claim.owner]] if claim.owner in self.pods else []
        return [*owners, *self.users.get(claim.name, {}).values()]


def read_unscheduled_pod(pod: Document) -> UnscheduledPod:
    """Reads a pending pod. A removed scheduling gate shows only in the generation, so any change of the spec counts as one.

    The tolerations of a preemption do not count. The pod would otherwise lose its part of the budget while its victims terminate.

    Source: kubernetes, pkg/registry/core/pod/strategy.go
    """
    metadata, spec, names = pod["metadata"], pod["spec"], fields.claim_names(pod)
    return UnscheduledPod(
        uid=metadata["uid"],
        was_gated=bool(spec.get("schedulingGates")) or metadata.get("generation", 1) > 1 + len(holds.tolerations(pod)),
        claims=frozenset(filter(None, names.values())),
        unresolved=frozenset(entry for entry, name in names.items() if not name).difference(fields.generated_claim_names(pod)),
    )


def read_origin(claim: Document) -> ClaimOrigin:
    """Reads which pod a claim was generated for.

    Source: kubernetes, pkg/controller/resourceclaim/controller.go
    """
    metadata, owner = claim["metadata"], owning_pod(claim)
    name, annotations = metadata["name"], fields.annotations(claim)
    entry = annotations.get(ENTRY_ANNOTATION, "")
    if owner is not None:
        return ClaimOrigin(name=name, owner=owner["uid"], entry=entry)
    if metadata.get("ownerReferences"):
        return ClaimOrigin(name=name)
    if _EXTENSION_LABEL in fields.labels(claim).items():
        return _RestoredExtension(name=name)
    return ClaimOrigin(name=name, entry=entry or annotations.get(EXTENDED_RESOURCE_ANNOTATION, ""))


def owning_pod(claim: Document) -> Document | None:
    """The owner reference to the pod that controls the claim."""
    owner = fields.controller(claim)
    return owner if owner and (owner["apiVersion"], owner["kind"]) == ("v1", "Pod") else None


def is_allocated(claim: Document) -> bool:
    return fields.status(claim).get("allocation") is not None


def parse_budget(namespace: Document) -> GpuBudget | None:
    """The budget in the labels of a namespace. None if it has none.

    Raises:
        MalformedInput: a label is malformed. The message names it.
    """
    labels = fields.labels(namespace)
    memory, cores = labels.get(MEMORY_LABEL), labels.get(CORES_LABEL)
    if memory is None and cores is None:
        return None
    return GpuBudget(
        namespace=namespace["metadata"]["name"],
        memory_bytes=None if memory is None else _memory_budget(memory),
        cores_percent=None if cores is None else parse_quantity(cores, field=f"label {CORES_LABEL}"),
    )


def claim_amount(claim: Document, gpus: GpuSizes) -> Amount:
    """Returns what a claim is charged to its namespace's budget, unless it is deferred."""
    allocation = fields.allocation(claim)
    allocated = [_allocated_amount(result, gpus) for result in _results(claim)] if allocation else [None]
    known = [amount for amount in allocated if amount is not None]
    if len(known) == len(allocated):
        return sum(known, Amount())
    requests = gpus.read_requests(claim["spec"])
    if allocation:
        requests = [[replace(asked, is_allocated=True) for asked in alternatives] for alternatives in requests]
    return sum((_largest_alternative(alternatives, gpus) for alternatives in requests), Amount())


def _memory_budget(text: str) -> int:
    """Parses a memory budget. It rejects a tiny one, because 200 bytes was probably meant as 200Gi."""
    label = f"label {MEMORY_LABEL}"
    if amount := parse_exactly(text, field=label):
        share_size.check_memory(amount, who=label)
    return parse_quantity(text, field=label)


def _results(claim: Document) -> Iterator[Document]:
    """Yields the results that use our GPUs. Admin access and the devices `hotplug` and `admin` consume nothing."""
    for result in fields.allocation_results(claim):
        if result["driver"] == driver.NAME and not result.get("adminAccess") and result["device"] not in driver.NOT_GPUS:
            yield result


def _allocated_amount(result: Document, gpus: GpuSizes) -> Amount | None:
    consumed = fields.consumed_capacity(result)
    if "memory" in consumed and "cores" in consumed:
        return _share_amount(str(consumed["memory"]), str(consumed["cores"]))
    return gpus.size(result["pool"], result["device"])


@lru_cache(maxsize=256)  # a large cluster has few different sizes
def _share_amount(memory: str, cores: str) -> Amount:
    return Amount(
        memory_bytes=parse_quantity(memory, field="memory"), cores_percent=parse_quantity(cores, field="cores"), shares=1
    )


def _largest_alternative(alternatives: Iterable[RequestedDevices], gpus: GpuSizes) -> Amount:
    """Returns the charge of a request if it gets its largest alternative."""
    most = Amount()
    for asked in alternatives:
        if asked.kind not in (Kind.OTHER, Kind.HOTPLUG, Kind.ADMIN) and not asked.has_admin_access:
            largest, max_per_node = gpus.largest(asked)
            most = most.or_more(_part(asked, largest).times(asked.count or max_per_node))
    return most


def _part(asked: RequestedDevices, whole: Amount) -> Amount:
    """Returns the request's charge for one device. Only a share can be less than the whole device."""
    memory, cores = asked.memory_bytes, asked.cores_percent
    wanted = Amount(
        memory_bytes=whole.memory_bytes if memory is None else round_up_to_mib(memory),
        cores_percent=whole.cores_percent if cores is None else cores,
    )
    return replace(wanted, shares=1) if asked.kind is Kind.SHARE else wanted.or_more(whole)
