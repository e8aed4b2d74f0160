"""Describes the claims of a pod: what their requests get, and which containers use them. Pure."""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from vgpu_kube import fields
from vgpu_kube.cluster.kept import has_extension
from vgpu_kube.documents import JsonObject
from vgpu_kube.pods.claims import ConsumerPod, consumers
from vgpu_kube.pods.short_form import GPU, has_gpu_as_count
from vgpu_kube.requests.asked import Kind, RequestedDevices, common_kind
from vgpu_state import driver, ids
from vgpu_state.claims import PodRef
from vgpu_state.ids import ContainerName, RequestName
from vgpu_webhook.admission import Document

Requests = tuple[tuple[RequestedDevices, ...], ...]

# Source: NVIDIA/k8s-device-plugin. HAMi's `nvidia.com/gpumem` and others are not GPUs.
_PLUGIN_GPU = re.compile(r"nvidia\.com/(gpu(\.shared)?\Z|mig-)", re.ASCII)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClaimSource:
    """A ResourceClaim, or the spec of the template from which it will be generated. `name` identifies it in messages.

    `is_converted`: the webhook created the template for legacy resource names or the short form.
    """

    name: str
    claim: Document
    is_converted: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class UsedClaim:
    """A claim, and the pod with those of its containers that use it.

    `requests` has each request with its alternatives. `kinds` has the kind of device that each main request gets. `entries`
    are the claim's names in the pod's spec.resourceClaims.
    """

    source: ClaimSource
    requests: Requests
    kinds: Mapping[RequestName, Kind]
    user: ConsumerPod
    entries: tuple[str, ...]

    @property
    def name(self) -> str:
        return self.source.name

    @property
    def shares(self) -> frozenset[RequestName]:
        """The requests that get shares of GPUs. The hotplug device is an empty share."""
        return frozenset(request for request, kind in self.kinds.items() if kind in (Kind.SHARE, Kind.HOTPLUG))

    @property
    def nodes(self) -> frozenset[str]:
        """The node on which the claim is allocated. Empty if it is not."""
        return frozenset(result.text("pool") for result in _results(self.source.claim) if result.text("driver") == driver.NAME)


def use_claims(
    pod: PodRef, document: Document, sources: Mapping[str, ClaimSource], read_requests: Callable[[Document], Requests]
) -> list[UsedClaim]:
    """The claims of the pod. `sources` has them by the names in its spec.resourceClaims. Others are left out.

    `read_requests` parses the requests in the spec of a claim.

    Raises:
        MalformedInput: a field is missing or invalid; the message has its path.
    """
    users = consumers(JsonObject(doc=document, name=f"pod {pod}"), {entry: source.name for entry, source in sources.items()})
    claims = []
    for source in {source.name: source for source in sources.values()}.values():
        requests = read_requests(source.claim["spec"])
        user = ConsumerPod(pod=pod, containers=tuple(users.get(source.name, ())))
        entries = tuple(entry for entry, referenced in sources.items() if referenced.name == source.name)
        claims.append(
            UsedClaim(source=source, requests=requests, kinds=_kinds(source.claim, requests), user=user, entries=entries)
        )
    return claims


def gpus_beside_claims(pod: Document) -> Mapping[ContainerName, str]:
    """The containers that get GPUs from a device plugin, with the name of the resource."""
    spec = pod["spec"]
    return {
        ContainerName(container["name"]): resource
        for container in (*spec["containers"], *(spec.get("initContainers") or ()))
        if (limits := fields.mapping(container, "resources", "limits"))
        for resource, count in limits.items()
        if _PLUGIN_GPU.match(resource) and str(count) != "0" and not (resource == GPU and has_gpu_as_count(limits))
    }


def _kinds(claim: Document, requests: Requests) -> Mapping[RequestName, Kind]:
    """Returns the kind of device that each main request of the claim was allocated, or can get."""
    asked = {_main(alternatives[0].request): common_kind(alternatives) for alternatives in requests if alternatives}
    if has_extension(claim["spec"]):
        return dict.fromkeys(asked, Kind.UNKNOWN)  # the share goes to the target, so no rule for GPUs applies to the companion
    return asked | {
        _main(result.text("request")): _allocated_kind(result.text("driver"), result.text("device")) for result in _results(claim)
    }


def _results(claim: Document) -> list[JsonObject]:
    return JsonObject(doc=claim).inner("status").inner("allocation").inner("devices").entries("results")


def _main(request: str) -> RequestName:
    return ids.main_request(ids.parse_request_name(request))


def _allocated_kind(of_driver: str, device: str) -> Kind:
    if of_driver != driver.NAME:
        return Kind.OTHER
    if device == driver.HOTPLUG_DEVICE:
        return Kind.HOTPLUG
    if device == driver.ADMIN_DEVICE:
        return Kind.ADMIN
    if device.startswith("vgpu-"):
        return Kind.SHARE
    return Kind.MIG if "-mig-" in device else Kind.WHOLE
