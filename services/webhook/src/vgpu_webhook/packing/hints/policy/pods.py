"""What node hints need to know of a pod, and who has nominated a node for it. Pure.

Source: kubernetes pkg/scheduler/schedule_one.go and framework/preemption/preemption.go
"""

import re
from dataclasses import dataclass
from decimal import Decimal
from functools import lru_cache

from vgpu_kube import fields
from vgpu_kube.documents import JsonObject
from vgpu_kube.pods.claims import claim_names
from vgpu_kube.scheduling import groups, volumes
from vgpu_kube.scheduling.capacity import Amounts
from vgpu_kube.scheduling.nodes import PREFERRED, REQUIRED
from vgpu_kube.scheduling.resources import pod_requests, reserved_requests
from vgpu_kube.scheduling.schedulers import is_kube_scheduler
from vgpu_state.errors import MalformedInput
from vgpu_webhook.admission import Document
from vgpu_webhook.packing.policy.choice import NodePolicy
from vgpu_webhook.packing.policy.steering import LABEL, own_preferences

FIELD_MANAGER = "vgpu-webhook-node-hints"
VOLUMES = "volumes"
"""Among a waiting pod's requests: its PersistentVolumeClaims. A nominated pod counts against a node's limit for them too."""

_PREEMPTING = re.compile("preemption: (found a potential placement|not eligible due to a terminating pod)")


@dataclass(frozen=True, slots=True, kw_only=True)
class Waiting:
    """An unscheduled pod. `is_hinted`: the webhook has written `nominated`. `failure` is the scheduler's last PodScheduled.

    `claims` is empty if the pod must not get a hint. `placement` is the part of the pod that selects nodes.
    `is_queued`: the default scheduler is about to try it. `counts_pods`: other pods can exclude it from a node with room.
    `is_proposed`: this is the pod as an update would leave `version`, and the API server has yet to store that.
    """

    version: str
    nominated: str
    is_hinted: bool
    failure: Document | None
    claims: tuple[str, ...]
    placement: Document
    all_claims: tuple[str, ...]
    created: str
    is_queued: bool
    has_devices: bool
    counts_pods: bool
    volume_claims: tuple[str, ...]
    group: str
    is_proposed: bool = False

    def is_preempting(self, *, has_victims: bool) -> bool:
        """Whether the scheduler is freeing the nominated node. If a hint named it already, the field keeps its manager.

        Before 1.37, the message mentions only a preemption that has failed. `has_victims`: pods of lower priority run there.
        """
        if self.failure is None or self.failure.get("reason") != "Unschedulable":
            return False
        message = self.failure.get("message") or ""
        return bool(_PREEMPTING.search(message)) if "preemption: " in message else has_victims


@dataclass(frozen=True, slots=True, kw_only=True)
class Pod:
    """A pod that has not terminated. `node` is empty while it is `waiting`. `repels` are its anti-affinity's label selectors."""

    uid: str
    node: str
    priority: int
    requests: Amounts
    repels: tuple[Document, ...]
    waiting: Waiting | None
    volume_claims: tuple[str, ...] = ()

    @property
    def occupied_node(self) -> str:
        """The node on which the pod runs, or that another client has nominated for it."""
        return self.node or ("" if self.waiting is None or self.waiting.is_hinted else self.waiting.nominated)


def read_pod(pod: Document) -> Pod:
    spec, volume_claims = pod["spec"], volumes.claim_names(pod)
    try:
        amounts = reserved_requests(pod) if spec.get("nodeName") else pod_requests(pod)
        if volume_claims and not spec.get("nodeName"):
            amounts = {**amounts, VOLUMES: Decimal(len(volume_claims))}
        requests = _shared(tuple(amounts.items()))
    except MalformedInput:  # the API server accepts longer numbers than we do, and no node has that much
        requests = {}
    repelling = fields.mapping(spec, "affinity", "podAntiAffinity")
    terms = (*(repelling.get(REQUIRED) or ()), *(weighted["podAffinityTerm"] for weighted in repelling.get(PREFERRED) or ()))
    return Pod(
        uid=pod["metadata"]["uid"],
        node=spec.get("nodeName") or "",
        priority=spec.get("priority") or 0,
        requests=requests,
        repels=tuple(term["labelSelector"] for term in terms if "labelSelector" in term),
        waiting=None if spec.get("nodeName") else _read_waiting(pod, requests),
        volume_claims=volume_claims,
    )


