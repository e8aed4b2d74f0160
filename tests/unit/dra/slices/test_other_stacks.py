"""Which Nodes and slices mean that another GPU stack allocates our GPUs, and what follows for devices and claims."""

from dataclasses import replace
from pathlib import PurePosixPath
from typing import Any

import pytest

from vgpu_dra.metrics import Metrics
from vgpu_dra.settings import PublishSettings
from vgpu_dra.slices.node_offer import NodeDevices
from vgpu_dra.slices.policy import other_stacks
from vgpu_dra.slices.policy.devices import plan_devices
from vgpu_dra.slices.policy.features import Features
from vgpu_dra.slices.policy.other_stacks import NodeObject, OtherStack, StackEvidence
from vgpu_gpus.health.taints import Taint, TaintEffect
from vgpu_gpus.owners import GpuSelection, Owners
from vgpu_kube.allocation import AllocatedResult, Allocation
from vgpu_kube.documents import JsonObject
from vgpu_state.errors import MalformedInput, PreconditionFailed
from vgpu_state.ids import DeviceName, PoolName, RequestName
from vgpu_testkit.api.node_view import node_view
from vgpu_testkit.dra.values import CLAIM, INVENTORY, MIG_INVENTORY, gpu_uuid

EVERY = Owners()
ALL = frozenset(gpu_uuid(i) for i in range(8))
ALONE = NodeObject(uid="u", gpu_resources=())
BESIDE_PLUGIN = NodeObject(uid="u", gpu_resources=("nvidia.com/gpu",))
XID = Taint(key="manager.nvidia.com/xid", value="79", effect=TaintEffect.NO_SCHEDULE)


def node(**resources: str) -> JsonObject:
    """A Node of eight GPUs as kubelet writes it. In the names of the resources, `__` stands for a slash."""
    capacity = {
        "cpu": "192",
        "ephemeral-storage": "1843269236Ki",
        "hugepages-1Gi": "0",
        "hugepages-2Mi": "0",
        "memory": "2113446544Ki",
        "pods": "110",
        **{name.replace("__", "/").replace("_", "-"): amount for name, amount in resources.items()},
    }
    metadata = {"name": "node-a", "uid": "7c2f1c9e-52f4-4b1c-8d61-6f0d8f9b7a10", "labels": {"nvidia.com/gpu.count": "8"}}
    return JsonObject(doc={"kind": "Node", "metadata": metadata, "status": {"capacity": capacity, "allocatable": capacity}})


def slice_of(driver: str, *devices: dict[str, Any]) -> dict[str, Any]:
    pool = {"name": "node-a", "generation": 1, "resourceSliceCount": 1}
    metadata = {"name": f"node-a-{driver}-x7k2p", "generateName": f"node-a-{driver}-"}
    return {"metadata": metadata, "spec": {"driver": driver, "nodeName": "node-a", "pool": pool, "devices": list(devices)}}


# As NVIDIA's driver publishes a GPU and a MIG device.
NVIDIA_GPU = {
    "name": "gpu-2",
    "attributes": {
        "architecture": {"string": "Hopper"},
        "cudaComputeCapability": {"version": "9.0.0"},
        "driverVersion": {"version": "550.90.7"},
        "productName": {"string": "NVIDIA H100 80GB HBM3"},
        "resource.kubernetes.io/pciBusID": {"string": "0000:1d:00.0"},
        "type": {"string": "gpu"},
        "uuid": {"string": "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000002"},
    },
    "capacity": {"memory": {"value": "81559Mi"}},
}
NVIDIA_MIG = {
    "name": "gpu-3-mig-1g10gb-19-0",
    "attributes": {
        "type": {"string": "mig"},
        "parentUUID": {"string": "GPU-5E5A3BB1-7D0C-4D58-9C1A-000000000003"},
        "uuid": {"string": "MIG-f1b8ae1c-95e5-5c4f-8a5d-7f6f2b0a9a11"},
    },
}
VFIO_GPU = {"name": "gpu-vfio-4", "attributes": {"resource.kubernetes.io/pciBusID": {"string": "0000:1f:00.0"}}}
CHANNEL = {"name": "channel-0", "attributes": {"type": {"string": "channel"}, "id": {"int": 0}}}
NIC = {"name": "eth4", "attributes": {"resource.kubernetes.io/pciBusID": {"string": "0000:3a:00.0"}, "rdma": {"bool": True}}}


def found(
    about: NodeObject = ALONE, *slices: dict[str, Any], owners: Owners = EVERY, conflicting_socket: str | None = None
) -> dict[str, frozenset[str]]:
    socket = None if conflicting_socket is None else PurePosixPath(conflicting_socket)
    evidence = StackEvidence(node=about, of_others=slices, conflicting_socket=socket)
    stacks = other_stacks.find_stacks(evidence, inventory=INVENTORY, owners=owners)
    return {stack.name: stack.gpus for stack in stacks}


