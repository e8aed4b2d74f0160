"""Validates the requests of extensions and of claims for the hotplug device. Pure."""

from collections.abc import Iterator, Sequence
from itertools import chain

from vgpu_kube.cluster.kept import has_extension
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_webhook.admission import Document

_Requests = Sequence[Sequence[RequestedDevices]]
_RULE = "an Extension needs exactly one GPU share"
_NOT_SHARES = {
    Kind.WHOLE: "a whole GPU",
    Kind.MIG: "a MIG device",
    Kind.HOTPLUG: "the hotplug device",
    Kind.ADMIN: "admin access",
    Kind.OTHER: "a device of another driver",
}


def explain_extension(spec: Document, requests: _Requests) -> Iterator[str]:
    """The errors, if the claim with this spec is an extension."""
    if not has_extension(spec):
        return
    if len(requests) != 1:
        yield f"the claim has {len(requests)} requests, but {_RULE}; use one claim for each share"
    for asked in chain(*requests):
        if asked.kind in _NOT_SHARES:
            yield f"request {asked.request} is for {_NOT_SHARES[asked.kind]}, but {_RULE}; use the device class vgpu-manager"
        elif asked.count != 1:
            yield f"request {asked.request} is for several devices, but {_RULE}; use one claim for each share"
        elif asked.has_admin_access:
            yield f"request {asked.request} reserves no capacity, but {_RULE}; remove adminAccess"


def explain_hotplug(requests: _Requests) -> Iterator[str]:
    """The errors of the requests for the hotplug device."""
    has_gpus = any(all(asked.kind in (Kind.SHARE, Kind.WHOLE, Kind.MIG) for asked in request) for request in requests)
    for asked in chain(*requests):
        if asked.kind is not Kind.HOTPLUG:
            continue
        if has_gpus:
            yield f"request {asked.request}: the hotplug device cannot be in a claim with GPUs; move it to a separate claim"
        if asked.memory is not None or asked.cores is not None or asked.unknown:
            yield f"request {asked.request}: the hotplug device has no capacity; set the size with `kubectl vgpu attach`"
