"""The claims of a pod in values: what their requests get, and which containers use them. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from vgpu_kube.documents import JsonObject
from vgpu_kube.pods.claims import ConsumerPod, consumers
from vgpu_kube.pods.short_form import GPU, has_gpu_as_count
from vgpu_kube.requests.asked import Asked, Kind, common_kind
from vgpu_state import driver, ids
from vgpu_state.claims import PodRef
from vgpu_state.ids import ContainerName, RequestName
from vgpu_webhook.admission import Document
from vgpu_webhook.cluster.kept import has_extension

Requests = tuple[tuple[Asked, ...], ...]

# Source: NVIDIA/k8s-device-plugin. HAMi's `nvidia.com/gpumem` and others are no GPUs.
_PLUGIN_GPU = re.compile(r"nvidia\.com/(gpu(\.shared)?\Z|mig-)", re.ASCII)


@dataclass(frozen=True, slots=True, kw_only=True)
class Source:
    """A ResourceClaim, or the spec of the template of which it will be made. `name` is what the pod's author knows it by.

    `is_converted`: the webhook created the template for legacy resource names or the short form.
    """

    name: str
    claim: Document
    is_converted: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class UsedClaim:
    """A claim, and the pod with those of its containers that use it.

    `requests` is what it asks for: each request with its alternatives. `kinds` has what each main request gets. `entries`
    are its names in the pod's spec.resourceClaims.
    """

    source: Source
    requests: Requests
    kinds: Mapping[RequestName, Kind]
    user: ConsumerPod
    entries: tuple[str, ...] = ()

    @property
    def name(self) -> str:
        return self.source.name

    @property
    def shares(self) -> frozenset[RequestName]:
        """The requests that get shares of GPUs. The hotplug device is an empty share."""
        return frozenset(request for request, kind in self.kinds.items() if kind in (Kind.SHARE, Kind.HOTPLUG))

    @property
    def nodes(self) -> frozenset[str]:
        """The node on which the claim was allocated. Nothing if it was not."""
        return frozenset(one.text("pool") for one in _results(self.source.claim) if one.text("driver") == driver.NAME)


def use_claims(
    pod: PodRef, document: Document, sources: Mapping[str, Source], read_requests: Callable[[Document], Requests]
) -> list[UsedClaim]:
    """The claims of the pod. `sources` has them by the names in its spec.resourceClaims. Others are left out.

    `read_requests` says what the spec of a claim asks for.

    Raises:
        MalformedInput: a field is missing or not of its form; the message has its path.
    """
    users = consumers(JsonObject(doc=document, name=f"pod {pod}"), {entry: source.name for entry, source in sources.items()})
    found = []
    for source in {source.name: source for source in sources.values()}.values():
        requests = read_requests(source.claim["spec"])
        user = ConsumerPod(pod=pod, containers=tuple(users.get(source.name, ())))
        entries = tuple(entry for entry, one in sources.items() if one.name == source.name)
        found.append(
            UsedClaim(source=source, requests=requests, kinds=_kinds(source.claim, requests), user=user, entries=entries)
        )
    return found


def gpus_beside_claims(pod: Document) -> Mapping[ContainerName, str]:
    """The containers that get GPUs from a device plugin, with the name of the resource."""
    spec = pod["spec"]
    return {
        ContainerName(container["name"]): resource
        for container in (*spec["containers"], *(spec.get("initContainers") or ()))
        if (limits := (container.get("resources") or {}).get("limits"))
        for resource, count in limits.items()
        if _PLUGIN_GPU.match(resource) and str(count) != "0" and not (resource == GPU and has_gpu_as_count(limits))
    }


def _kinds(claim: Document, requests: Requests) -> Mapping[RequestName, Kind]:
    """What each main request of the claim was given, or what it can get."""
    asked = {_main(one[0].request): common_kind(one) for one in requests if one}
    if has_extension(claim["spec"]):
        return dict.fromkeys(asked, Kind.UNKNOWN)  # the share goes to the target, so no rule for GPUs applies to the companion
    return asked | {_main(one.text("request")): _kind_given(one.text("driver"), one.text("device")) for one in _results(claim)}


def _results(claim: Document) -> list[JsonObject]:
    return JsonObject(doc=claim).inner("status").inner("allocation").inner("devices").entries("results")


def _main(request: str) -> RequestName:
    return ids.main_request(ids.parse_request_name(request))


def _kind_given(of_driver: str, device: str) -> Kind:
    if of_driver != driver.NAME:
        return Kind.OTHER
    if device == driver.HOTPLUG_DEVICE:
        return Kind.HOTPLUG
    if device == driver.ADMIN_DEVICE:
        return Kind.ADMIN
    if device.startswith("vgpu-"):
        return Kind.SHARE
    return Kind.MIG if "-mig-" in device else Kind.WHOLE
