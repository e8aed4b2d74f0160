"""Parses the devices of this driver that are allocated to a ResourceClaim. An error names the invalid field.

Source: resource.k8s.io/v1, ResourceClaim.status.allocation.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Any

from vgpu_kube import fields
from vgpu_kube.compute_policy import has_omitted_cores, read_policy
from vgpu_kube.device_config import NVIDIA_CLASSES, DeviceConfig, applies_to, explain_nvidia_configs, read_configs
from vgpu_kube.documents import JsonObject
from vgpu_kube.extension import parse_target
from vgpu_kube.max_memory import read_max_memory
from vgpu_kube.requests import spreading
from vgpu_kube.requests.asked import CAPACITIES
from vgpu_kube.requests.own_annotations import annotations_of
from vgpu_state import driver, ids
from vgpu_state.claims import ClaimRef, ComputePolicy, DeviceKind, PodRef
from vgpu_state.errors import MalformedInput, PreconditionFailed
from vgpu_state.ids import ClaimUid, DeviceName, PodUid, PoolName, RequestName, ShareId
from vgpu_state.objects.extensions import Target

MAX_RESULTS = 32  # the API's own limit


@dataclass(frozen=True, slots=True, kw_only=True)
class AllocatedResult:
    """One allocated device of this driver. A capacity that the claim omits is None and means the whole device.

    `request` is `main`, or `main/sub` where the claim gave alternatives. With admin access the claim sees a device that other
    claims may be using.

    `asked_cores` and `asked_memory` are the requested amounts, or None if omitted. The scheduler rounds them up to the device's
    request policy, so they show mistakes that the allocation hides. `is_memory_only` means that the request names the DeviceClass
    of shares without the enforcement library.
    """

    request: RequestName
    pool: PoolName
    device: DeviceName
    share_id: ShareId
    cores_percent: int | None
    memory_bytes: int | None
    has_admin_access: bool = False
    asked_cores: Decimal | None = None
    asked_memory: Decimal | None = None
    is_memory_only: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Allocation:
    """A claim and its allocated devices of this driver, in the claim's order.

    In `configs`, the entry that overrides all others is last. `remarks` are warnings for the claim's author about invalid
    annotations. `target` is set if the claim is an extension. For `has_omitted_cores`, see `compute_policy.CORES_OMITTED`.
    `max_memory_bytes` is the maximum of its shares. If that annotation is invalid, it is None, and `max_memory_fault` says why.
    `exceptions` has an allocation for each result whose request has its own annotations.
    """

    claim: ClaimRef
    results: tuple[AllocatedResult, ...]
    configs: tuple[DeviceConfig, ...] = ()
    policy: ComputePolicy = ComputePolicy.FIXED
    is_being_deleted: bool = False
    remarks: tuple[str, ...] = ()
    target: Target | None = None
    has_omitted_cores: bool = False
    max_memory_bytes: int | None = None
    max_memory_fault: str = ""
    exceptions: tuple[Allocation, ...] = ()


def parse_allocation(doc: Mapping[str, Any], *, expected_uid: ClaimUid) -> Allocation:
    """The devices of this driver that the scheduler allocated to the claim.

    Raises:
        PreconditionFailed: the object has another uid (the claim was replaced), is not allocated, has no device of
            this driver, or relies on configuration for NVIDIA's driver that this driver cannot apply.
        MalformedInput: a field is missing or malformed; the message has its path.
    """
    metadata = JsonObject(doc=doc, name=f"ResourceClaim {expected_uid}").inner("metadata")
    uid = metadata.parsed("uid", ids.parse_claim_uid)
    claim = ClaimRef(namespace=metadata.text("namespace"), name=metadata.text("name"), uid=uid)
    if claim.uid != expected_uid:
        raise PreconditionFailed(
            f"claim {claim.namespace}/{claim.name} now has uid {claim.uid}, but kubelet requested {expected_uid}: it was "
            "replaced; delete the pod"
        )
    root = JsonObject(doc=doc, name=f"claim {claim}")
    status = root.inner("status")
    if not status.has("allocation"):
        raise PreconditionFailed(
            f"claim {claim} is not allocated; remove nodeName from the pod, so that the scheduler allocates it"
        )
    devices = status.inner("allocation").inner("devices")
    requests = _requests(root.inner("spec").inner("devices"))
    results = _results(devices, claim, asked=requests)
    aliased = _aliased(results, requests)
    _check_aliases(devices, claim, aliased)
    allocation = Allocation(
        claim=claim,
        results=results,
        configs=_configs(devices, aliased),
        is_being_deleted=metadata.has("deletionTimestamp"),
        target=parse_target(devices.entries("config"), namespace=claim.namespace),
    )
    annotations = metadata.inner("annotations").doc
    exceptions = (
        _annotated(replace(allocation, results=(result,)), own)
        for result in results
        if (own := annotations_of(result.request, annotations)) is not annotations
    )
    return replace(_annotated(allocation, annotations), exceptions=tuple(exceptions))


def reserved_pods(doc: Mapping[str, Any]) -> tuple[PodRef, ...]:
    """The pods that the claim is reserved for, in the order of its status: at most 256, all in the claim's namespace.

    Raises:
        MalformedInput: a field is missing or malformed; the message has its path.

    Source: ResourceClaim.status.reservedFor; consumers of another kind are left out.
    """
    claim = JsonObject(doc=doc, name="ResourceClaim")
    namespace = claim.inner("metadata").text("namespace")
    pods: dict[PodUid, PodRef] = {}
    for consumer in claim.inner("status").entries("reservedFor"):
        if consumer.doc.get("resource") == "pods" and not consumer.text_or_none("apiGroup"):
            uid = consumer.parsed("uid", ids.parse_pod_uid)
            pods[uid] = PodRef(uid=uid, namespace=namespace, name=consumer.text("name"))
    return tuple(pods.values())


def may_be_reserved_for(doc: Mapping[str, Any], pod: PodRef) -> bool:
    """Whether the claim is reserved for the pod, or for a PodGroup, which may include it."""
    return any(consumer["uid"] == pod.uid or consumer["resource"] != "pods" for consumer in fields.reserved_for(doc))


def _annotated(allocation: Allocation, annotations: Mapping[str, Any]) -> Allocation:
    metadata = JsonObject(doc={"annotations": annotations})
    policy, remarks = read_policy(metadata)
    max_memory_bytes, max_memory_fault = _max_memory(metadata)
    return replace(
        allocation,
        policy=policy,
        remarks=remarks,
        has_omitted_cores=has_omitted_cores(metadata),
        max_memory_bytes=max_memory_bytes,
        max_memory_fault=max_memory_fault,
    )


def _max_memory(metadata: JsonObject) -> tuple[int | None, str]:
    """Returns the maximum or its error. An annotation can change at any time, so the error must not fail a prepared claim."""
    try:
        return read_max_memory(metadata), ""
    except MalformedInput as exc:
        return None, str(exc)


def _configs(devices: JsonObject, aliased: Mapping[AllocatedResult, DeviceKind]) -> tuple[DeviceConfig, ...]:
    """Reads the configurations.

    An entry for NVIDIA's driver is optional unless it is for a request of an alias class. A claim may have it for that driver.
    """
    configs, findings = read_configs(devices.entries("config"))
    if findings:
        raise MalformedInput(findings[0].sentence)
    required = {entry.path for entry in devices.entries("config") if any(applies_to(entry, result.request) for result in aliased)}
    return tuple(replace(config, is_optional=config.is_for_nvidia and config.where not in required) for config in configs)


def _aliased(results: Iterable[AllocatedResult], requests: Mapping[str, JsonObject]) -> dict[AllocatedResult, DeviceKind]:
    """The results whose request names an alias of one of NVIDIA's DeviceClasses, with the kind of that class."""
    classes = {
        result: requests[result.request].text_or_none("deviceClassName") for result in results if result.request in requests
    }
    return {result: NVIDIA_CLASSES[name] for result, name in classes.items() if name in NVIDIA_CLASSES}


