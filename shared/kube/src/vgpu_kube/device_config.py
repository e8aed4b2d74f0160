"""The opaque configuration that a claim or its device class carries for this driver: read strictly, matched to requests. Pure.

The kinds of configuration are those of NVIDIA's own DRA driver. They can ask for time slicing or MPS, which this driver does not
have. A configuration that asks for neither is accepted and changes nothing.

ConfigSource: dra-driver-nvidia-gpu api/nvidia.com/resource/v1beta1; precedence: vgpu-manager pkg/kubeletplugin/device_state.go.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, StrEnum

from vgpu_kube import extension
from vgpu_kube.documents import Finding, Findings, JsonObject
from vgpu_state import driver, ids
from vgpu_state.claims import DeviceKind
from vgpu_state.errors import MalformedInput, PreconditionFailed
from vgpu_state.ids import RequestName

API_VERSION = "resource.nvidia.com/v1beta1"
NVIDIA_DRIVER = "gpu.nvidia.com"
NVIDIA_CLASSES = {"gpu.nvidia.com": DeviceKind.GPU, "mig.nvidia.com": DeviceKind.MIG}
"""The DeviceClasses of NVIDIA's driver for which components/nvidia-device-classes has aliases."""

_LEAST_PINNED_BYTES = 1 << 20
_INTERVALS = ("Default", "Short", "Medium", "Long")
_BACKEND_POLICIES = ("LegacyOnly", "PreferIommuFD")
_GPU_KEY = re.compile(r"(?:\d{1,3}|GPU-[0-9a-fA-F-]{36})\Z", re.ASCII)


class ConfigKind(StrEnum):
    """GPU is for whole GPUs and for shares, MIG for MIG devices. VFIO is for GPUs of virtual machines; we offer none."""

    GPU = "GpuConfig"
    MIG = "MigDeviceConfig"
    VFIO = "VfioDeviceConfig"


class Sharing(StrEnum):
    """How one device serves several processes. The value is the word in the API."""

    TIME_SLICING = "TimeSlicing"
    MPS = "MPS"


class ConfigSource(Enum):
    """Who wrote the entry. A claim's entry overrides the one of its device class."""

    CLASS = "FromClass"
    CLAIM = "FromClaim"


