"""The extended resources of device-plugin: what nodes advertise and pods request. Pure."""

import re
from collections import Counter
from typing import NamedTuple

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.resources import pod_requests
from vgpu_kubectl.model.amounts import quantity

NAME = re.compile(r"nvidia\.com/(gpu|gpu\.shared|mig-[\w.+-]+)")
"""Whole GPUs or their replicas, renamed replicas, and the profiles of the MIG strategy `mixed`."""


class Advertised(NamedTuple):
    """The devices of one resource on a node."""

    healthy: int
    unhealthy: int


def advertised(node: Document) -> dict[str, Advertised]:
    """Returns the Node's GPU resources. kubelet counts an unhealthy device in the capacity, but not as allocatable."""
    status = node.get("status") or {}
    healthy, capacity = _counts(status.get("allocatable")), _counts(status.get("capacity"))
    return {name: Advertised(healthy[name], total - healthy[name]) for name, total in (capacity | healthy).items()}


def resource_in_taint(taint: str) -> str:
    """Returns the device plugin resource that a formatted taint names as another GPU stack, or else ""."""
    key, _, value = taint.partition(" ")
    resource = value.replace("_", "/", 1)  # the API allows no slash in the value
    return resource if key == "other-gpu-stack" and NAME.fullmatch(resource) else ""


def requested(pod: Document) -> dict[str, int]:
    """Returns the pod's requests by resource, as the scheduler counts them."""
    resources = (amounts for spec in fields.containers(pod) for amounts in (spec.get("resources") or {}).values())
    if not any(NAME.fullmatch(name) for amounts in resources if isinstance(amounts, dict) for name in amounts):
        return {}  # Most pods have none, and adding up their requests is slow.
    return {name: int(count) for name, count in pod_requests(pod).items() if NAME.fullmatch(name)}


def held(pod: Document) -> dict[str, int]:
    """Returns the device plugin resources that the pod holds now, without those that the scheduler has converted to a claim."""
    if not pod["spec"].get("nodeName") or fields.has_terminated(pod):
        return {}
    claimed = {mapping["resourceName"] for mapping in fields.extended_claim_status(pod).get("requestMappings") or ()}
    return {name: count for name, count in requested(pod).items() if name not in claimed}


def limits(container: Document) -> Counter[str]:
    """Returns one container's requests by resource."""
    return _counts(fields.mapping(container, "resources", "limits"))


def _counts(resources: Document | None) -> Counter[str]:
    return +Counter({name: quantity(value) for name, value in (resources or {}).items() if NAME.fullmatch(name)})