@pytest.mark.parametrize(
    ("resources", "expected"),
    [
        pytest.param({"nvidia.com__gpu": "8"}, ("nvidia.com/gpu",), id="NVIDIA's device plugin, or HAMi"),
        pytest.param({"nvidia.com__gpu.shared": "80", "nvidia.com__gpu": "0"}, ("nvidia.com/gpu.shared",), id="time slicing"),
        pytest.param(
            {"nvidia.com__mig_1g.10gb": "7", "nvidia.com__gpu": "7"}, ("nvidia.com/gpu", "nvidia.com/mig-1g.10gb"), id="MIG"
        ),
        pytest.param(
            {"nvidia.com__vgpu_number": "80", "nvidia.com__vgpu_cores": "800", "nvidia.com__vgpu_memory": "652472"},
            ("nvidia.com/vgpu-cores", "nvidia.com/vgpu-memory", "nvidia.com/vgpu-number"),
            id="vgpu-manager",
        ),
        pytest.param({"volcano.sh__vgpu_number": "80"}, ("volcano.sh/vgpu-number",), id="Volcano"),
        pytest.param({}, (), id="a node without a device plugin"),
        pytest.param({"nvidia.com__gpu": "0", "nvidia.com__mig_1g.10gb": "0"}, (), id="a device plugin that is gone"),
        pytest.param({"nvidia.com__hostdev": "8", "rdma__shared_device_a": "63"}, (), id="NVIDIA's network operator"),
        pytest.param({"amd.com__gpu": "8"}, (), id="GPUs that are not NVIDIA's"),
    ],
)
def test_a_device_plugin_shows_in_the_capacity_of_the_node(resources: dict[str, str], expected: tuple[str, ...]) -> None:
    parsed = other_stacks.parse_node(node(**resources))

    assert (parsed.uid, parsed.gpu_resources) == ("7c2f1c9e-52f4-4b1c-8d61-6f0d8f9b7a10", expected)


def test_device_plugin_with_one_gpu_counts() -> None:
    assert other_stacks.parse_node(node(**{"nvidia.com__gpu": "1"})).gpu_resources == ("nvidia.com/gpu",)


def test_a_node_keeps_the_name_of_a_device_plugin_that_is_gone() -> None:
    """Its pods may still have GPUs, so kubelet is asked."""
    assert other_stacks.parse_node(node(**{"nvidia.com__gpu": "0"})).had_device_plugin
    assert not other_stacks.parse_node(node(**{"amd.com__gpu": "8"})).had_device_plugin


def test_response_that_is_not_a_node_is_rejected() -> None:
    with pytest.raises(MalformedInput, match=r"metadata\.uid is missing"):
        other_stacks.parse_node(JsonObject(doc={"kind": "Status"}))


def test_device_plugin_may_allocate_every_gpu_unless_the_operator_has_split_them() -> None:
    assert found(BESIDE_PLUGIN) == {"nvidia.com/gpu": ALL}
    assert found(BESIDE_PLUGIN, owners=Owners(ours=GpuSelection(names=frozenset({"4", "5"})))) == {}


def test_another_dra_driver_allocates_the_gpus_that_its_devices_name() -> None:
    nvidia = slice_of("gpu.nvidia.com", NVIDIA_GPU, NVIDIA_MIG, VFIO_GPU)

    assert found(ALONE, nvidia) == {"gpu.nvidia.com": {gpu_uuid(2), gpu_uuid(3), gpu_uuid(4)}}


def test_another_dra_driver_is_compared_also_where_the_operator_has_split_the_gpus() -> None:
    nvidia = slice_of("gpu.nvidia.com", NVIDIA_GPU)

    assert found(ALONE, nvidia, owners=Owners(ours=GpuSelection(names=frozenset({"2", "5"})))) == {
        "gpu.nvidia.com": {gpu_uuid(2)}
    }
    assert found(ALONE, nvidia, owners=Owners(ours=GpuSelection(names=frozenset({"5"})))) == {}


def test_drivers_of_other_devices_are_no_gpu_stacks() -> None:
    assert (
        found(ALONE, slice_of("compute-domain.nvidia.com", CHANNEL), slice_of("dra.net", NIC), slice_of("gpu.nvidia.com")) == {}
    )


def test_another_driver_with_our_name_has_every_gpu() -> None:
    socket = "/var/lib/kubelet/plugins_registry/manager.nvidia.com-reg.sock"

    assert found(conflicting_socket=socket, owners=Owners(ours=GpuSelection(names=frozenset({"5"})))) == {
        "manager.nvidia.com": {gpu_uuid(5)}
    }
    assert found(conflicting_socket=socket) == {"manager.nvidia.com": ALL}


