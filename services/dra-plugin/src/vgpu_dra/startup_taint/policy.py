"""Whether the pods that wait for this node's GPUs could start now. The startup taint stays until then. Pure."""

from dataclasses import dataclass

from vgpu_dra.slices.policy.devices import PublishedDevices
from vgpu_dra.slices.policy.other_stacks import NodeObject
from vgpu_dra.slices.policy.slice_documents import Document
from vgpu_gpus.health.taints import TaintEffect
from vgpu_gpus.inventory import is_share_device
from vgpu_state import driver


@dataclass(frozen=True, slots=True, kw_only=True)
class ServicesStatus:
    """The state of the node's services. `unready` is the message of /readyz. Only shares depend on the other fields."""

    unready: str | None
    limits_fault: str | None
    has_nri_session: bool
    lacks_registry: bool


def why_not_serving(published: PublishedDevices | None, services: ServicesStatus, node: NodeObject) -> str | None:
    """What the node still lacks, or None. `published` is None unless the API server is known to have the ResourceSlices.

    One allocatable device is enough, so that an unhealthy GPU does not keep the others idle.
    """
    if services.unready:
        return f"dra-plugin is not ready: {services.unready}"
    if published is None:
        return "the ResourceSlices are not published; see dra-plugin's log"
    devices = [device for group in published.gpus for device in group if device["name"] not in driver.NOT_GPUS]
    allocatable = [device for device in devices if not _blocking_taints(device)]
    shares = [device for device in allocatable if is_share_device(device["name"])]
    if published.lacks_limits or (shares and services.limits_fault):
        return services.limits_fault or f"GPU shares have the taint {driver.NAME}/limits-not-kept"
    if published.has_plugin_gpus and not node.gpu_resources:
        return "device-plugin has not advertised its GPUs; see its log"
    if not allocatable and (devices or not published.has_plugin_gpus):
        return f"no device is allocatable: {_why_unallocatable(devices, published.withheld)}"
    return _missing_service(shares, services)


def _blocking_taints(device: Document) -> list[str]:
    return [taint["key"] for taint in device.get("taints", ()) if taint["effect"] != TaintEffect.NONE]


def _why_unallocatable(devices: list[Document], withheld: tuple[str, ...]) -> str:
    if taints := sorted({key for device in devices for key in _blocking_taints(device)}):
        return f"all are tainted ({', '.join(taints)})"
    return withheld[0] if withheld else "dra-plugin has no GPU, or only GPUs in MIG mode without MIG devices"


def _missing_service(shares: list[Document], services: ServicesStatus) -> str | None:
    if not services.has_nri_session and any(driver.WORKS_WITHOUT_NRI not in share["attributes"] for share in shares):
        return "nri-plugin has no session with the container runtime; check its /readyz"
    if shares and services.lacks_registry:
        return "registry is not connected to dra-plugin; check its /readyz"
    return None
