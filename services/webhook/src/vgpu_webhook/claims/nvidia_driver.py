"""Finds what a request for this driver's GPUs still addresses to NVIDIA's DRA driver. Pure.

It sees claims and templates as `vgpu_kube.requests.nvidia` has translated them.

Source: dra-driver-nvidia-gpu cmd/gpu-kubelet-plugin/deviceinfo.go.
"""

import re
from collections.abc import Iterator

from vgpu_kube.device_config import NVIDIA_DRIVER, applies_to, explain_nvidia_configs
from vgpu_kube.documents import JsonObject
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kube.requests.nvidia import ClassSelectors, addresses_nvidia, has_aliases, is_for_both_drivers
from vgpu_state import driver
from vgpu_state.claims import DeviceKind

_UPPERCASE_UUID = re.compile(r"""['"](?:GPU|MIG)-[0-9a-f]{4}""")
_UNPUBLISHED = re.compile(r"""(?:\.\??|['"/])(addressingMode|gpuModuleID|partition\d+|index)\b""")
_PAGE = "see docs/migrate/from-nvidia-dra-driver.md"


def explain_nvidia_names(devices: JsonObject, asked: RequestedDevices) -> Iterator[str]:
    """A message for each selector, constraint, capacity and configuration that would not do what it did under that driver."""
    if asked.kind not in (Kind.SHARE, Kind.WHOLE, Kind.MIG, Kind.ADMIN):
        return
    kind = DeviceKind.GPU if asked.kind is Kind.ADMIN else DeviceKind(asked.kind)
    for problem in (*_of_selectors(asked), *_of_constraints(devices, asked), *_of_capacities(asked)):
        yield f"request {asked.request}: {problem}; {_PAGE}"
    yield from explain_nvidia_configs(
        devices.entries("config"), request=asked.request, kind=kind, has_admin_access=asked.has_admin_access
    )


def explain_own_class(asked: RequestedDevices, selectors_of_class: ClassSelectors) -> Iterator[str]:
    """A warning if the request's class still selects NVIDIA's driver, although our aliases have replaced its classes."""
    if asked.device_class.endswith(".nvidia.com") or not has_aliases(selectors_of_class):
        return  # NVIDIA's driver may still serve it, such as vfio.gpu.nvidia.com
    if any(map(addresses_nvidia, selectors_of_class(asked.device_class) or ())):
        yield (
            f"request {asked.request}: the device class {asked.device_class} selects devices of {NVIDIA_DRIVER}, but "
            f"{driver.NAME} has replaced that driver; replace the name in the class's selectors; {_PAGE}"
        )


def _of_selectors(asked: RequestedDevices) -> Iterator[str]:
    for selector in asked.selectors:
        if is_for_both_drivers(selector):
            continue
        if addresses_nvidia(selector):
            yield f"a selector names {NVIDIA_DRIVER}, but this driver and its attribute domain are {driver.NAME}; use that name"
        if unpublished := _UNPUBLISHED.search(selector):
            instead = "; use minor, the N of /dev/nvidiaN" if unpublished[1] == "index" else ""
            yield f"a selector uses the attribute {unpublished[1]}, which this driver does not publish{instead}"
        if _UPPERCASE_UUID.search(selector) and "Ascii()" not in selector:
            yield "a selector has a UUID with an uppercase prefix, which matches no device; write gpu-… or mig-…"


def _of_constraints(devices: JsonObject, asked: RequestedDevices) -> Iterator[str]:
    for constraint in devices.entries("constraints"):
        attribute = constraint.text_or_none("matchAttribute") or constraint.text_or_none("distinctAttribute") or ""
        domain, _, name = attribute.partition("/")
        if domain not in (NVIDIA_DRIVER, driver.NAME) or not applies_to(constraint, asked.request):
            continue
        if _UNPUBLISHED.search(attribute):
            yield f"{constraint.path} uses the attribute {name}, which this driver does not publish"
        elif domain == NVIDIA_DRIVER:
            yield f"{constraint.path} uses {attribute}, which no device of this driver has; use {driver.NAME}/{name}"


def _of_capacities(asked: RequestedDevices) -> Iterator[str]:
    for name in asked.unknown:
        if name == "shares" or name.startswith(f"{NVIDIA_DRIVER}/"):
            yield f"this driver has no capacity {name}; for a share, request memory and cores of the device class vgpu-manager"