def test_a_device_plugin_is_expected_where_the_operator_gave_it_some_gpus() -> None:
    assert found(BESIDE_PLUGIN, owners=Owners(device_plugins=GpuSelection(names=frozenset({"0"})))) == {}


def test_a_gpu_that_a_pod_still_has_from_a_device_plugin_is_not_ours_yet() -> None:
    """A node moved from device-plugin to dra-plugin, and these pods have not ended."""
    devices = {"nvidia.com/gpu": [gpu_uuid(2), f"{gpu_uuid(4)}::1"], "example.com/nic": ["eth0"]}

    stacks = other_stacks.find_stacks(StackEvidence(node=ALONE, plugin_devices=devices), inventory=INVENTORY, owners=EVERY)

    assert [(stack.name, stack.gpus) for stack in stacks] == [("nvidia.com/gpu", {gpu_uuid(2), gpu_uuid(4)})]
    assert stacks[0].sentence == "a pod still uses it as nvidia.com/gpu"


def test_gpus_of_another_stack_get_a_taint_beside_those_of_their_health() -> None:
    plugin = OtherStack(name="nvidia.com/gpu", sentence="", gpus=frozenset({gpu_uuid(0), gpu_uuid(1)}))

    tainted = other_stacks.with_taints({gpu_uuid(0): (XID,), gpu_uuid(7): (XID,)}, [plugin])

    other = Taint(key="manager.nvidia.com/other-gpu-stack", value="nvidia.com_gpu", effect=TaintEffect.NO_SCHEDULE)
    assert tainted == {gpu_uuid(0): (XID, other), gpu_uuid(1): (other,), gpu_uuid(7): (XID,)}


def test_the_fault_names_each_stack_and_says_what_to_do() -> None:
    evidence = StackEvidence(node=BESIDE_PLUGIN, of_others=[slice_of("gpu.nvidia.com", NVIDIA_GPU)])
    stacks = other_stacks.find_stacks(evidence, inventory=INVENTORY, owners=EVERY)

    assert other_stacks.fault(()) is None
    assert other_stacks.fault(stacks) == (
        "GPUs that another GPU stack also advertises are unavailable to new claims: a device plugin advertises nvidia.com/gpu on "
        "this node, and the DRA driver gpu.nvidia.com publishes the same GPUs; remove that stack from this node, or assign it "
        "other GPUs (see docs/migrate/node-by-node.md#beside-other-gpu-stacks)"
    )


def check(device: str, *, owners: Owners = EVERY, has_admin_access: bool = False) -> None:
    """Checks a new claim of this device, while NVIDIA's DRA driver publishes GPU 2."""
    result = AllocatedResult(
        request=RequestName("gpu"),
        pool=PoolName("node-a"),
        device=DeviceName(device),
        share_id=None,
        cores_percent=None,
        memory_bytes=None,
        has_admin_access=has_admin_access,
    )
    slices = [slice_of("gpu.nvidia.com", NVIDIA_GPU)]
    stacks = other_stacks.find_stacks(StackEvidence(node=ALONE, of_others=slices), inventory=INVENTORY, owners=owners)
    other_stacks.check_claim(Allocation(claim=CLAIM, results=(result,)), stacks, inventory=INVENTORY, owners=owners)


@pytest.mark.parametrize("device", ["vgpu-2", "gpu-2"])
def test_new_claim_for_a_gpu_of_another_stack_is_rejected(device: str) -> None:
    with pytest.raises(
        PreconditionFailed, match=r"000000000002 is unavailable to new claims: the DRA driver gpu\.nvidia\.com publishes"
    ):
        check(device)


def test_new_claim_for_a_gpu_that_the_operator_left_to_another_stack_is_rejected() -> None:
    with pytest.raises(PreconditionFailed, match=r"000000000005.*does not publish"):
        check("vgpu-5", owners=Owners(ours=GpuSelection(names=frozenset({"0"}))))


def test_other_gpus_and_admin_access_are_not_rejected() -> None:
    check("vgpu-5")
    check("gpu-2", has_admin_access=True)
    check("vgpu-99")  # Prepare says that there is no such device


def test_every_device_of_a_new_claim_is_checked() -> None:
    gpu = AllocatedResult(request="gpu", pool="node-a", device="gpu-2", share_id="", cores_percent=None, memory_bytes=None)
    allocation = Allocation(claim=CLAIM, results=(replace(gpu, has_admin_access=True), gpu))
    stack = OtherStack(name="nvidia.com/gpu", sentence="it is shared", gpus=ALL)

    with pytest.raises(PreconditionFailed, match="it is shared"):
        other_stacks.check_claim(allocation, [stack], inventory=INVENTORY, owners=EVERY)


