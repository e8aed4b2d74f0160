"""`vgpuctl` on a node with a real dra-plugin: it asks the monitor, and knows the claims also when all processes are down."""

import asyncio
import json
from typing import Any

from vgpu_simulator import polling
from vgpu_simulator.node.daemons import Daemon
from vgpu_simulator.node.folders import Node
from vgpu_state.usage import decode_usage
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import Container, DraBench, half_a_gpu
from vgpu_testkit.kubectl.terminal import Terminal

GIB = 1 << 30
XID = 8
GPU = "GPU-5e5a3bb1-7d0c-4d58-9c1a-00000000000{}"


async def vgpuctl(node: Node, *arguments: str) -> str:
    """What it prints. It is forked, because the tests poll it."""
    directories = (f"--manager-dir={node.manager_dir}", f"--run-dir={node.run_dir}")
    return (await asyncio.to_thread(Terminal(node.root).type, *arguments, *directories, program="vgpuctl")).stdout


async def top(node: Node) -> dict[int, dict[str, Any]]:
    """The GPUs by their numbers."""
    return {gpu["number"]: gpu for gpu in json.loads(await vgpuctl(node, "top", "--output=json"))["gpus"]}


async def unschedulable(node: Node) -> dict[int, list[str]]:
    return {number: gpu["taints"] for number, gpu in (await top(node)).items() if gpu["taints"]}


async def start_monitor(monitor: Daemon) -> None:
    """Returns when the monitor knows what device plugins advertise."""

    async def is_read() -> bool:
        usage = decode_usage((await monitor.answer("/usage"))[1].encode())
        return len(usage.gpus) == 8 and usage.gpus[0].advertised_devices is not None

    monitor.start()
    await monitor.ready()
    await polling.until(is_read)


async def test_top_marks_the_gpus_that_no_plugin_advertises(bench: DraBench, server: ApiServer, monitor: Daemon) -> None:
    assert bench.kubelet
    bench.dra.environment |= {"VGPU_GPUS": "0,1,2,3,4,5", "VGPU_DEVICE_PLUGIN_GPUS": "4,5"}
    bench.kubelet.pod_resources.allocatable = {"nvidia.com/gpu": (GPU.format(5), GPU.format(7))}
    bench.node.partition_gpu(GPU.format(3))  # MIG mode without MIG devices
    device = {"name": "gpu-2", "attributes": {"uuid": {"string": GPU.format(2)}}}
    pool = {"name": "node-a", "generation": 1, "resourceSliceCount": 1}
    spec = {"driver": "gpu.nvidia.com", "nodeName": "node-a", "pool": pool, "devices": [device]}
    server.put({"metadata": {"name": "other"}, "spec": spec})
    await bench.start()
    await server.until(lambda: server.watches == 1)
    await start_monitor(monitor)

    assert await unschedulable(bench.node) == {
        2: ["other-gpu-stack gpu.nvidia.com"],
        3: ["dra-plugin does not publish it"],
        4: ["device-plugin does not advertise it as healthy"],
        6: ["excluded by dra-plugin's --gpus"],
    }


async def test_top_marks_the_gpus_that_are_not_advertised_without_dra_plugin(bench: DraBench, monitor: Daemon) -> None:
    assert bench.kubelet
    bench.kubelet.pod_resources.allocatable = {"nvidia.com/gpu": tuple(map(GPU.format, range(7)))}
    await start_monitor(monitor)

    assert await unschedulable(bench.node) == {7: ["no running plugin advertises it"]}


async def test_top_marks_an_unhealthy_gpu_with_and_without_the_monitor(
    bench: DraBench, server: ApiServer, monitor: Daemon
) -> None:
    claim = half_a_gpu()
    server.claims.put(claim.document())
    await bench.start()
    await bench.prepare(claim)
    bench.node.inject_event(GPU.format(5), XID, 79)
    await server.until(lambda: "manager.nvidia.com/xid" in json.dumps(list(server.slices)))

    async def is_marked() -> bool:
        return bool(await unschedulable(bench.node))

    await polling.until(is_marked)
    assert await unschedulable(bench.node) == {5: ["xid 79"]}
    await start_monitor(monitor)
    assert list(await unschedulable(bench.node)) == [5]


async def test_top_tells_who_has_a_gpu_whatever_is_down(bench: DraBench, monitor: Daemon) -> None:
    claim, train = half_a_gpu(), Container()
    claim.write(bench.claims)
    await bench.start()
    await bench.prepare(claim)
    monitor.start()
    await monitor.ready()

    async def is_known() -> bool:
        return len(await top(bench.node)) == 8

    await polling.until(is_known)
    waiting = (await top(bench.node))[5]
    assert [(holder["claim"], holder["pods"], holder["memory_bytes"]) for holder in waiting["holders"]] == [("half", [], 8 * GIB)]

    await bench.ensure(claim, train)
    bench.run(train)
    bench.node.update_nvml(
        lambda state: state["gpus"][5].update(processes=[{"pid": train.pid, "used_mib": 3072, "sm_percent": 40}])
    )

    async def is_used() -> bool:
        return [holder["memory_used_bytes"] for holder in (await top(bench.node))[5]["holders"]] == [3 * GIB]

    await polling.until(is_used)
    assert "enforced   8.0 GiB  50 %" in await vgpuctl(bench.node, "describe", "two-workers-0")
    monitor.kill()
    bench.dra.kill()

    (held,) = (await top(bench.node)).values()
    assert (held["number"], held["memory_bytes"]) == (5, 0)
    assert [(holder["claim"], holder["pods"], holder["memory_bytes"]) for holder in held["holders"]] == [
        ("half", ["two-workers-0"], 8 * GIB)
    ]
