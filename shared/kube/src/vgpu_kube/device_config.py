"""Parses the opaque configuration that a claim or its DeviceClass has for this driver, and matches it to requests. Pure.

The kinds are those of NVIDIA's DRA driver, and an entry may name either driver. One that names NVIDIA's may also be meant for
that driver, so it is no error here: `explain_nvidia_configs` reports what it cannot do for a request that this driver serves.

Source: dra-driver-nvidia-gpu api/nvidia.com/resource/v1beta1; precedence: vgpu-manager pkg/kubeletplugin/device_state.go.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum, StrEnum

from vgpu_kube import extension
from vgpu_kube.documents import Finding, Findings, JsonObject
from vgpu_state import driver, ids
from vgpu_state.claims import DeviceKind
from vgpu_state.errors import MalformedInput, PreconditionFailed
from vgpu_state.ids import RequestName
from vgpu_state.units import MIB

API_VERSION = "resource.nvidia.com/v1beta1"
NVIDIA_DRIVER = "gpu.nvidia.com"
NVIDIA_CLASSES = {"gpu.nvidia.com": DeviceKind.GPU, "mig.nvidia.com": DeviceKind.MIG}
"""The DeviceClasses of NVIDIA's driver for which components/nvidia-device-classes has aliases."""

_MIN_PINNED_BYTES = MIB
_INTERVALS = ("Default", "Short", "Medium", "Long")
_BACKEND_POLICIES = ("LegacyOnly", "PreferIommuFD")
_GPU_KEY = re.compile(r"(?:\d{1,3}|GPU-[0-9a-f-]{36})\Z", re.ASCII | re.IGNORECASE)  # our attribute uuid is lowercase
_WHOLE_GPU = "if the pool has whole GPUs, request one (class gpu-manager)"
_NOT_ON_MIG = f"but this driver does not support MPS on MIG devices; remove the entry, or, {_WHOLE_GPU}"


class ConfigKind(StrEnum):
    """GPU is for whole GPUs and for shares, MIG for MIG devices. VFIO is for GPUs of virtual machines; we publish none."""

    GPU = "GpuConfig"
    MIG = "MigDeviceConfig"
    VFIO = "VfioDeviceConfig"


class Sharing(StrEnum):
    """How one device serves several processes. The value is its name in the API."""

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
class MpsConfig:
    """The MPS limits. `pinned_bytes_by_gpu` overrides `pinned_bytes` by GPU index or UUID. 0 bytes means no limit."""

    thread_percent: int = 100
    pinned_bytes: int = 0
    pinned_bytes_by_gpu: tuple[tuple[str, int], ...] = ()
    is_multi_user: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceConfig:
    """One entry. `where` is its path in the claim. Without `requests` it is for every request whose device fits the kind.

    `interval` is None for the default time slice. If `is_optional` is set, a node that cannot apply the entry ignores it.
    """

    kind: ConfigKind
    source: ConfigSource
    requests: frozenset[RequestName]
    sharing: Sharing | None
    where: str
    interval: str | None = None
    mps: MpsConfig | None = None
    is_for_nvidia: bool = False
    is_optional: bool = False


def read_configs(entries: Iterable[JsonObject]) -> tuple[tuple[DeviceConfig, ...], tuple[Finding, ...]]:
    """The valid entries for either driver, and all errors in those for this driver. An entry overrides the ones before it.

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
        MalformedInput: an entry for this driver names this request but is for devices of another kind.
    """
    effective: DeviceConfig | None = None
    for config in configs:
        is_named = bool(config.requests & {request, ids.main_request(request)})
        fits = kind in _DEVICES_BY_KIND[config.kind]
        if is_named and not fits and not config.is_for_nvidia:
            raise MalformedInput(
                f"{config.where}: a {config.kind} does not apply to request {request}, whose device is of type {kind}; remove "
                "the configuration"
            )
        if fits and (is_named or not config.requests):
            effective = config
    return effective


def sharing_of(
    configs: Sequence[DeviceConfig], *, request: RequestName, kind: DeviceKind, has_admin_access: bool
) -> DeviceConfig | None:
    """The entry that gives the request's whole GPUs a time slice or an MPS daemon. None if its devices stay as they are.

    Raises:
        MalformedInput: as `effective_config`.
        PreconditionFailed: an entry for this driver cannot apply to such a request.
    """
    config = effective_config(configs, request=request, kind=kind)
    if config is None or config.sharing is None:
        return None
    obstacle = _obstacle(config, kind, has_admin_access=has_admin_access)
    if obstacle and not config.is_for_nvidia:
        raise PreconditionFailed(f"{config.where} configures {config.sharing} for request {request}, {obstacle}")
    return config if not obstacle and (config.interval or config.mps) else None


def explain_nvidia_configs(
    entries: Iterable[JsonObject], *, request: str, kind: DeviceKind, has_admin_access: bool
) -> Iterator[str]:
    """A message for each entry for NVIDIA's driver that would change the request's device, and that this driver cannot apply."""
    for entry in entries:
        if entry.inner("opaque").doc.get("driver") != NVIDIA_DRIVER or not applies_to(entry, request):
            continue
        findings = Findings()
        config = findings.attempt(_parse, entry, findings)
        if config is None or findings.found:
            yield findings.found[0].sentence
        elif config.kind is ConfigKind.VFIO:
            yield (
                f"{entry.path} configures VFIO passthrough, but {driver.NAME} serves request {request} and cannot apply it; "
                "remove the entry, see docs/migrate/from-nvidia-dra-driver.md"
            )
        elif kind in _DEVICES_BY_KIND[config.kind] and (config.interval or config.mps):
            obstacle = _obstacle(config, kind, has_admin_access=has_admin_access)
            if obstacle is not None:
                yield f"{entry.path} configures {config.sharing} for request {request}, {obstacle}"


