"""Which other GPU stacks offer the GPUs of this node too. Such a GPU would be given away twice. Pure.

A device plugin shows in the capacity of the Node: by a resource and a number, without saying which GPUs. So it counts for all
GPUs, unless the operator has said which ones are whose (--gpus, --device-plugin-gpus). A pod may still have a GPU that was a
device plugin's before: kubelet names it. A device of another DRA driver has the UUID or the PCI address of its GPU among its
attributes, so it counts for this GPU.

`nvidia.com/gpu` of components/extended-resource does not count: a resource of a DeviceClass is not in the capacity of a Node.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import PurePath

from vgpu_dra.slices.policy.dynamic_mig import MIG_MANAGER_LABEL
from vgpu_dra.slices.policy.slice_documents import Document
from vgpu_gpus.health.taints import Taint, TaintEffect, Taints
from vgpu_gpus.inventory import CHOOSE_AGAIN, Gpu, Inventory
from vgpu_gpus.owners import Owner, Owners
from vgpu_kube.allocation import Allocation
from vgpu_kube.documents import JsonObject
from vgpu_state import driver
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import GpuUuid

TAINT = f"{driver.NAME}/other-gpu-stack"

# How the resources begin by which device plugins offer NVIDIA GPUs, our own device-plugin among them.
# Not all of nvidia.com: NVIDIA's network operator has its resources there too.
_RESOURCES = ("nvidia.com/gpu", "nvidia.com/mig-", "nvidia.com/vgpu", "volcano.sh/vgpu-", "aliyun.com/gpu-")
_NOT_OURS = {
    Owner.OTHER: "this node does not publish it",
    Owner.DEVICE_PLUGIN: "this node advertises it as nvidia.com/gpu",
}
_ADVICE = "remove that stack from this node, or assign it other GPUs (see docs/migrate/coexistence.md)"


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeObject:
    """What a Node says: its uid, and the resources by which device plugins offer GPUs there.

    `had_device_plugin`: there was such a plugin, even if it offers nothing now. Pods may still have its GPUs.
    `runtime` is the `containerRuntimeVersion` that kubelet reports. `mig_layout` is what MIG Manager's label names.
    """

    uid: str
    gpu_resources: tuple[str, ...]
    had_device_plugin: bool = False
    runtime: str = ""
    mig_layout: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class OtherStack:
    """A stack that offers `gpus`, which are ours. `name` is that of its resource or driver, `sentence` says what it does."""

    name: str
    sentence: str
    gpus: frozenset[GpuUuid]


def parse_node(document: JsonObject) -> NodeObject:
    """What a Node of the API says.

    A resource counts by its capacity. The allocatable number is 0 while the plugin restarts. The capacity becomes 0 when kubelet
    has missed the plugin for five minutes, and this 0 stays in the Node.

    Raises:
        MalformedInput: it is no Node.
    """
    labels = document.inner("metadata").inner("labels")
    capacity = document.inner("status").inner("capacity")
    known = sorted(name for name in capacity.doc if name.startswith(_RESOURCES))
    return NodeObject(
        uid=document.inner("metadata").text("uid"),
        gpu_resources=tuple(name for name in known if capacity.quantity(name) > 0),
        had_device_plugin=bool(known),
        runtime=document.inner("status").inner("nodeInfo").text_or_none("containerRuntimeVersion") or "",
        mig_layout=labels.text_or_none(MIG_MANAGER_LABEL) or "",
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeFacts:
    """What shows another stack on this node.

    `of_others` are the ResourceSlices of other drivers. `plugin_devices` are the ids of the devices that pods have from device
    plugins, by resource. `namesake` is the socket of another DRA driver that has our name, as vgpu-manager's has.
    """

    node: NodeObject
    of_others: Sequence[Document] = ()
    plugin_devices: Mapping[str, Collection[str]] = field(default_factory=dict)
    namesake: PurePath | None = None


def find_stacks(facts: NodeFacts, *, inventory: Inventory, owners: Owners) -> tuple[OtherStack, ...]:
    """The stacks that offer or still use some of our GPUs too."""
    gpus = [gpu for gpu in inventory.gpus if owners.owner_of(gpu) is Owner.DRA_PLUGIN]
    everything = frozenset(gpu.uuid for gpu in gpus)
    found = [
        OtherStack(name=name, sentence=f"a device plugin advertises {name} on this node", gpus=everything)
        for name in (() if owners.expects_device_plugin else facts.node.gpu_resources)
    ]
    for name, devices in sorted(facts.plugin_devices.items()):
        had = frozenset(gpu.uuid for gpu in gpus if not _uuids(gpu).isdisjoint(device.partition("::")[0] for device in devices))
        found.append(OtherStack(name=name, sentence=f"a pod still uses it as {name}", gpus=had))
    for name, texts in sorted(_texts_by_driver(facts.of_others).items()):
        same = frozenset(gpu.uuid for gpu in gpus if not texts.isdisjoint((gpu.uuid.lower(), gpu.traits.pci_bus_id)))
        found.append(OtherStack(name=name, sentence=f"the DRA driver {name} publishes the same GPUs", gpus=same))
    if facts.namesake is not None:
        sentence = f"another DRA driver with the name {driver.NAME} serves kubelet at {facts.namesake}"
        found.append(OtherStack(name=driver.NAME, sentence=sentence, gpus=everything))
    return tuple(stack for stack in found if stack.gpus)


def fault(stacks: Sequence[OtherStack]) -> str | None:
    """What a person must repair. None without other stacks."""
    if not stacks:
        return None
    sentences = ", and ".join(stack.sentence for stack in stacks)
    return f"GPUs that another GPU stack also advertises are unavailable to new claims: {sentences}; {_ADVICE}"


def with_taints(of_health: Taints, stacks: Iterable[OtherStack]) -> Taints:
    """The taints of ill GPUs, and one more for each GPU that another stack offers. They keep new claims away."""
    tainted = dict(of_health)
    for uuid, name in {uuid: stack.name for stack in stacks for uuid in stack.gpus}.items():
        taint = Taint(key=TAINT, value=name.replace("/", "_"), effect=TaintEffect.NO_SCHEDULE)  # the API allows no slash
        tainted[uuid] = (*tainted.get(uuid, ()), taint)
    return tainted


def check_claim(allocation: Allocation, stacks: Iterable[OtherStack], *, inventory: Inventory, owners: Owners) -> None:
    """Returns if a new claim may have its GPUs. A device that is not on this node is left to Prepare.

    Raises:
        PreconditionFailed: a GPU of the claim is not ours, or another stack offers it too.
    """
    devices = inventory.devices()
    refused = {uuid: stack.sentence for stack in stacks for uuid in stack.gpus}
    for result in allocation.results:
        if result.has_admin_access or result.device not in devices:
            continue  # an admin takes nothing away from others
        gpu = devices[result.device].gpu
        why = _NOT_OURS.get(owners.owner_of(gpu)) or refused.get(gpu.uuid)
        if why:
            raise PreconditionFailed(
                f"claim {allocation.claim} request {result.request}: GPU {gpu.uuid} is unavailable to new claims: {why}; "
                f"{CHOOSE_AGAIN}"
            )


def _uuids(gpu: Gpu) -> set[str]:
    return {gpu.uuid, *(mig.uuid for mig in gpu.mig_devices)}


def _texts_by_driver(slices: Iterable[Document]) -> dict[str, set[str]]:
    """All texts among the attributes of a driver's devices, in lower case, because drivers spell the UUID differently."""
    found: dict[str, set[str]] = {}
    for one in slices:
        texts = found.setdefault(one["spec"]["driver"], set())
        for device in one["spec"].get("devices") or ():
            texts |= {value["string"].lower() for value in (device.get("attributes") or {}).values() if value.get("string")}
    return found
