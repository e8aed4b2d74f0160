"""Extracts the names in API objects: labels, annotations, taints, Event reasons, device attributes and classes."""

import ast
import re
from collections.abc import Iterator
from dataclasses import replace

from vgpu_device.labels.features import Host, plan_labels
from vgpu_device.labels.hypervisor import HostDriver
from vgpu_device.resources.values import Device, Resource
from vgpu_device.settings.values import MigStrategy, Settings
from vgpu_dra.events.documents import Reason
from vgpu_dra.settings import Ratios
from vgpu_dra.slices.policy import device_documents, other_stacks
from vgpu_dra.slices.policy.devices import _NO_LIMITS, _memory_only
from vgpu_gpus.health.taints import KEYS
from vgpu_kube.compute_policy import POLICY_ANNOTATION
from vgpu_kube.pods.placeholders import REASON_NO_NODE
from vgpu_kube.scheduling import holds
from vgpu_state import driver
from vgpu_state.claims import ComputePolicy
from vgpu_testkit.dra.values import INVENTORY, MIG, h100
from vgpu_testkit.surface import manifests, source

QUALIFIED = re.compile(r"(?:[a-z.]*nvidia\.com|hami\.io)/[\w.-]*\w")


def labels() -> Iterator[str]:
    """Labels, annotations, resource names and other qualified names that the code or the manifests read or write."""
    for _, node in source.nodes("nvidia.com/", "hami.io/", "NAME}/"):
        if isinstance(node, ast.Constant | ast.JoinedStr):
            text = re.sub(r"\{(driver\.)?NAME\}", driver.NAME, ast.unparse(node)).removeprefix("f").strip("'")
            if QUALIFIED.fullmatch(text) and text not in taints():
                yield f"code {text}"
    yield from (f"code *{POLICY_ANNOTATION}={policy}" for policy in ComputePolicy)
    for _, document in manifests.documents():
        yield from (f"manifests {name}" for name in QUALIFIED.findall(str(document)))
        of_pods = document.get("spec", {}).get("template", {}).get("metadata", {}).get("labels", {})
        yield from (f"pod {document['metadata']['name']} {label}={value}" for label, value in of_pods.items())
    yield from (f"node {label}" for label in _node_labels())


def taints() -> Iterator[str]:
    """Keys of device taints."""
    yield from (*KEYS, other_stacks.TAINT, _NO_LIMITS.key, driver.DISK_TAINT)


def events() -> Iterator[str]:
    """Event reasons."""
    yield from map(str, Reason)
    yield from (holds.REASON_PREEMPTED, holds.REASON_PREEMPTING, holds.REASON_NOT_PREEMPTING, REASON_NO_NODE)


def devices() -> Iterator[str]:
    """DeviceClasses, and the attributes and capacities of one sample device per type."""
    yield from (
        f"class {document['metadata']['name']}" for _, document in manifests.documents() if document["kind"] == "DeviceClass"
    )
    gpu = h100(0)
    limited = replace(INVENTORY, driver_limited=frozenset({gpu.uuid}))
    share = _memory_only(device_documents.vgpu(gpu, limited, ratios=Ratios(), needs_nri=False, is_resizable=True))
    samples = [
        share,
        device_documents.whole(gpu, INVENTORY),
        device_documents.mig(MIG, gpu, INVENTORY),
        device_documents.hotplug(),
    ]
    for device in samples:
        kind = device["attributes"]["type"]["string"]
        yield f"{kind} name {device['name']}"
        yield from (f"{kind} attribute {name} {form}" for name, value in device["attributes"].items() for form in value)
        yield from (f"{kind} capacity {name}" for name in device.get("capacity", ()))


def _node_labels() -> dict[str, str]:
    """The labels of a node that has every optional feature."""
    whole, split = replace(h100(0), fabric=("cluster", 1)), replace(h100(1), is_mig=True, mig_devices=(MIG,))
    resources = [
        Resource(name="nvidia.com/gpu", devices=(Device(gpu=whole, index="0"),)),
        Resource(name="nvidia.com/mig-PROFILE", devices=(Device(gpu=split, mig=MIG, index="1:0"),)),
    ]
    host = Host(machine="HGX", hypervisor_driver=HostDriver(version="460.16", branch="r460_00"))
    return plan_labels(replace(INVENTORY, gpus=(whole, split)), resources, Settings(mig_strategy=MigStrategy.MIXED), host)
