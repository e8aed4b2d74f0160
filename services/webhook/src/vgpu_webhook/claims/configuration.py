"""Validates a claim's opaque configuration for our driver, by the same rules as dra-plugin. Pure."""

from collections.abc import Iterator, Sequence
from itertools import chain

from vgpu_kube import device_config
from vgpu_kube.device_config import DeviceConfig
from vgpu_kube.documents import JsonObject
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_state import driver, ids
from vgpu_state.claims import DeviceKind
from vgpu_state.errors import MalformedInput, PreconditionFailed

_CONFIGURABLE = {Kind.SHARE: DeviceKind.VGPU, Kind.WHOLE: DeviceKind.GPU, Kind.MIG: DeviceKind.MIG, Kind.ADMIN: DeviceKind.GPU}


def explain_configuration(devices: JsonObject, requests: Sequence[Sequence[RequestedDevices]]) -> list[str]:
    """Returns an error, with the field's path, for each fault. `devices` is that part of the claim's spec."""
    configs, findings = device_config.read_configs(devices.entries("config"))
    if findings:
        return [finding.sentence for finding in findings]
    ours = [asked for asked in chain.from_iterable(requests) if asked.kind in _CONFIGURABLE]
    # A configuration for several requests has the same fault for each.
    return list(dict.fromkeys(sentence for asked in ours for sentence in _unsupported(configs, asked)))


def explain_other_drivers(devices: JsonObject, requests: Sequence[Sequence[RequestedDevices]]) -> Iterator[str]:
    """A warning for each entry that names another driver, although this one serves all its requests. Kubernetes ignores it."""
    for entry in devices.entries("config"):
        target = entry.inner("opaque").text_or_none("driver")
        kinds = {asked.kind for asked in chain.from_iterable(requests) if device_config.applies_to(entry, asked.request)}
        # `nvidia_driver` covers the entries for NVIDIA's driver.
        if target not in (None, driver.NAME, device_config.NVIDIA_DRIVER) and kinds and not kinds & {Kind.OTHER, Kind.UNKNOWN}:
            yield (
                f"{entry.path} is for the driver {ids.shown(str(target))} and has no effect, because {driver.NAME} serves its "
                "requests; correct opaque.driver, or remove the entry"
            )


def _unsupported(configs: Sequence[DeviceConfig], asked: RequestedDevices) -> Iterator[str]:
    try:
        request, kind = ids.parse_request_name(asked.request), _CONFIGURABLE[asked.kind]
        device_config.sharing_of(configs, request=request, kind=kind, has_admin_access=asked.has_admin_access)
    except (MalformedInput, PreconditionFailed) as exc:
        yield str(exc)
