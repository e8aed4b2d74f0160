"""Detects other GPU stacks that also advertise this node's GPUs. Such a GPU could be allocated twice. Pure.

A device plugin appears in the Node's capacity as a resource and a count, which does not identify the GPUs. So it counts for all
GPUs, unless the operator has assigned them (--gpus, --device-plugin-gpus). A pod may still have a GPU from a removed device
plugin, which kubelet reports. A device of another DRA driver has its GPU's UUID or PCI address among its attributes, so it counts
for that GPU only.

`nvidia.com/gpu` of components/extended-resource does not count: a resource of a DeviceClass is not in the capacity of a Node.

While a pod has a resource from a removed device plugin, kubelet starts no container with that resource, even if DRA has allocated
it. Source: kubelet's devicemanager/manager.go, GetDeviceRunContainerOptions.

Not detected: other resource names, `docker run --gpus`, and containers that get GPUs through NVIDIA_VISIBLE_DEVICES.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import PurePath

from vgpu_dra.slices.policy.devices import PublishedDevices
from vgpu_dra.slices.policy.dynamic_mig import MIG_MANAGER_LABEL
from vgpu_dra.slices.policy.slice_documents import Document
from vgpu_gpus.health.taints import Taint, TaintEffect, Taints
from vgpu_gpus.inventory import RESCHEDULE_ADVICE, Gpu, Inventory
from vgpu_gpus.owners import Owner, Owners
from vgpu_kube.allocation import Allocation
from vgpu_kube.documents import JsonObject
from vgpu_state import driver
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import GpuUuid

TAINT = f"{driver.NAME}/other-gpu-stack"

# The prefixes of the resources through which device plugins, including our own, advertise NVIDIA GPUs.
# Not all of nvidia.com: NVIDIA's network operator has its resources there too.
_RESOURCES = ("nvidia.com/gpu", "nvidia.com/mig-", "nvidia.com/vgpu", "volcano.sh/vgpu-", "aliyun.com/gpu-")
_NOT_OURS = {
    Owner.OTHER: "this node does not publish it",
    Owner.DEVICE_PLUGIN: "this node advertises it as nvidia.com/gpu",
}
_ADVICE = "remove that stack from this node, or assign it other GPUs (see docs/migrate/node-by-node.md#beside-other-gpu-stacks)"
_WAIT = "unless it restarts, the GPUs return within six minutes"
_DELETE = (
    "delete the pods that have {} from the device plugin, because kubelet cannot start other containers with that resource "
    "beside them (`kubectl vgpu doctor` names them)"
)
_MAX_TAINTS = 16  # the API's limit for a device
# The resources of components/extended-resource.
_WHOLE_GPU, _MIG_PREFIX = "nvidia.com/gpu", "nvidia.com/mig-"


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeObject:
    """The relevant fields of a Node: its UID, and the resources through which device plugins advertise GPUs.

    With `had_device_plugin`, there was such a plugin, even if it advertises nothing now. Pods may still have its GPUs. `runtime`
    is the `containerRuntimeVersion` that kubelet reports. `mig_layout` is the value of MIG Manager's label.
    `stopped_resources` are those of `gpu_resources` of which nothing is allocatable, as after their plugin has stopped.
    """

    uid: str
    gpu_resources: tuple[str, ...]
    had_device_plugin: bool = False
    runtime: str = ""
    mig_layout: str = ""
    stopped_resources: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class OtherStack:
    """Another GPU stack that advertises our `gpus`. `name` is its resource or driver, and `sentence` describes the conflict.

    With `blocks_resource`, kubelet cannot start a container with the resource `name`, whichever GPU it gets.
    """

    name: str
    sentence: str
    gpus: frozenset[GpuUuid]
    advice: str = _ADVICE
    blocks_resource: bool = False


def parse_node(document: JsonObject) -> NodeObject:
    """Parses a Node object.

    A resource counts by its capacity. The allocatable number is 0 while the plugin restarts. The capacity becomes 0 when kubelet
    has missed the plugin for five minutes, and this 0 stays in the Node.

    Raises:
        MalformedInput: the document is not a valid Node.
    """
    labels = document.inner("metadata").inner("labels")
    capacity = document.inner("status").inner("capacity")
    allocatable = document.inner("status").inner("allocatable")
    known = sorted(name for name in capacity.doc if name.startswith(_RESOURCES))
    advertised = tuple(name for name in known if capacity.quantity(name) > 0)
    return NodeObject(
        uid=document.inner("metadata").text("uid"),
        gpu_resources=advertised,
        had_device_plugin=bool(known),
        runtime=document.inner("status").inner("nodeInfo").text_or_none("containerRuntimeVersion") or "",
        mig_layout=labels.text_or_none(MIG_MANAGER_LABEL) or "",
        stopped_resources=tuple(name for name in advertised if allocatable.has(name) and allocatable.quantity(name) == 0),
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class StackEvidence:
    """The evidence of other GPU stacks on this node.

    `of_others` are the ResourceSlices of other drivers. `plugin_devices` are the ids of the devices that pods have from device
    plugins, by resource. `conflicting_socket` is the socket of another DRA driver that has our name, as vgpu-manager's has.
    """

    node: NodeObject
    of_others: Sequence[Document] = ()
    plugin_devices: Mapping[str, Collection[str]] = field(default_factory=dict)
    conflicting_socket: PurePath | None = None


def find_stacks(evidence: StackEvidence, *, inventory: Inventory, owners: Owners) -> tuple[OtherStack, ...]:
    """Returns the stacks that also advertise, or still use, some of our GPUs."""
    gpus = [gpu for gpu in inventory.gpus if owners.owner_of(gpu) is Owner.DRA_PLUGIN]
    all_uuids = frozenset(gpu.uuid for gpu in gpus)
    stacks = [
        _device_plugin(name, all_uuids, evidence.node)
        for name in (() if owners.expects_device_plugin else evidence.node.gpu_resources)
    ]
    for name, devices in sorted(evidence.plugin_devices.items()):
        still_used = frozenset(
            gpu.uuid for gpu in gpus if not _uuids(gpu).isdisjoint(device.partition("::")[0] for device in devices)
        )
        stacks.append(_holding_pods(name, still_used, evidence.node))
    for name, texts in sorted(_texts_by_driver(evidence.of_others).items()):
        shared = frozenset(gpu.uuid for gpu in gpus if not texts.isdisjoint((gpu.uuid.lower(), gpu.traits.pci_bus_id)))
        stacks.append(OtherStack(name=name, sentence=f"the DRA driver {name} publishes the same GPUs", gpus=shared))
    if evidence.conflicting_socket is not None:
        sentence = f"another DRA driver with the name {driver.NAME} serves kubelet at {evidence.conflicting_socket}"
        stacks.append(OtherStack(name=driver.NAME, sentence=sentence, gpus=all_uuids))
    return tuple(stack for stack in stacks if stack.gpus or (stack.blocks_resource and gpus))


def fault(stacks: Sequence[OtherStack]) -> str | None:
    """Returns the message for the operator, or None if there are no other stacks."""
    if not stacks:
        return None
    sentences = ", and ".join(stack.sentence for stack in stacks)
    advice = "; ".join(dict.fromkeys(stack.advice for stack in stacks))
    return f"GPUs that another GPU stack also advertises are unavailable to new claims: {sentences}; {advice}"


def with_taints(of_health: Taints, stacks: Iterable[OtherStack]) -> Taints:
    """Returns the health taints, plus a NoSchedule taint for each GPU that another stack advertises."""
    tainted = dict(of_health)
    for uuid, name in {uuid: stack.name for stack in stacks for uuid in stack.gpus}.items():
        tainted[uuid] = (*tainted.get(uuid, ()), _taint(name))
    return tainted


def with_blocked_resources(offered: PublishedDevices, stacks: Iterable[OtherStack]) -> PublishedDevices:
    """Taints the devices that serve a blocked resource, so that the node attracts no pod that kubelet cannot start.

    Shares serve no such resource, and stay available.
    """
    blocked = {stack.name for stack in stacks if stack.blocks_resource}

    def tainted(device: Document) -> Document:
        resource, taints = _resource_of(device), device.get("taints", [])
        if resource not in blocked or any(taint["effect"] != TaintEffect.NONE for taint in taints):
            return device
        blocking = {"key": TAINT, "effect": str(TaintEffect.NO_SCHEDULE), "value": _taint(resource).value}
        return {**device, "taints": [blocking, *taints][:_MAX_TAINTS]}

    return replace(offered, gpus=tuple(tuple(map(tainted, group)) for group in offered.gpus)) if blocked else offered


def check_claim(allocation: Allocation, stacks: Iterable[OtherStack], *, inventory: Inventory, owners: Owners) -> None:
    """Checks that a new claim may have its GPUs. A device that is not on this node is left for Prepare to reject.

    Raises:
        PreconditionFailed: a GPU of the claim is not ours, or another stack advertises it too.
    """
    devices = inventory.devices()
    conflicts = {uuid: stack.sentence for stack in stacks for uuid in stack.gpus}
    for result in allocation.results:
        if result.has_admin_access or result.device not in devices:
            continue  # admin access does not occupy the GPU
        gpu = devices[result.device].gpu
        why = _NOT_OURS.get(owners.owner_of(gpu)) or conflicts.get(gpu.uuid)
        if why:
            raise PreconditionFailed(
                f"claim {allocation.claim} request {result.request}: GPU {gpu.uuid} is unavailable to new claims: {why}; "
                f"{RESCHEDULE_ADVICE}"
            )


def _device_plugin(resource: str, gpus: frozenset[GpuUuid], node: NodeObject) -> OtherStack:
    if resource in node.stopped_resources:
        return OtherStack(name=resource, sentence=f"the device plugin of {resource} has stopped", gpus=gpus, advice=_WAIT)
    return OtherStack(name=resource, sentence=f"a device plugin advertises {resource} on this node", gpus=gpus)


def _holding_pods(resource: str, gpus: frozenset[GpuUuid], node: NodeObject) -> OtherStack:
    stack = OtherStack(name=resource, sentence=f"a pod still uses it as {resource}", gpus=gpus)
    has_plugin = resource in node.gpu_resources and resource not in node.stopped_resources
    if has_plugin or not (resource == _WHOLE_GPU or resource.startswith(_MIG_PREFIX)):
        return stack
    return replace(stack, advice=_DELETE.format(resource), blocks_resource=True)


def _taint(name: str) -> Taint:
    return Taint(key=TAINT, value=name.replace("/", "_"), effect=TaintEffect.NO_SCHEDULE)  # the API allows no slash


def _resource_of(device: Document) -> str:
    """Returns the extended resource through which a pod can get the device, or ""."""
    attributes = device["attributes"]
    if attributes["type"]["string"] == "mig":
        return f"{_MIG_PREFIX}{attributes['profile']['string']}"
    return _WHOLE_GPU if attributes["type"]["string"] == "gpu" else ""


def _uuids(gpu: Gpu) -> set[str]:
    return {gpu.uuid, *(mig.uuid for mig in gpu.mig_devices)}


def _texts_by_driver(slices: Iterable[Document]) -> dict[str, set[str]]:
    """Returns each driver's string attribute values, in lowercase, because drivers spell the UUID differently."""
    by_driver: dict[str, set[str]] = {}
    for resource_slice in slices:
        texts = by_driver.setdefault(resource_slice["spec"]["driver"], set())
        for device in resource_slice["spec"].get("devices") or ():
            texts |= {value["string"].lower() for value in (device.get("attributes") or {}).values() if value.get("string")}
    return by_driver
