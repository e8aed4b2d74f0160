"""Reads which containers of a pod use which claims, and which of their requests.

Source: core/v1, Pod.spec.resourceClaims, Pod.status.resourceClaimStatuses and Pod.status.extendedResourceClaimStatus.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from vgpu_kube.documents import JsonObject
from vgpu_kube.pods import volumes
from vgpu_state import ids
from vgpu_state.claims import ClaimRef, ContainerKind, PodRef
from vgpu_state.container_abi import Mount
from vgpu_state.ids import ContainerName, RequestName


@dataclass(frozen=True, slots=True, kw_only=True)
class ConsumerContainer:
    """A container that refers to the claim.

    `position` is its index among the init containers, and 0 for an app container. `references` are the claim's main requests that
    it uses, sorted and unique. None comes first and means the whole claim. `claims` are the sorted names of all claims that it
    uses. `mounts` are those in the pod spec.
    """

    name: ContainerName
    kind: ContainerKind
    position: int
    references: tuple[RequestName | None, ...]
    claims: tuple[str, ...]
    mounts: tuple[Mount, ...]
    is_privileged: bool
    adds_sys_admin: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ConsumerPod:
    """A pod and those of its containers that refer to the claim, in the pod's order: init containers first."""

    pod: PodRef
    containers: tuple[ConsumerContainer, ...]


def consumer_pod(doc: Mapping[str, Any], claim: ClaimRef) -> ConsumerPod:
    """The containers of the pod that refer to the claim. The claim is found by its name, in the pod's namespace.

    An entry of spec.resourceClaims whose claim has not been created yet is ignored.

    Raises:
        MalformedInput: a field is missing or malformed; the message has its path.
    """
    pod = pod_ref(doc, who=f"a pod that claim {claim} is reserved for:")
    root = JsonObject(doc=doc, name=f"pod {pod}")
    return ConsumerPod(pod=pod, containers=tuple(consumers(root, claim_names(root)).get(claim.name, ())))


def consumers(pod: JsonObject, claims: Mapping[str, str]) -> Mapping[str, Sequence[ConsumerContainer]]:
    """Returns, for each claim, the containers of the pod that refer to it, in the pod's order.

    `claims` has the name of the claim for each entry of spec.resourceClaims, by the entry's name. Other entries are ignored. The
    claims of a new pod may not exist yet, so the caller supplies their names.

    Raises:
        MalformedInput: a field is missing or malformed; the message has its path.
    """
    spec, extended = pod.inner("spec"), _extended(pod.inner("status"))
    hosts = volumes.host_paths(spec)
    containers = [
        *((entry, _init_kind(entry), i) for i, entry in enumerate(spec.entries("initContainers"))),
        *((entry, ContainerKind.APP, 0) for entry in spec.entries("containers")),
    ]
    by_claim: dict[str, list[ConsumerContainer]] = defaultdict(list)
    for entry, kind, position in containers:
        name = entry.parsed("name", ids.parse_container_name)
        if mentions := _mentions([*extended.get(name, ()), *_referred(entry, claims)]):
            security = entry.inner("securityContext")
            container = ConsumerContainer(
                name=name,
                kind=kind,
                position=position,
                references=(),
                claims=tuple(sorted(mentions)),
                mounts=volumes.container_mounts(entry, hosts),
                is_privileged=security.flag("privileged"),
                adds_sys_admin=_adds_sys_admin(security),
            )
            for claim, references in mentions.items():
                named = tuple(sorted(references, key=lambda request: request or ""))
                by_claim[claim].append(replace(container, references=named))
    return by_claim


def pod_ref(doc: Mapping[str, Any], *, who: str = "the pod's") -> PodRef:
    """The name and the uid of a pod that the API server has, or is about to store. Messages begin with `who`.

    Raises:
        MalformedInput: a field is missing or malformed; the message has its path.
    """
    metadata = JsonObject(doc=doc, name=who).inner("metadata")
    uid = metadata.parsed("uid", ids.parse_pod_uid)
    return PodRef(uid=uid, namespace=metadata.text("namespace"), name=metadata.text("name"))


def claim_names(pod: JsonObject) -> Mapping[str, str]:
    """The names of the pod's ResourceClaims that have been created, by the names that its containers use for them."""
    spec, status = pod.inner("spec"), pod.inner("status")
    # The status has no claim name where the template needed no claim.
    generated = {
        reference.text("name"): reference.text_or_none("resourceClaimName")
        for reference in status.entries("resourceClaimStatuses")
    }
    named = {reference.text("name"): reference.text_or_none("resourceClaimName") for reference in spec.entries("resourceClaims")}
    return {entry: claim for entry, own in named.items() if (claim := own or generated.get(entry)) is not None}


_Mention = tuple[str, RequestName | None]  # the name of a ResourceClaim, and the request, or None for all


def _extended(status: JsonObject) -> dict[ContainerName, list[_Mention]]:
    """Returns each container's requests in the claim that the scheduler created for the pod's extended resources."""
    by_container: dict[ContainerName, list[_Mention]] = defaultdict(list)
    generated = status.inner("extendedResourceClaimStatus")
    for mapping in generated.entries("requestMappings"):
        container = mapping.parsed("containerName", ids.parse_container_name)
        by_container[container].append((generated.text("resourceClaimName"), mapping.parsed("requestName", _main_request)))
    return by_container


def _init_kind(at: JsonObject) -> ContainerKind:
    return ContainerKind.SIDECAR if at.text_or_none("restartPolicy") == "Always" else ContainerKind.INIT


def _adds_sys_admin(security: JsonObject) -> bool:
    added = security.inner("capabilities").parsed_texts("add", str.upper)
    return bool({"ALL", "SYS_ADMIN"} & set(added))


def _referred(container: JsonObject, claims: Mapping[str, str]) -> list[_Mention]:
    return [
        (claim, reference.parsed("request", _main_request) if reference.text_or_none("request") else None)
        for reference in container.inner("resources").entries("claims")
        if (claim := claims.get(reference.text("name"))) is not None
    ]


def _mentions(mentions: Iterable[_Mention]) -> dict[str, set[RequestName | None]]:
    by_claim: dict[str, set[RequestName | None]] = defaultdict(set)
    for claim, request in mentions:
        by_claim[claim].add(request)
    return by_claim


def _main_request(text: str) -> RequestName:
    return ids.main_request(ids.parse_request_name(text))