def plan_hint_patch(pod: Document, node: str) -> tuple[Document, ...]:
    """Returns the JSON Patch by which admission adds a hint to a status update.

    The API server records no manager for a change by admission, so the patch does. An early hint then looks like any other.
    """
    owned = {
        "manager": FIELD_MANAGER,
        "operation": "Update",
        "apiVersion": "v1",
        "subresource": "status",
        "fieldsType": "FieldsV1",
        "fieldsV1": {"f:status": {"f:nominatedNodeName": {}}},
    }
    others = [entry for entry in pod["metadata"].get("managedFields") or () if entry.get("manager") != FIELD_MANAGER]
    return (
        {"op": "add", "path": "/status/nominatedNodeName", "value": node},
        {"op": "add", "path": "/metadata/managedFields", "value": [*others, owned]},
    )


@lru_cache(maxsize=1024)  # replicas share one dict
def _shared(requests: tuple[tuple[str, Decimal], ...]) -> Amounts:
    return dict(requests)


def _read_waiting(pod: Document, requests: Amounts) -> Waiting:
    metadata, spec, status = pod["metadata"], pod["spec"], pod.get("status") or {}
    conditions = (condition for condition in status.get("conditions") or () if condition["type"] == "PodScheduled")
    failure = next((condition for condition in conditions if condition.get("reason") != "SchedulingGated"), None)
    claims = tuple(claim_names(JsonObject(doc=pod)).values())
    is_held = failure or metadata.get("deletionTimestamp") or spec.get("schedulingGates")
    has_claims = len(claims) == len(spec.get("resourceClaims") or ())
    is_queued = not is_held and has_claims and is_kube_scheduler(spec.get("schedulerName"))
    is_eligible = bool(requests and claims) and is_queued and _takes_hints(pod)
    ours = (entry for entry in metadata.get("managedFields") or () if entry.get("manager") == FIELD_MANAGER)
    selecting = {field: spec.get(field) for field in ("affinity", "nodeSelector", "tolerations")}
    return Waiting(
        version=metadata["resourceVersion"],
        nominated=status.get("nominatedNodeName") or "",
        is_hinted=any("f:nominatedNodeName" in fields.mapping(entry, "fieldsV1", "f:status") for entry in ours),
        failure=failure,
        claims=tuple(dict.fromkeys(claims)) if is_eligible else (),
        placement={"labels": metadata.get("labels") or {}, "spec": selecting},
        all_claims=claims,
        created=metadata.get("creationTimestamp") or "",
        is_queued=is_queued,
        has_devices=bool(spec.get("resourceClaims")) or any("/" in name for name in requests),
        counts_pods=_counts_pods(spec),
        volume_claims=volumes.claim_names(pod),
        group=groups.group_name(pod),
    )


def _counts_pods(spec: Document) -> bool:
    is_repelled = fields.sequence(spec, "affinity", "podAntiAffinity", REQUIRED)
    constraints = spec.get("topologySpreadConstraints") or ()
    return bool(is_repelled) or any(constraint["whenUnsatisfiable"] == "DoNotSchedule" for constraint in constraints)


def _takes_hints(pod: Document) -> bool:
    """Whether the pod may get a hint, if its volumes and its group allow one.

    A hint skips scoring, so the pod must have no preference but packing. Nor may it have a rule that we do not evaluate.
    """
    spec, containers = pod["spec"], fields.containers(pod)
    obstacles = (
        own_preferences(pod),
        spec.get("preemptionPolicy") == "Never",  # Only an attempt to preempt clears a wrong hint without the webhook.
        fields.sequence(spec, "affinity", "podAffinity", REQUIRED),
        _counts_pods(spec),
        any(port.get("hostPort") for container in containers for port in container.get("ports") or ()),
    )
    is_packed = fields.labels(pod).get(LABEL) == NodePolicy.BINPACK.value
    return is_packed and not any(obstacles)
