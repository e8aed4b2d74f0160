"""What a named configuration of dra-plugin contains, and when its ratios apply to a GPU. Pure."""

import json
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace

import yaml

from vgpu_dra.settings import MEDIA_SUFFIX, PublishSettings, Ratios, parse_ratio
from vgpu_kube.pools.selection import Fallback, Selection
from vgpu_state import driver, jsonshape
from vgpu_state.claims import ClaimRecord, DeviceKind
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import DeviceName, parse_device_name, parse_gpu_uuid, shown

SCHEMA = 1  # of ratios.json
KINDS_SCHEMA = 1  # of device-kinds.json
BOTH = "both"
BOTH_KINDS = frozenset({DeviceKind.VGPU, DeviceKind.GPU})
SELECTION = Selection(label=f"{driver.NAME}/dra-plugin.config", fallbacks=(Fallback.NAMED, Fallback.EMPTY))

# How each key changes the settings that the flags give. Any field of PublishSettings can have a key here.
_KEYS: Mapping[str, Callable[[PublishSettings, str], PublishSettings]] = {
    "deviceCoresRatio": lambda settings, text: replace(
        settings, ratios=replace(settings.ratios, cores_percent=parse_ratio(text))
    ),
    "deviceMemoryRatio": lambda settings, text: replace(
        settings, ratios=replace(settings.ratios, memory_percent=parse_ratio(text))
    ),
    "deviceKind": lambda settings, text: replace(settings, kind=_parse_kind(text, has_shares=settings.has_shares)),
    "memoryOnlyShares": lambda settings, text: replace(settings, is_memory_only=_parse_memory_only(text, settings)),
    "mig": lambda settings, text: replace(settings, mig=replace(settings.mig, is_dynamic=_parse_mig(text), is_set_by_pool=True)),
    "migProfiles": lambda settings, text: replace(settings, mig=replace(settings.mig, profiles=_parse_profiles(text))),
}
# Other suffixes, such as +gfx and +me.all, divide engines for which the ResourceSlices have no counters.
_PROFILE = re.compile(rf"[1-8]g\.[1-9]\d{{0,3}}gb({re.escape(MEDIA_SUFFIX)})?\Z", re.ASCII)
_EXAMPLE = "expected keys with single values, such as `deviceMemoryRatio: 150`"


@dataclass(frozen=True, slots=True, kw_only=True)
class KindSwitchProgress:
    """A switch to `kind` that has listed the claims. Only `claims`, by `namespace/name`, hold devices of the other kind."""

    kind: DeviceKind
    claims: Mapping[str, frozenset[DeviceName]]


def parse_configuration(raw: bytes, *, flags: PublishSettings) -> PublishSettings:
    """The settings of a pool. A key that is not set has the value of its flag.

    Raises:
        MalformedInput: the YAML, a key or a value is invalid.
    """
    settings = flags
    for key, value in _document(raw).items():
        if key not in _KEYS:
            raise MalformedInput(f"unknown key {shown(key)}; expected one of {', '.join(_KEYS)}")
        text = _text(key, value)
        try:
            settings = _KEYS[key](settings, text)
        except MalformedInput as exc:
            raise MalformedInput(f"{key} is {exc}") from exc
    if settings.mig.profiles and not (settings.mig.is_dynamic or settings.mig.is_set_by_pool):
        raise MalformedInput("migProfiles is set, but the pool has static MIG; add `mig: instances`")
    if settings.is_memory_only and settings.ratios.is_memory_oversubscribed:
        raise MalformedInput(
            f"memoryOnlyShares is true, but the memory ratio is {settings.ratios.memory_percent}, and oversubscription needs the "
            "enforcement library; set deviceMemoryRatio to at most 100"
        )
    return settings


def plan_ratios(wanted: Ratios, *, current: Ratios, records: Iterable[ClaimRecord]) -> Ratios:
    """The wanted ratios, except that a GPU with prepared shares keeps its memory ratio.

    That ratio decides how much of each share resides on the GPU. Shares sized under different ratios may not fit together.
    """
    shared = {share.gpu_uuid for record in records for share in record.vgpus if share.occupies}
    ratios = ((uuid, current.on(uuid).memory_percent) for uuid in sorted(shared))
    return replace(wanted, pinned=tuple((uuid, percent) for uuid, percent in ratios if percent != wanted.memory_percent))


def encode_ratios(ratios: Ratios) -> bytes:
    """A JSON object {schema, cores_percent, memory_percent, pinned: {GPU UUID: memory percent}}."""
    document = {"cores_percent": ratios.cores_percent, "memory_percent": ratios.memory_percent, "pinned": dict(ratios.pinned)}
    return json.dumps({"schema": SCHEMA, **document}, sort_keys=True).encode()


def decode_ratios(raw: bytes) -> Ratios:
    """The ratios that `encode_ratios` wrote.

    Raises:
        MalformedInput: the bytes are something else.
    """
    try:
        document = jsonshape.parse_versioned(raw, schema=SCHEMA)
        pinned = jsonshape.mapping(document, "pinned")
        return Ratios(
            cores_percent=parse_ratio(str(document.get("cores_percent"))),
            memory_percent=parse_ratio(str(document.get("memory_percent"))),
            pinned=tuple((parse_gpu_uuid(uuid), parse_ratio(str(percent))) for uuid, percent in pinned.items()),
        )
    except (ValueError, jsonshape.ShapeError) as exc:
        raise MalformedInput(f"invalid ratios: {exc}") from exc