def _check_aliases(devices: JsonObject, claim: ClaimRef, aliased: Mapping[AllocatedResult, DeviceKind]) -> None:
    """Checks the entries for NVIDIA's driver. They fail a claim only if a request of an alias class relies on them."""
    entries = devices.entries("config")
    for result, kind in aliased.items():
        for problem in explain_nvidia_configs(
            entries, request=result.request, kind=kind, has_admin_access=result.has_admin_access
        ):
            raise PreconditionFailed(f"claim {claim} {problem.removeprefix(f'claim {claim} ')}")


def _requests(devices: JsonObject) -> Mapping[str, JsonObject]:
    """Each request by its name. An alternative is called `main/sub`."""
    by_name: dict[str, JsonObject] = {}
    for request in devices.entries("requests"):
        name = request.text("name")
        by_name[name] = request.inner("exactly")
        for alternative in request.entries("firstAvailable"):
            by_name[f"{name}/{alternative.text('name')}"] = alternative
    return by_name


def _results(devices: JsonObject, claim: ClaimRef, *, asked: Mapping[str, JsonObject]) -> tuple[AllocatedResult, ...]:
    ours = [result for result in devices.entries("results") if result.doc.get("driver") == driver.NAME]
    if not ours:
        raise PreconditionFailed(f"claim {claim} has no allocation result of driver {driver.NAME}")
    if len(ours) > MAX_RESULTS:
        raise MalformedInput(f"claim {claim} has {len(ours)} allocation results; at most {MAX_RESULTS} are allowed")
    return tuple(_result(result, asked) for result in ours)


