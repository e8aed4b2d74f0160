"""What a pod asks for: the requests of its claims, and `nvidia.com/gpu`. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from vgpu_kube.requests.asked import Asked, Kind, read_requests, selectors_of
from vgpu_kubectl.cluster import Object
from vgpu_kubectl.documents import CLASSIC, asked_classic

# The plug-in is pure Python, and so has no CEL. What it takes a class for decides only what it says.
_TYPE = re.compile(r"\.type\s*==\s*['\"](vgpu|gpu|mig|hotplug)['\"]")


@dataclass(frozen=True, slots=True, kw_only=True)
class Classes:
    """The device classes by name. `is_complete` False: the user may not see them, so these are those that we install."""

    kinds: Mapping[str, Kind]
    extended: Mapping[str, str]
    is_complete: bool = True


OURS = Classes(
    kinds={"vgpu-manager": Kind.SHARE, "gpu-manager": Kind.WHOLE, "mig-manager": Kind.MIG}, extended={}, is_complete=False
)


def read_classes(documents: Iterable[Object]) -> Classes:
    """The DeviceClasses of the cluster. Those that we install, if there are none to be seen."""
    kinds, extended = {}, {}
    for one in documents:
        name, spec = one["metadata"]["name"], one.get("spec") or {}
        text = " ".join(selectors_of(spec))
        found = _TYPE.search(text)
        kinds[name] = Kind(found[1]) if found and "manager.nvidia.com" in text else Kind.OTHER
        if spec.get("extendedResourceName"):
            extended[spec["extendedResourceName"]] = name
    return Classes(kinds=kinds, extended=extended) if kinds else OURS


def parse_requests(claim: Object, classes: Classes = OURS) -> tuple[tuple[Asked, ...], ...]:
    """What a ResourceClaim asks for: its requests, each with its alternatives."""
    return read_requests(claim["spec"], lambda one: classes.kinds.get(one.get("deviceClassName", ""), Kind.OTHER))


def extended_requests(pod: Object, classes: Classes) -> tuple[tuple[Asked, ...], ...]:
    """What a pod asks for as `nvidia.com/gpu`, where a device class serves this name. Empty elsewhere."""
    count, device_class = asked_classic(pod), classes.extended.get(CLASSIC)
    if not count or device_class is None:
        return ()
    kind = classes.kinds[device_class]
    return ((Asked(request=CLASSIC, device_class=device_class, kind=kind, count=count, is_distinct=True),),)