def applies_to(entry: JsonObject, request: str) -> bool:
    """Whether a configuration or constraint covers the request, whose name is `main` or `main/sub`."""
    named = entry.parsed_texts("requests", str)
    return not named or request in named or request.partition("/")[0] in named


def _obstacle(config: DeviceConfig, kind: DeviceKind, *, has_admin_access: bool) -> str | None:
    """Returns why the entry's strategy cannot apply to a request, as the end of a sentence. MIG devices ignore time-slicing."""
    if has_admin_access:
        return "which has adminAccess and must not change GPUs that others use; remove the entry, or limit its requests"
    if kind is DeviceKind.VGPU:
        return f"but a share has other tenants on its GPU; remove the entry, limit its requests, or, {_WHOLE_GPU}"
    return _NOT_ON_MIG if kind is DeviceKind.MIG and config.sharing is Sharing.MPS else None


def _config(entry: JsonObject, findings: Findings) -> DeviceConfig | None:
    named = entry.inner("opaque").text("driver")
    if named == NVIDIA_DRIVER:
        own = Findings()
        config = own.attempt(_parse, entry, own)
        return None if config is None or own.found else replace(config, is_for_nvidia=True)
    return _parse(entry, findings) if named == driver.NAME and not extension.is_extension(entry) else None


def _parse(entry: JsonObject, findings: Findings) -> DeviceConfig:
    # Only an allocation records who wrote an entry.
    source = findings.attempt(entry.word_or_none, "source", [source.value for source in ConfigSource])
    requests = findings.attempt(entry.parsed_texts, "requests", ids.parse_request_name)
    parameters = entry.inner("opaque").inner("parameters")
    findings.attempt(parameters.word, "apiVersion", (API_VERSION,))
    config = DeviceConfig(
        kind=ConfigKind(parameters.word("kind", list(ConfigKind))),
        source=ConfigSource(source or ConfigSource.CLAIM),
        requests=frozenset(requests or ()),
        sharing=None,
        where=entry.path,
    )
    if config.kind is ConfigKind.VFIO:
        findings.add(*parameters.unknown(("apiVersion", "kind", "iommu")))
        _check_iommu(parameters.inner("iommu"), findings)
        return config
    findings.add(*parameters.unknown(("apiVersion", "kind", "sharing")))
    return _with_sharing(config, parameters.inner("sharing"), findings) if parameters.has("sharing") else config


def _with_sharing(config: DeviceConfig, sharing: JsonObject, findings: Findings) -> DeviceConfig:
    # A MIG device has no time slices of its own to set.
    field_by_strategy = {Sharing.TIME_SLICING: "timeSlicingConfig"} if config.kind is ConfigKind.GPU else {}
    field_by_strategy[Sharing.MPS] = "mpsConfig"
    findings.add(*sharing.unknown(("strategy", *field_by_strategy.values())))
    strategy = Sharing(sharing.word("strategy", list(Sharing)))
    for candidate, field in field_by_strategy.items():
        if candidate is not strategy and sharing.has(field):
            findings.add(sharing.error(field, f"is incompatible with strategy {strategy}"))
    if strategy is Sharing.MPS:
        return replace(config, sharing=strategy, mps=_parse_mps(sharing.inner("mpsConfig"), findings))
    slices = sharing.inner("timeSlicingConfig") if strategy in field_by_strategy else JsonObject(doc={})
    findings.add(*slices.unknown(("interval",)))
    interval = findings.attempt(slices.word_or_none, "interval", _INTERVALS)
    return replace(config, sharing=strategy, interval=None if interval == "Default" else interval)


def _parse_mps(mps: JsonObject, findings: Findings) -> MpsConfig:
    known = ("defaultActiveThreadPercentage", "defaultPinnedDeviceMemoryLimit", "defaultPerDevicePinnedMemoryLimit", "multiUser")
    findings.add(*mps.unknown(known))
    percent = mps.doc.get("defaultActiveThreadPercentage")
    if percent is not None and (type(percent) is not int or not 0 <= percent <= 100):  # JSON true is an int
        findings.add(mps.error("defaultActiveThreadPercentage", f"is {ids.shown(str(percent))}; expected 0 to 100"))
    pinned = findings.attempt(_pinned_bytes, mps, "defaultPinnedDeviceMemoryLimit")
    by_gpu, limits = mps.inner("defaultPerDevicePinnedMemoryLimit"), []
    for key in by_gpu.doc:
        if not _GPU_KEY.match(key):
            findings.add(by_gpu.error(ids.shown(key), "is not a valid GPU; expected an index or a GPU UUID"))
        elif limit := findings.attempt(_pinned_bytes, by_gpu, key):
            limits.append((key, limit))
    return MpsConfig(
        thread_percent=percent or 100,  # NVIDIA's API allows 0, which its control daemon ignores
        pinned_bytes=pinned or 0,
        pinned_bytes_by_gpu=tuple(limits),
        is_multi_user=bool(findings.attempt(mps.flag, "multiUser")),
    )


def _pinned_bytes(limits: JsonObject, field: str) -> int:
    if limits.has(field) and limits.quantity(field) < _MIN_PINNED_BYTES:
        raise limits.error(field, f"is {limits.doc[field]!r}; expected at least 1Mi")
    return limits.quantity(field) if limits.has(field) else 0


def _check_iommu(iommu: JsonObject, findings: Findings) -> None:
    findings.add(*iommu.unknown(("backendPolicy", "enableAPIDevice")))
    findings.attempt(iommu.word_or_none, "backendPolicy", _BACKEND_POLICIES)
    findings.attempt(iommu.flag, "enableAPIDevice")