def encode_kinds(kinds: frozenset[DeviceKind], progress: KindSwitchProgress | None = None) -> bytes:
    """A JSON object {schema, kinds: [the kinds in which claims may hold this node's GPUs]}.

    With `progress` it also has switch: {kind, claims: {namespace/name: [devices]}}.
    """
    document: dict[str, object] = {"schema": KINDS_SCHEMA, "kinds": sorted(kinds)}
    if progress is not None:
        document["switch"] = {"kind": progress.kind, "claims": {name: sorted(held) for name, held in progress.claims.items()}}
    return json.dumps(document, sort_keys=True).encode()


def decode_kinds(raw: bytes) -> frozenset[DeviceKind]:
    """The kinds that `encode_kinds` wrote.

    Raises:
        MalformedInput: the bytes are something else.
    """
    try:
        document = jsonshape.parse_versioned(raw, schema=KINDS_SCHEMA)
        if document.get("kinds") not in (["gpu"], ["vgpu"], ["gpu", "vgpu"]):
            raise jsonshape.ShapeError("kinds must list gpu, vgpu or both")
    except (ValueError, jsonshape.ShapeError) as exc:
        raise MalformedInput(f"invalid device kinds: {exc}") from exc
    return frozenset(DeviceKind(kind) for kind in document["kinds"])


def decode_progress(raw: bytes) -> KindSwitchProgress | None:
    """The progress that `encode_kinds` wrote, if any.

    Raises:
        MalformedInput: the bytes are something else.
    """
    try:
        document = jsonshape.mapping({"kinds": json.loads(raw)}, "kinds")
        if "switch" not in document:
            return None
        switch = jsonshape.mapping(document, "switch")
        if (kind := jsonshape.text(switch, "kind")) not in BOTH_KINDS:
            raise jsonshape.ShapeError("the kind of the switch must be gpu or vgpu")
        claims = jsonshape.mapping(switch, "claims")
        held = {name: frozenset(map(parse_device_name, jsonshape.texts(claims, name))) for name in claims}
    except (ValueError, jsonshape.ShapeError) as exc:
        raise MalformedInput(f"invalid device kinds: {exc}") from exc
    return KindSwitchProgress(kind=DeviceKind(kind), claims=held)


def _text(key: str, value: object) -> str:
    if isinstance(value, str):
        return value
    if key != "migProfiles":
        raise MalformedInput(f"{key}: {_EXAMPLE}")
    if not isinstance(value, list) or not all(isinstance(item, str) for item in value):
        raise MalformedInput("migProfiles: expected a list of profiles, such as [1g.10gb, 3g.40gb]")
    return ",".join(value)


def _parse_mig(text: str) -> bool:
    if text not in ("static", "instances"):
        raise MalformedInput(f"{shown(text)}; expected static (existing MIG devices) or instances (created on demand)")
    return text == "instances"


def _parse_profiles(text: str) -> frozenset[str]:
    if not text:
        raise MalformedInput("empty; list at least one profile, or remove the key")
    profiles = [word.strip() for word in text.split(",")]
    if invalid := [profile for profile in profiles if not _PROFILE.match(profile)]:
        raise MalformedInput(
            f"invalid: {shown(invalid[0])} is not a supported profile; expected names such as 1g.10gb or 1g.10gb{MEDIA_SUFFIX}"
        )
    return frozenset(profiles)


def _parse_kind(text: str, *, has_shares: bool) -> DeviceKind | None:
    if text == BOTH:
        return None
    if text not in BOTH_KINDS:
        raise MalformedInput(f"{shown(text)}; expected vgpu (shares only), gpu (whole GPUs only) or both")
    if text == DeviceKind.VGPU and not has_shares:
        raise MalformedInput(f"{shown(text)}, but the feature gate VGPUSupport is disabled; enable it, or use gpu")
    return DeviceKind(text)


def _parse_memory_only(text: str, settings: PublishSettings) -> bool:
    if text.lower() not in ("true", "false"):
        raise MalformedInput(f"{shown(text)}; expected true or false")
    if text.lower() == "false":
        return False
    if not settings.has_driver_limits:
        raise MalformedInput(
            "true, but the feature gate DriverMemoryLimits is disabled; add components/driver-memory-limits "
            "(Helm: components.driver-memory-limits=true)"
        )
    if not settings.is_resizable:
        raise MalformedInput("true, but the feature gate NRISupport is disabled; these shares require NRI")
    return True


def _document(raw: bytes) -> Mapping[str, object]:
    try:
        document = yaml.load(raw, Loader=yaml.BaseLoader)  # scalars stay text, as in a flag: YAML reads 2:1 as 121
    except (yaml.YAMLError, RecursionError, ValueError, OverflowError) as exc:  # the last two: an escape outside Unicode
        if isinstance(exc, yaml.MarkedYAMLError) and exc.problem_mark:
            raise MalformedInput(f"line {exc.problem_mark.line + 1}: invalid YAML: {exc.problem}") from exc
        raise MalformedInput(f"invalid YAML: {' '.join(str(exc).split())}") from exc
    if document in (None, "", "~", "null"):
        return {}
    if not isinstance(document, dict):
        raise MalformedInput(_EXAMPLE)
    return document