_DEVICES_BY_KIND: Mapping[ConfigKind, frozenset[DeviceKind]] = {
    ConfigKind.GPU: frozenset({DeviceKind.GPU, DeviceKind.VGPU}),
    ConfigKind.MIG: frozenset({DeviceKind.MIG}),
    ConfigKind.VFIO: frozenset(),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceConfig:
    """One entry for this driver. `where` is its path in the claim.

    Without `requests` it is for every request whose device fits the kind.
    """

    kind: ConfigKind
    source: ConfigSource
    requests: frozenset[RequestName]
    sharing: Sharing | None
    where: str


def read_configs(entries: Iterable[JsonObject]) -> tuple[tuple[DeviceConfig, ...], tuple[Finding, ...]]:
    """The entries for this driver, and everything that is wrong with them. An entry overrides the ones before it.

    `entries` come from an allocation, or from the spec of a claim or a device class. Where there is a finding, the configurations
    are incomplete and must not be used. An Extension is validated, but not returned: it configures no device.
    """
    findings, entries = Findings(), list(entries)
    findings.attempt(extension.parse_target, entries, namespace="")
    configs = [config for entry in entries if (config := findings.attempt(_config, entry, findings)) is not None]
    return tuple(sorted(configs, key=lambda config: config.source is ConfigSource.CLAIM)), findings.found


def effective_config(configs: Sequence[DeviceConfig], *, request: RequestName, kind: DeviceKind) -> DeviceConfig | None:
    """The configuration of a request's device: the last entry that is for this request and for devices of this kind.

    An entry names requests by `main`, which includes all alternatives, or one alternative by `main/sub`.

    Raises:
        MalformedInput: an entry names this request but is for devices of another kind.
    """
    found: DeviceConfig | None = None
    for config in configs:
        is_named = bool(config.requests & {request, ids.main_request(request)})
        fits = kind in _DEVICES_BY_KIND[config.kind]
        if is_named and not fits:
            raise MalformedInput(
                f"{config.where}: a {config.kind} does not apply to request {request}, whose device is of type {kind}; remove "
                "the configuration"
            )
        if fits and (is_named or not config.requests):
            found = config
    return found


def check_supported(config: DeviceConfig) -> None:
    """Returns when this node can do what the configuration asks for.

    Raises:
        PreconditionFailed: it asks for a way of sharing that this driver does not have.
    """
    if config.sharing is not None:
        raise PreconditionFailed(
            f"{config.where}.opaque.parameters.sharing.strategy is {config.sharing.value}, which this driver does not support; "
            "remove the configuration"
        )


def explain_nvidia_configs(entries: Iterable[JsonObject], *, request: str, kind: DeviceKind) -> Iterator[str]:
    """A message for each entry for NVIDIA's driver that would have changed the request's device. This driver cannot apply it."""
    for entry in entries:
        opaque = entry.inner("opaque")
        if opaque.doc.get("driver") != NVIDIA_DRIVER or not applies_to(entry, request):
            continue
        if feature := _nvidia_feature(opaque.inner("parameters"), kind):
            yield (
                f"{entry.path} configures {feature} for the driver {NVIDIA_DRIVER}, but {driver.NAME} serves request {request} "
                "and cannot apply it; remove the entry, see docs/migrate/from-nvidia-dra-driver.md"
            )


def applies_to(entry: JsonObject, request: str) -> bool:
    """Whether a configuration or constraint covers the request, whose name is `main` or `main/sub`."""
    named = entry.parsed_texts("requests", str)
    return not named or request in named or request.partition("/")[0] in named


def _nvidia_feature(parameters: JsonObject, device: DeviceKind) -> str | None:
    """None for what a device does without configuration, which includes time-slicing with the default interval."""
    findings = Findings()
    parsed = findings.attempt(_parameters, parameters, findings)
    if parsed is None or findings.found:
        return "unknown parameters"
    kind, sharing = parsed
    if kind is ConfigKind.VFIO:
        return "VFIO passthrough"
    if device not in _DEVICES_BY_KIND[kind]:
        return None
    if sharing is Sharing.MPS:
        return "MPS"
    interval = parameters.inner("sharing").inner("timeSlicingConfig").text_or_none("interval")
    return None if interval in (None, "Default") else f"the time-slicing interval {interval}"


def _config(entry: JsonObject, findings: Findings) -> DeviceConfig | None:
    opaque = entry.inner("opaque")
    if opaque.text("driver") != driver.NAME or extension.is_extension(entry):
        return None
    # Only an allocation says who wrote an entry.
    source = findings.attempt(entry.word_or_none, "source", [source.value for source in ConfigSource])
    requests = findings.attempt(entry.parsed_texts, "requests", ids.parse_request_name)
    kind, sharing = _parameters(opaque.inner("parameters"), findings)
    return DeviceConfig(
        kind=kind,
        source=ConfigSource(source or ConfigSource.CLAIM),
        requests=frozenset(requests or ()),
        sharing=sharing,
        where=entry.path,
    )


def _parameters(parameters: JsonObject, findings: Findings) -> tuple[ConfigKind, Sharing | None]:
    findings.attempt(parameters.word, "apiVersion", (API_VERSION,))
    kind = ConfigKind(parameters.word("kind", list(ConfigKind)))
    if kind is ConfigKind.VFIO:
        findings.add(*parameters.unknown(("apiVersion", "kind", "iommu")))
        _check_iommu(parameters.inner("iommu"), findings)
        return kind, None
    findings.add(*parameters.unknown(("apiVersion", "kind", "sharing")))
    return kind, _sharing(parameters.inner("sharing"), kind, findings) if parameters.has("sharing") else None


def _sharing(sharing: JsonObject, kind: ConfigKind, findings: Findings) -> Sharing:
    # A MIG device has no time slices of its own to set.
    ways = {Sharing.TIME_SLICING: "timeSlicingConfig"} if kind is ConfigKind.GPU else {}
    ways[Sharing.MPS] = "mpsConfig"
    findings.add(*sharing.unknown(("strategy", *ways.values())))
    strategy = Sharing(sharing.word("strategy", list(Sharing)))
    for way, field in ways.items():
        if way is not strategy and sharing.has(field):
            findings.add(sharing.refusal(field, f"is incompatible with strategy {strategy}"))
    if strategy is Sharing.MPS:
        _check_mps(sharing.inner("mpsConfig"), findings)
    elif strategy in ways:
        slices = sharing.inner("timeSlicingConfig")
        findings.add(*slices.unknown(("interval",)))
        findings.attempt(slices.word_or_none, "interval", _INTERVALS)
    return strategy


def _check_mps(mps: JsonObject, findings: Findings) -> None:
    known = ("defaultActiveThreadPercentage", "defaultPinnedDeviceMemoryLimit", "defaultPerDevicePinnedMemoryLimit")
    findings.add(*mps.unknown(known))
    percent = mps.doc.get("defaultActiveThreadPercentage")
    if percent is not None and (type(percent) is not int or not 0 <= percent <= 100):  # JSON true is an int
        findings.add(mps.refusal("defaultActiveThreadPercentage", f"is {ids.shown(str(percent))}; expected 0 to 100"))
    findings.attempt(_check_pinned, mps, "defaultPinnedDeviceMemoryLimit")
    by_gpu = mps.inner("defaultPerDevicePinnedMemoryLimit")
    for key in by_gpu.doc:
        if _GPU_KEY.match(key):
            findings.attempt(_check_pinned, by_gpu, key)
        else:
            findings.add(by_gpu.refusal(ids.shown(key), "is not a valid GPU; expected an index or a GPU UUID"))


def _check_pinned(limits: JsonObject, field: str) -> None:
    if limits.has(field) and limits.quantity(field) < _LEAST_PINNED_BYTES:
        raise limits.refusal(field, f"is {limits.doc[field]!r}; expected at least 1Mi")


def _check_iommu(iommu: JsonObject, findings: Findings) -> None:
    findings.add(*iommu.unknown(("backendPolicy", "enableAPIDevice")))
    findings.attempt(iommu.word_or_none, "backendPolicy", _BACKEND_POLICIES)
    findings.attempt(iommu.flag, "enableAPIDevice")
