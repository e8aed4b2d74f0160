"""The section `sharing` of the configuration file: which resources several containers use at once.

Source: k8s-device-plugin, api/config/v1/replicas.go, resources.go and sharing.go.
"""

import re

from vgpu_device.settings.document import Value
from vgpu_device.settings.given import RawSetting
from vgpu_device.settings.values import RESOURCE_DOMAIN, SHARED_SUFFIX, Sharing, SharingKind
from vgpu_state.ids import shown

_LONGEST_NAME = 63
_MIN_REPLICAS = 2
_LABEL = r"[a-z0-9](?:[-a-z0-9]*[a-z0-9])?"
_NAME_FORM = re.compile(rf"{_LABEL}(?:\.{_LABEL})*\Z")
_DASHED = r"[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}"
_UUID = rf"(?:(?i:urn:uuid:)?{_DASHED}|.{_DASHED}.|[0-9a-fA-F]{{32}})"  # the forms of Go's uuid.Parse
_DEVICE_FORM = re.compile(rf"(?:\d+(?::\d+)?|GPU-{_UUID}|MIG-{_UUID}|MIG-GPU-{_UUID}/\d+/\d+)\Z", re.ASCII)
_SECTIONS = {SharingKind.MPS: "sharing.mps", SharingKind.TIME_SLICING: "sharing.timeSlicing"}  # the first one wins


def parse_sharing(document: Value) -> tuple[Sharing | None, tuple[str, ...]]:
    """Returns what is shared (None if nothing is), and a warning for each value without effect.

    Raises:
        MalformedInput: a value is malformed.
    """
    sections = [(kind, section) for kind, key in _SECTIONS.items() if (section := document.at(key)) is not None]
    parsed = [_parse_section(kind, section) for kind, section in sections]
    warnings = [warning for _, section in sections for warning in _section_warnings(section)]
    warnings += [f"{section.where}: has no effect, because sharing.mps is set too" for _, section in sections[1:]]
    return parsed[0] if parsed else None, tuple(warnings)


def _parse_section(kind: SharingKind, section: Value) -> Sharing:
    fails = section.field("failRequestsGreaterThanOne")
    return Sharing(
        kind=kind,
        replicas={name: _replicas(resource) for name, resource in _in_effect(section).items()},
        renames=_renames(section),
        fails_above_one=kind is SharingKind.MPS if fails is None else RawSetting.in_file(fails).switch(),
    )


def _resources(section: Value) -> tuple[Value, ...]:
    resources = section.field("resources")
    listed = () if resources is None else resources.items()
    if not listed:
        raise section.error("lists no resources; add `resources:` with a list of names and replicas, or remove the section")
    return listed


def _in_effect(section: Value) -> dict[str, Value]:
    """The entry for each resource. NVIDIA advertises the union of the replicas of all its entries, so the largest one wins."""
    named = [(_name(resource), resource) for resource in _resources(section)]
    return dict(sorted(named, key=lambda pair: _replicas(pair[1])))


def _renames(section: Value) -> bool:
    renames = section.field("renameByDefault")
    return renames is not None and RawSetting.in_file(renames).switch()


def _name(resource: Value) -> str:
    name = resource.field("name")
    if name is None:
        raise resource.error(f"has no name; add `name: {RESOURCE_DOMAIN}/gpu`")
    return _resource_name(name)


def _resource_name(value: Value) -> str:
    """The full name. NVIDIA's domain may be left out."""
    local = value.text().removeprefix(f"{RESOURCE_DOMAIN}/")
    name = f"{RESOURCE_DOMAIN}/{local}"
    if len(name) > _LONGEST_NAME:
        raise value.error(f"the name {name} is too long; use at most {_LONGEST_NAME} characters")
    if _NAME_FORM.match(local) is None:
        raise value.error(
            f"{shown(value.text())} is not a valid resource name; use a lowercase name such as {RESOURCE_DOMAIN}/gpu"
        )
    return name


def _replicas(resource: Value) -> int:
    replicas = resource.field("replicas")
    if replicas is None:
        raise resource.error(f"has no replicas; set `replicas:` to at least {_MIN_REPLICAS}")
    text, count = replicas.text(), replicas.integer()
    if count is None or count < _MIN_REPLICAS:
        raise replicas.error(f"{shown(text)} is not a valid replica count; expected an integer of at least {_MIN_REPLICAS}")
    return count


def _section_warnings(section: Value) -> list[str]:
    """Returns a warning for each value that NVIDIA's plugin validates and then ignores."""
    warnings = []
    in_effect, suffix = _in_effect(section), SHARED_SUFFIX if _renames(section) else ""
    for resource in _resources(section):
        name = _name(resource)
        if resource != in_effect[name]:
            warnings.append(f"{resource.where}: has no effect, because {name} is listed again; the highest replica count is used")
        rename, devices = resource.field("rename"), resource.field("devices")
        effect = name + suffix
        if rename is not None and _resource_name(rename) != effect:
            warnings.append(f"{rename.where}: has no effect, as in NVIDIA's plugin; the resource is called {effect}")
        if devices is not None and not _is_all(devices):
            warnings.append(f"{devices.where}: has no effect, as in NVIDIA's plugin; all devices of the resource are shared")
    return warnings


def _is_all(devices: Value) -> bool:
    if devices.is_list:
        for device in devices.items():
            if _DEVICE_FORM.match(device.item_text()) is None:
                raise device.error(f'{shown(device.text())} is not a valid device; use an index such as 0 or "0:1", or a UUID')
        return False
    text = devices.text()
    is_count = (devices.integer() or 0) > 0
    if text != "all" and not is_count:
        raise devices.error(f"{shown(text)} is not a valid device selection; use all")
    return not is_count