def _result(result: JsonObject, asked: Mapping[str, JsonObject]) -> AllocatedResult:
    consumed, request = _capacities(result, "consumedCapacity"), result.parsed("request", ids.parse_request_name)
    written = asked.get(request, JsonObject(doc={}))
    wanted = _capacities(written.inner("capacity"), "requests")
    if result.has("shareID") or consumed.doc:
        _check_understood(consumed, wanted)
    return AllocatedResult(
        request=request,
        pool=result.parsed("pool", ids.parse_pool_name),
        device=result.parsed("device", ids.parse_device_name),
        share_id=result.parsed("shareID", ids.parse_share_id) if result.has("shareID") else ShareId(""),
        cores_percent=consumed.quantity("cores") if consumed.has("cores") else None,
        memory_bytes=consumed.quantity("memory") if consumed.has("memory") else None,
        has_admin_access=result.flag("adminAccess"),
        asked_cores=wanted.exact_quantity("cores") if wanted.has("cores") else None,
        asked_memory=wanted.exact_quantity("memory") if wanted.has("memory") else None,
        is_memory_only=written.doc.get("deviceClassName") == driver.MEMORY_ONLY_CLASS,
    )


def _capacities(parent: JsonObject, field: str) -> JsonObject:
    """Returns the quantities in the field by their short names."""
    written = parent.inner(field)
    quantities = fields.with_short_names(written.doc)
    if len(quantities) < len(written.doc):
        raise parent.error(field, f"has a capacity twice, with and without {fields.CAPACITY_PREFIX}; use a new claim")
    return replace(written, doc=quantities)


def _check_understood(consumed: JsonObject, wanted: JsonObject) -> None:
    """Checks that an omitted capacity means the whole GPU, and is not in a form that this release cannot read."""
    unknown = {*consumed.doc, *wanted.doc} - {*CAPACITIES, spreading.CAPACITY}
    for name in CAPACITIES:
        if not consumed.has(name) and (unknown or wanted.has(name)):
            found = ids.shown(min(unknown)) if unknown else "a request for it"
            raise consumed.error(name, f"is missing, but the claim has {found}; use a new claim, or upgrade vgpu-manager")
