"""Reduces pods, claims and PodDisruptionBudgets to what preemption reads, for the watch caches."""

import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from functools import lru_cache
from itertools import zip_longest

from vgpu_kube import budgets, fields
from vgpu_kube.cluster.kept import keep_claim
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.scheduling import groups, holds, volumes
from vgpu_kube.scheduling.capacity import Amounts
from vgpu_kube.scheduling.nodes import REQUIRED, required_features, selects_labels
from vgpu_kube.scheduling.resources import reserved_requests
from vgpu_state.errors import MalformedInput

_METADATA = ("namespace", "name", "uid", "resourceVersion", "generation", "labels")
_SPEC = (
    *("affinity", "nodeSelector", "tolerations", "topologySpreadConstraints", "resourceClaims"),
    *("preemptionPolicy", "schedulerName", "schedulingGates", "schedulingGroup", "workloadRef"),
)
_DEFAULT_GRACE_S = 30
_ALL_ADDRESSES = "0.0.0.0"
_NO_FEATURES: frozenset[str] = frozenset()
_LOCAL_VOLUMES = {"name", "configMap", "downwardAPI", "emptyDir", "hostPath", "image", "nfs", "projected", "secret"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Pod:
    """A pod that has not terminated. `deadline_s` is the end of its grace period, if it is being deleted.

    Attributes:
        node: Where it is bound or nominated.
        host_ips: The address of each of its `host_ports`, or "" for all addresses.
        owner: The UID of its controller, or "".
        preempted_s: When the controller has deleted it as a victim.
        document: Its reduced object. Only a pod that waits for a node has this and the following fields.
        message: Why the scheduler has not placed it.
    """

    uid: str
    namespace: str
    name: str
    node: str
    priority: int
    created: str
    labels: Mapping[str, str]
    requests: Amounts
    host_ports: tuple[tuple[str, int], ...]
    anti_affinity: Sequence[Document]
    has_claims: bool
    deadline_s: float | None
    host_ips: tuple[str, ...]
    volume_claims: tuple[str, ...]
    grace_s: int
    owner: str
    group: str
    preempted_s: float | None
    document: Document | None
    required_features: frozenset[str]
    is_unschedulable: bool
    message: str

    @property
    def is_waiting(self) -> bool:
        """Whether it waits for a node."""
        return self.document is not None

    @property
    def created_s(self) -> float:
        """The Unix time of its creation."""
        return _parse_time(self.created) if self.created else 0.0

    @property
    def workload(self) -> str:
        """A UID that it shares with its replacements."""
        return self.owner or self.uid

    def gone_s(self, now_s: float) -> float:
        """Returns the end of its grace period, supposing that it is deleted now if it has not been."""
        return self.deadline_s or now_s + self.grace_s

    def shares_port_with(self, other: Pod) -> bool:
        """Returns whether both pods need the same port on the same address of a node."""
        return any(
            port == other_port and (address == other_address or not address or not other_address)
            for port, address in zip_longest(self.host_ports, self.host_ips)
            for other_port, other_address in zip_longest(other.host_ports, other.host_ips)
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Claim:
    """A stored ResourceClaim. The allocator's claim, in `vgpu_kube.scheduling.claims`, is only its requests.

    `users` are the UIDs that it is reserved for. `target` is the UID of the pod that it resizes, or empty.
    """

    document: Document
    origin: budgets.ClaimOrigin
    is_allocated: bool
    is_deleted: bool
    users: tuple[str, ...]
    target: str


@dataclass(frozen=True, slots=True, kw_only=True)
class DisruptionBudget:
    """A PodDisruptionBudget. The `disrupted` pods are already subtracted from `allowed`."""

    name: str
    selector: Document
    allowed: int
    disrupted: frozenset[str]

    def covers(self, pod: Pod) -> bool:
        """Returns whether deleting this pod of its namespace counts. As in kube-scheduler, an empty selector covers no pod."""
        is_selected = any(self.selector.values()) and selects_labels(self.selector, pod.labels)
        return bool(pod.labels) and is_selected and pod.name not in self.disrupted


def read_pod(pod: Document) -> Pod:
    metadata, spec = pod["metadata"], pod["spec"]
    requests: Amounts = {"unreadable": Decimal(1)}  # the API server accepts longer numbers than we do, and no node has that much
    with suppress(MalformedInput):
        requests = _shared(tuple(reserved_requests(pod).items()))
    ports, deadline = _host_ports(pod), metadata.get("deletionTimestamp")
    is_waiting = not (spec.get("nodeName") or deadline)
    condition = scheduler_condition(pod) if is_waiting else {}
    return Pod(
        uid=metadata["uid"],
        namespace=sys.intern(metadata["namespace"]),
        name=metadata["name"],
        node=sys.intern(spec.get("nodeName") or fields.status(pod).get("nominatedNodeName") or ""),
        priority=spec.get("priority") or 0,
        created=sys.intern(metadata.get("creationTimestamp") or ""),
        labels=_shared(tuple(fields.labels(pod).items())),
        requests=requests,
        host_ports=tuple((port.get("protocol", "TCP"), port["hostPort"]) for port in ports),
        anti_affinity=fields.sequence(spec, "affinity", "podAntiAffinity", REQUIRED) or (),
        has_claims=fields.has_claims(pod),
        deadline_s=_parse_time(deadline) if deadline else None,
        host_ips=tuple("" if port.get("hostIP") == _ALL_ADDRESSES else port.get("hostIP", "") for port in ports),
        volume_claims=volumes.claim_names(pod),
        grace_s=spec.get("terminationGracePeriodSeconds", _DEFAULT_GRACE_S),
        owner=sys.intern((fields.controller(pod) or {}).get("uid", "")),
        group=groups.group_name(pod),
        preempted_s=_preempted_s(pod) if deadline else None,
        document=_waiting_document(pod) if is_waiting else None,
        required_features=required_features(pod) if is_waiting else _NO_FEATURES,
        is_unschedulable=condition.get("reason") == "Unschedulable",
        message=condition.get("message") or "",
    )


def scheduler_condition(pod: Document) -> Document:
    """Returns the pod's condition PodScheduled, which is empty until the scheduler has tried it."""
    return _condition(pod, "PodScheduled")


def read_claim(claim: Document) -> Claim:
    """Reduces a stored ResourceClaim."""
    is_allocated, target = budgets.is_allocated(claim), target_of_claim(claim)
    # `keep_claim` may drop selectors, and a pending claim would then seem to fit on GPUs that it cannot use.
    devices = {field: fields.sequence(claim, "spec", "devices", field) for field in ("requests", "constraints")}
    return Claim(
        document=keep_claim(claim) if is_allocated else {"spec": {"devices": devices}},
        origin=budgets.read_origin(claim),
        is_allocated=is_allocated,
        is_deleted="deletionTimestamp" in claim["metadata"],
        users=tuple(user["uid"] if user["resource"] == "pods" else "" for user in fields.reserved_for(claim)),
        target=target.pod.uid if target else "",
    )


def read_disruption_budget(budget: Document) -> DisruptionBudget:
    return DisruptionBudget(
        name=budget["metadata"]["name"],
        selector=fields.mapping(budget, "spec", "selector"),
        allowed=fields.status(budget).get("disruptionsAllowed", 0),
        disrupted=frozenset(fields.mapping(budget, "status", "disruptedPods")),
    )


@lru_cache(maxsize=1024)  # replicas share one dict
def _shared[Value](entries: tuple[tuple[str, Value], ...]) -> Mapping[str, Value]:
    return dict(entries)


def _host_ports(pod: Document) -> list[Document]:
    """Returns the ports on the node. The scheduler ignores those of init containers that exit."""
    sidecars = (
        container for container in fields.sequence(pod, "spec", "initContainers") if container.get("restartPolicy") == "Always"
    )
    containers = (*sidecars, *fields.sequence(pod, "spec", "containers"))
    return [port for container in containers for port in container.get("ports") or () if port.get("hostPort")]


def _preempted_s(pod: Document) -> float | None:
    if _condition(pod, "DisruptionTarget").get("reason") != holds.REASON_PREEMPTED:
        return None
    return _parse_time(pod["metadata"]["deletionTimestamp"]) - int(pod["metadata"].get("deletionGracePeriodSeconds") or 0)


def _condition(pod: Document, name: str) -> Document:
    return next((condition for condition in fields.sequence(pod, "status", "conditions") if condition["type"] == name), {})


def _parse_time(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()


def _waiting_document(pod: Document) -> Document:
    spec = {field: pod["spec"][field] for field in _SPEC if field in pod["spec"]}
    # Local volumes exclude no node, and the random name of the token's volume would make all replicas differ.
    spec["volumes"] = [volume for volume in fields.sequence(pod, "spec", "volumes") if not volume.keys() <= _LOCAL_VOLUMES]
    for field in ("initContainers", "containers"):
        containers = fields.sequence(pod, "spec", field)
        spec[field] = [{key: container.get(key) for key in ("resources", "restartPolicy")} for container in containers]
    conditions = [condition] if (condition := scheduler_condition(pod)) else []
    return {
        "metadata": {field: pod["metadata"][field] for field in _METADATA if field in pod["metadata"]},
        "spec": spec,
        "status": {"resourceClaimStatuses": fields.sequence(pod, "status", "resourceClaimStatuses"), "conditions": conditions},
    }
