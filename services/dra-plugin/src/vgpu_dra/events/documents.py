"""Kubernetes Events as JSON documents. Pure.

They are written as core/v1, not as events.k8s.io/v1. Only core/v1 has `count` and `lastTimestamp`, and lets a patch raise both.
kubectl sorts by them, and kubelet's Events have them too.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from vgpu_kube import extension
from vgpu_kube.pools import selection
from vgpu_state.claims import ClaimRef, PodRef
from vgpu_state.ids import NodeName
from vgpu_state.objects import borrowing, foreign_state, overruns, unrequested

COMPONENT = "vgpu-dra-plugin"

_MESSAGE_BYTES = 1024  # the API's limit for an event that names its reporter
_NAME_MAX = 253


class Reason(StrEnum):
    """The `reason` field of an Event. docs/reference/events.md says what each means."""

    PREPARE_REFUSED = "VgpuPrepareRefused"
    POLICY_UNKNOWN = "VgpuComputePolicyUnknown"
    WHOLE_GPU_ALLOCATED = "VgpuWholeGpuAllocated"
    PARTITION_REFUSED = "VgpuPartitionRefused"
    START_REFUSED = "VgpuStartRefused"
    GPU_NOT_REQUESTED = unrequested.REASON_NONE
    GPU_WITHOUT_REQUEST = unrequested.REASON_KEPT
    UNPREPARED_IN_USE = "VgpuClaimUnpreparedInUse"
    STILL_IN_USE = "VgpuClaimStillInUse"
    STALE_ALLOCATION = "VgpuStaleAllocation"
    CLAIM_QUARANTINED = "VgpuClaimQuarantined"
    VANISHED_CLAIM_REMOVED = "VgpuVanishedClaimRemoved"
    GPU_UNHEALTHY = "VgpuGpuUnhealthy"
    GPU_RECOVERED = "VgpuGpuRecovered"
    SLICES_REFUSED = "VgpuResourceSlicesRefused"
    NRI_AWAY = "VgpuNriSessionAway"
    OTHER_STACK = "VgpuOtherGpuStack"
    LIMITS_NOT_KEPT = "VgpuLimitsNotKept"
    DISK_UNWRITABLE = "VgpuDiskUnwritable"
    THREAD_IDS = "VgpuDriverReportsThreadIds"
    DRIVER_UPGRADE_EVICTION = "VgpuEvictedForDriverUpgrade"
    DRIVER_UPGRADE_BLOCKED = "VgpuDriverUpgradeBlocked"
    STARTUP_TAINT_KEPT = "VgpuStartupTaintKept"
    STARTUP_TAINT_REMOVED = "VgpuStartupTaintRemoved"
    USAGE_NOT_PUBLISHED = "VgpuUsageNotPublished"
    DYNAMIC_MIG_UNAVAILABLE = "VgpuDynamicMigUnavailable"
    CONFIGURATION_REJECTED = selection.REASON_REJECTED
    RESIZED = extension.REASON_RESIZED
    SHRINK_PENDING = extension.REASON_SHRINK_PENDING
    MEMORY_OVERRUN = overruns.REASON_OVERRUN
    NEIGHBOR_OVERRUN = overruns.REASON_NEIGHBOR
    OVERRUN_STOPPED = overruns.REASON_STOPPED
    OVERRUN_ENDED = overruns.REASON_ENDED
    FOREIGN_STATE = foreign_state.REASON
    BORROWING_UNAVAILABLE = borrowing.REASON_UNAVAILABLE
    BORROWER_STOPPED = borrowing.REASON_STOPPED


class Severity(StrEnum):
    """The `type` field of an Event. The API has no other values."""

    NORMAL = "Normal"
    WARNING = "Warning"


@dataclass(frozen=True, slots=True, kw_only=True)
class Subject:
    """The object that an Event is about. A node's `namespace` is empty, and its uid is its name, as in kubelet's events."""

    api_version: str
    kind: str
    namespace: str
    name: str
    uid: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Occurrence:
    """Something that happened. Equal occurrences become one Event. `note` is cut to the size that an Event can hold."""

    subject: Subject
    reason: Reason
    severity: Severity
    note: str


def pod_subject(pod: PodRef) -> Subject:
    return Subject(api_version="v1", kind="Pod", namespace=pod.namespace, name=pod.name, uid=pod.uid)


def claim_subject(claim: ClaimRef) -> Subject:
    return Subject(
        api_version="resource.k8s.io/v1", kind="ResourceClaim", namespace=claim.namespace, name=claim.name, uid=claim.uid
    )


def node_subject(node: NodeName) -> Subject:
    return Subject(api_version="v1", kind="Node", namespace="", name=node, uid=node)


@dataclass(frozen=True, slots=True, kw_only=True)
class CreateEvent:
    """Creates an Event."""

    namespace: str
    document: Mapping[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class RaiseCount:
    """Raises the count of an existing Event. `document` is a merge patch."""

    namespace: str
    name: str
    document: Mapping[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class EventCount:
    """How often something happened, and when first and last, in RFC 3339."""

    count: int
    first: str
    last: str


def create(occurrence: Occurrence, tally: EventCount, *, name: str, reporter: NodeName) -> CreateEvent:
    """A new Event, which names dra-plugin on the node `reporter` as its source.

    An Event about a node is in the namespace `default`, since nodes have none. The policy vgpu-manager-events in
    deploy/kustomize/base/admission.yaml says which Events the API server accepts from dra-plugin.
    """
    subject = occurrence.subject
    namespace = namespace_of(subject)
    involved = {"apiVersion": subject.api_version, "kind": subject.kind, "name": subject.name, "uid": subject.uid}
    if subject.namespace:
        involved["namespace"] = subject.namespace
    document = {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"name": name, "namespace": namespace},
        "involvedObject": involved,
        "reason": occurrence.reason.value,
        "message": _cut(occurrence.note),
        "type": occurrence.severity.value,
        "source": {"component": COMPONENT, "host": reporter},
        "reportingComponent": COMPONENT,
        "reportingInstance": reporter,
        "firstTimestamp": tally.first,
        "lastTimestamp": tally.last,
        "count": tally.count,
    }
    return CreateEvent(namespace=namespace, document=document)


def raise_count(occurrence: Occurrence, tally: EventCount, *, name: str) -> RaiseCount:
    patch = {"count": tally.count, "lastTimestamp": tally.last}
    return RaiseCount(namespace=namespace_of(occurrence.subject), name=name, document=patch)


def namespace_of(subject: Subject) -> str:
    return subject.namespace or "default"


def event_name(subject: Subject, digits: str) -> str:
    """A valid object name: the subject's name, and `digits` that differ between its Events."""
    return f"{subject.name[: _NAME_MAX - len(digits) - 1].rstrip('.-')}.{digits}"


def _cut(note: str) -> str:
    encoded = note.encode()
    if len(encoded) <= _MESSAGE_BYTES:
        return note
    return encoded[: _MESSAGE_BYTES - 3].decode(errors="ignore") + "…"
