"""Another GPU stack comes to the node and leaves it: new claims get no GPU in between, and prepared ones keep theirs."""

import socket
from typing import Any

import pytest
from grpclib.const import Status

from vgpu_simulator.kubelet.pod_resources import KubeletPod
from vgpu_simulator.node.manifests import Manifest
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import DraBench, half_a_gpu, kubelet_claim

EARLIER = half_a_gpu("earlier")
LATER = half_a_gpu("later", uid="4a1d2f7e-8f0a-4f57-9d0e-6a6d1b2c7e10")
GPU5 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000005"
PLUGIN = "a device plugin advertises nvidia.com/gpu on this node"
NVIDIA = "the DRA driver gpu.nvidia.com publishes the same GPUs"


def slice_of(driver: str, uuid: str) -> dict[str, Any]:
    """A slice of another driver on this node, with one device."""
    pool = {"name": "node-a", "generation": 1, "resourceSliceCount": 1}
    device = {"name": "gpu-5", "attributes": {"type": {"string": "gpu"}, "uuid": {"string": uuid}}}
    return {
        "apiVersion": "resource.k8s.io/v1",
        "kind": "ResourceSlice",
        "metadata": {"name": f"node-a-{driver}-x7k2p"},
        "spec": {"driver": driver, "nodeName": "node-a", "pool": pool, "devices": [device]},
    }


def tainted(server: ApiServer) -> dict[str, str]:
    """The taint of each device that another stack advertises too, as `value:effect`."""
    devices = [device for resource_slice in server.slices for device in resource_slice["spec"].get("devices", [])]
    return {
        device["name"]: f"{taint['value']}:{taint['effect']}"
        for device in devices
        for taint in device.get("taints", [])
        if taint["key"] == "manager.nvidia.com/other-gpu-stack"
    }


async def start(bench: DraBench, server: ApiServer) -> None:
    """Returns when every device is published and the slices are being watched."""
    for claim in (EARLIER, LATER):
        server.claims.put(claim.document())
    bench.dra.start()
    await bench.until_phase("serving")
    await server.until(lambda: server.watches == 1)


async def rejection(bench: DraBench, claim: Manifest) -> str:
    """Why the claim was not prepared. Empty if it was."""
    (answer,) = (await bench.answers(kubelet_claim(claim))).values()
    return answer.error


async def test_a_new_claim_notices_a_device_plugin_that_came_a_moment_ago(idle_bench: DraBench, server: ApiServer) -> None:
    await start(idle_bench, server)
    assert await rejection(idle_bench, EARLIER) == ""
    server.nodes.capacity["nvidia.com/gpu"] = "8"

    assert f"000000000005 is unavailable to new claims: {PLUGIN}" in await rejection(idle_bench, LATER)

    await server.until(lambda: len(tainted(server)) == 16)
    assert set(tainted(server).values()) == {"nvidia.com_gpu:NoSchedule"}
    await server.until(lambda: bool(server.events.of("Node")))
    (event,) = server.events.of("Node")
    assert (event["reason"], event["type"]) == ("VgpuOtherGpuStack", "Warning")
    assert PLUGIN in event["message"]
    # A pod that is not Ready would hold up the updates of other nodes.
    assert PLUGIN not in (await idle_bench.dra.answer("/readyz"))[1]
    assert (await idle_bench.dra.metrics())['vgpu_dra_other_gpu_stacks{name="nvidia.com/gpu"}'] == 1


async def test_gpus_of_device_plugin_are_not_published_for_claims(idle_bench: DraBench, server: ApiServer) -> None:
    idle_bench.dra.environment["VGPU_DEVICE_PLUGIN_GPUS"] = "5"
    await start(idle_bench, server)

    assert "advertises it as nvidia.com/gpu" in await rejection(idle_bench, EARLIER)

    owners = (await idle_bench.dra.debug("state"))["owners"]
    assert [uuid for uuid, owner in owners.items() if owner == "device-plugin"] == [GPU5]


async def test_a_gpu_stays_with_its_pod_also_while_kubelet_has_no_time_to_tell(bench: DraBench, server: ApiServer) -> None:
    """The device plugin is gone, and the pod still runs. kubelet answers a hundred requests a second, and rejects the others."""
    assert bench.kubelet is not None
    devices = {"nvidia.com/gpu": (GPU5,)}
    bench.kubelet.pod_resources.note(KubeletPod(namespace="a", name="a", containers={"train": ()}, plugin_devices=devices))
    server.nodes.capacity["nvidia.com/gpu"] = "0"
    await start(bench, server)
    assert "uses it as nvidia.com/gpu" in await rejection(bench, EARLIER)

    bench.kubelet.pod_resources.fails_with = Status.RESOURCE_EXHAUSTED

    assert "uses it as nvidia.com/gpu" in await rejection(bench, EARLIER)


@pytest.mark.parametrize("unavailable", ["kubelet", "API server"])
async def test_a_gpu_that_a_pod_holds_is_tainted_after_a_failed_check_at_startup(
    bench: DraBench, server: ApiServer, unavailable: str
) -> None:
    assert bench.kubelet is not None
    kubelet, devices = bench.kubelet.pod_resources, {"nvidia.com/gpu": (GPU5,)}
    kubelet.note(KubeletPod(namespace="a", name="a", containers={"train": ()}, plugin_devices=devices))
    server.nodes.capacity["nvidia.com/gpu"] = "0"
    if unavailable == "kubelet":
        kubelet.fails_with = Status.UNAVAILABLE
    else:
        server.fail_next("get", 503, times=2)
    await start(bench, server)

    kubelet.fails_with = Status.OK

    closed = ("vgpu-5", *(f"gpu-{number}" for number in range(8)))
    await server.until(lambda: tainted(server) == dict.fromkeys(closed, "nvidia.com_gpu:NoSchedule"))


async def test_another_dra_driver_has_its_gpus_to_itself_until_it_leaves(idle_bench: DraBench, server: ApiServer) -> None:
    await start(idle_bench, server)
    assert await rejection(idle_bench, EARLIER) == ""

    server.put(slice_of("gpu.nvidia.com", GPU5))

    await server.until(lambda: tainted(server) == dict.fromkeys(("vgpu-5", "gpu-5"), "gpu.nvidia.com:NoSchedule"))
    assert f"000000000005 is unavailable to new claims: {NVIDIA}" in await rejection(idle_bench, LATER)
    assert await rejection(idle_bench, EARLIER) == ""

    server.change("node-a-gpu.nvidia.com-x7k2p", lambda document: document["spec"].pop("devices"))

    await server.until(lambda: tainted(server) == {})
    assert await rejection(idle_bench, LATER) == ""
    assert [name for name in await idle_bench.dra.metrics() if name.startswith("vgpu_dra_other_gpu_stacks")] == []


async def test_a_living_driver_with_our_name_is_told_from_our_own_sockets(idle_bench: DraBench, server: ApiServer) -> None:
    idle_bench.dra.environment["VGPU_POD_UID"] = "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11"
    registration = idle_bench.node.kubelet_dir / "plugins_registry/manager.nvidia.com-reg.sock"
    with socket.socket(socket.AF_UNIX) as vgpu_manager:
        vgpu_manager.bind(str(registration))
        vgpu_manager.listen()
        await start(idle_bench, server)

        assert set(tainted(server).values()) == {"manager.nvidia.com:NoSchedule"}
        await server.until(lambda: bool(server.events.of("Node")))
        (event,) = server.events.of("Node")
        assert f"another DRA driver with the name manager.nvidia.com serves kubelet at {registration}" in event["message"]
