"""Reduces pods, claims and PodDisruptionBudgets to what preemption reads, for the watch caches."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from functools import lru_cache
from typing import TypeVar

from vgpu_kube import budgets, fields
from vgpu_kube.cluster.kept import keep_claim
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.scheduling.capacity import Amounts
from vgpu_kube.scheduling.nodes import selects_labels
from vgpu_kube.scheduling.resources import pod_requests
from vgpu_state.errors import MalformedInput

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"

_Value = TypeVar("_Value")
_METADATA = ("namespace", "name", "uid", "resourceVersion", "generation", "labels")
_SPEC = (
    *("affinity", "nodeSelector", "tolerations", "topologySpreadConstraints", "resourceClaims"),
    *("preemptionPolicy", "schedulerName", "schedulingGates", "schedulingGroup", "workloadRef"),
)
_LOCAL_VOLUMES = {"name", "configMap", "downwardAPI", "emptyDir", "hostPath", "image", "nfs", "projected", "secret"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Pod:
    """A pod that has not terminated. `deadline_s` is the end of its grace period, if it is being deleted.

    `node` is where it is bound or nominated. Only a pod that waits for a node has a `document`.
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
    document: Document | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Claim:
    """A ResourceClaim. `users` are the UIDs that it is reserved for. `target` is the UID of the pod that it resizes, or empty."""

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
        requests = _shared(tuple(pod_requests(pod).items()))
    ports = (port for container in fields.containers(pod) for port in container.get("ports") or () if port.get("hostPort"))
    deadline = metadata.get("deletionTimestamp")
    return Pod(
        uid=metadata["uid"],
        namespace=sys.intern(metadata["namespace"]),
        name=metadata["name"],
        node=sys.intern(spec.get("nodeName") or fields.status(pod).get("nominatedNodeName") or ""),
        priority=spec.get("priority") or 0,
        created=metadata.get("creationTimestamp") or "",
        labels=_shared(tuple(fields.labels(pod).items())),
        requests=requests,
        host_ports=tuple((port.get("protocol", "TCP"), port["hostPort"]) for port in ports),
        anti_affinity=fields.sequence(spec, "affinity", "podAntiAffinity", REQUIRED) or (),
        has_claims=fields.has_claims(pod),
        deadline_s=datetime.fromisoformat(deadline).timestamp() if deadline else None,
        document=None if spec.get("nodeName") or deadline else _waiting_document(pod),
    )


def read_claim(claim: Document) -> Claim:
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
def _shared(entries: tuple[tuple[str, _Value], ...]) -> Mapping[str, _Value]:
    return dict(entries)


def _waiting_document(pod: Document) -> Document:
    spec = {field: pod["spec"][field] for field in _SPEC if field in pod["spec"]}
    # Local volumes exclude no node, and the random name of the token's volume would make all replicas differ.
    spec["volumes"] = [volume for volume in fields.sequence(pod, "spec", "volumes") if not volume.keys() <= _LOCAL_VOLUMES]
    for field in ("initContainers", "containers"):
        containers = fields.sequence(pod, "spec", field)
        spec[field] = [{key: container.get(key) for key in ("resources", "restartPolicy")} for container in containers]
    conditions = (condition for condition in fields.sequence(pod, "status", "conditions") if condition["type"] == "PodScheduled")
    return {
        "metadata": {field: pod["metadata"][field] for field in _METADATA if field in pod["metadata"]},
        "spec": spec,
        "status": {"resourceClaimStatuses": fields.sequence(pod, "status", "resourceClaimStatuses")},
        "scheduled": next(conditions, {}),
    }