@pytest.mark.parametrize(("ours", "count"), [("0", 1), ("99", 0)])
def test_pod_of_a_removed_device_plugin_matters_only_if_dra_plugin_has_gpus(ours: str, count: int) -> None:
    evidence = StackEvidence(node=ALONE, plugin_devices={"nvidia.com/gpu": [gpu_uuid(2)]})
    owners = Owners(ours=GpuSelection(names=frozenset({ours})))

    assert len(other_stacks.find_stacks(evidence, inventory=INVENTORY, owners=owners)) == count


def published(resource: str, about: NodeObject, *, held: str = gpu_uuid(2), has_taints: bool = True) -> tuple[set[str], str]:
    """Returns the tainted devices and the fault, while a pod has a device from a device plugin. The last GPU is in MIG mode."""
    inventory = replace(INVENTORY, gpus=(*INVENTORY.gpus[1:3], next(gpu for gpu in MIG_INVENTORY.gpus if gpu.is_mig)))
    view = node_view(inventory=lambda: inventory)
    offer = NodeDevices(view, PublishSettings(), Metrics())
    offer.note_plugin_devices({resource: [held]})
    features = Features(has_counters=True, has_taints=has_taints, has_informing_taints=True)
    devices = [device for group in offer.devices(features, about, ()).gpus for device in group]
    assert {len(device.get("taints", ())) for device in devices} <= {0, 1}
    return {device["name"] for device in devices if "taints" in device}, offer.fault or ""


def test_a_pod_of_a_removed_device_plugin_closes_whole_gpus_but_not_the_shares_of_other_gpus() -> None:
    assert published("nvidia.com/gpu", ALONE) == (
        {"gpu-1", "gpu-2", "vgpu-2"},
        "GPUs that another GPU stack also advertises are unavailable to new claims: a pod still uses it as nvidia.com/gpu; "
        "delete the pods that have nvidia.com/gpu from the device plugin, because kubelet cannot start other containers with "
        "that resource beside them (`kubectl vgpu doctor` names them)",
    )


@pytest.mark.parametrize(
    ("resource", "tainted"),
    [
        ("nvidia.com/gpu", {"gpu-1", "gpu-2"}),
        ("nvidia.com/mig-1g.10gb", {"gpu-3-mig-19-2-1"}),
        ("nvidia.com/mig-2g.20gb", set()),
        ("nvidia.com/gpu.shared", set()),
        ("example.com/nic", set()),
    ],
)
def test_only_the_devices_that_serve_the_held_resource_are_closed(resource: str, tainted: set[str]) -> None:
    assert published(resource, ALONE, held="a device of another owner")[0] == tainted


def test_stack_that_blocks_no_resource_closes_no_device_of_other_gpus() -> None:
    features = Features(has_counters=True, has_taints=True, has_informing_taints=True)
    offered = plan_devices(INVENTORY, settings=PublishSettings(), features=features, taints={}, used=())
    stack = OtherStack(name="nvidia.com/gpu", sentence="", gpus=frozenset({gpu_uuid(2)}))

    assert other_stacks.with_blocked_resources(offered, [stack]) == offered
    assert other_stacks.with_blocked_resources(offered, [replace(stack, blocks_resource=True)]) != offered


def test_a_cluster_without_device_taints_gets_none_for_a_held_resource() -> None:
    assert published("nvidia.com/gpu", ALONE, has_taints=False)[0] == set()


def test_a_running_device_plugin_on_its_own_gpus_closes_no_device() -> None:
    evidence = StackEvidence(node=BESIDE_PLUGIN, plugin_devices={"nvidia.com/gpu": [gpu_uuid(0)]})
    owners = Owners(device_plugins=GpuSelection(names=frozenset({"0"})))

    assert other_stacks.find_stacks(evidence, inventory=INVENTORY, owners=owners) == ()


def test_the_advice_for_a_stopped_device_plugin_is_to_wait() -> None:
    document = node(**{"nvidia.com__gpu": "8"}).doc
    document["status"]["allocatable"] = {"nvidia.com/gpu": "0"}
    stopped = other_stacks.parse_node(JsonObject(doc=document))

    assert other_stacks.fault(other_stacks.find_stacks(StackEvidence(node=stopped), inventory=INVENTORY, owners=EVERY)) == (
        "GPUs that another GPU stack also advertises are unavailable to new claims: the device plugin of nvidia.com/gpu has "
        "stopped; unless it restarts, the GPUs return within six minutes"
    )
    assert "within six minutes; delete the pods that have nvidia.com/gpu" in published("nvidia.com/gpu", stopped)[1]
