"""dra-plugin removes its node's startup taint once the node can serve, and reports why it cannot."""

import asyncio
import os
import socket
from collections.abc import Callable

import pytest

from vgpu_simulator import polling
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import DraBench, make_kubelet
from vgpu_testkit.nri.companion import NriCompanion

STARTUP = {"key": "startup-taint.cluster-autoscaler.kubernetes.io/vgpu-manager", "effect": "NoSchedule"}
PREFERENCE = STARTUP | {"effect": "PreferNoSchedule"}
OTHER = {"key": "startup-taint.cluster-autoscaler.kubernetes.io/network", "value": "cilium", "effect": "NoExecute"}
_MODULE = "vgpu_dra.startup_taint.remover"


@pytest.fixture
def server(idle_bench: DraBench, server: ApiServer) -> ApiServer:
    """Its node has the taint. dra-plugin needs neither nri-plugin nor registry, and reports each reason at once."""
    server.nodes.set_taints(STARTUP)
    idle_bench.dra.environment |= {
        "VGPU_REMOVE_STARTUP_TAINT": "true",
        "VGPU_FEATURE_GATES": "NRISupport=false,DevicePluginClientMode=false",
    }
    idle_bench.dra.timers |= {f"{_MODULE}:_POLL_S": 0.02, f"{_MODULE}:_QUIET_S": 0}
    return server


async def until_kept(server: ApiServer, reason: str) -> None:
    def is_reported() -> bool:
        return any(event["reason"] == "VgpuStartupTaintKept" and reason in event["message"] for event in server.events.of("Node"))

    await server.until(is_reported)
    assert STARTUP in server.nodes.taints


async def until_removed(server: ApiServer) -> None:
    await server.until(lambda: STARTUP not in server.nodes.taints)


async def test_taint_stays_until_every_service_of_a_share_is_there(idle_bench: DraBench, server: ApiServer, external) -> None:
    bench, library = idle_bench, external
    os.rename(library, f"{library}.away")
    bench.dra.environment |= {"VGPU_FEATURE_GATES": "", "VGPU_REQUIRE_NRI": "true"}
    bench.dra.start()
    await until_kept(server, "dra-plugin is not ready: kubelet has not registered this driver yet")

    async with make_kubelet(bench.node):
        await until_kept(server, f"GPU shares are unavailable: {library} is missing")
        os.rename(f"{library}.away", library)
        await until_kept(server, "nri-plugin has no session with the container runtime")
        await bench.nri.live()
        await until_kept(server, "registry is not connected")

        async def is_removed() -> bool:
            await bench.nri.live()
            return server.nodes.taints == []

        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as registry:
            await asyncio.to_thread(registry.connect, str(bench.node.run_dir / "registrations/listen.sock"))
            await polling.until(is_removed)

    await server.until(lambda: "VgpuStartupTaintRemoved" in [event["reason"] for event in server.events.of("Node")])
    assert server.count("patch node") == 1


async def test_runtime_that_nri_names_is_checked_before_the_removal(bench: DraBench, server: ApiServer) -> None:
    """The periodic check of the limits has not seen it yet."""
    gates = "DevicePluginClientMode=false"
    bench.dra.environment |= {"VGPU_FEATURE_GATES": gates, "VGPU_REQUIRE_NRI": "true", "VGPU_GPU_POLL": "600"}
    await bench.start()
    await until_kept(server, "nri-plugin has no session")

    await NriCompanion(bench.node.run_dir, runtime_name="cri-o", runtime_version="1.35.6").live()

    await until_kept(server, "CRI-O")


def _whole_gpus(bench: DraBench) -> None:
    bench.dra.environment["VGPU_FEATURE_GATES"] = "VGPUSupport=false,NRISupport=false,DevicePluginClientMode=false"
    del bench.dra.environment["VGPU_REQUIRE_NRI"]


def _mig_devices(bench: DraBench) -> None:
    bench.dra.environment["VGPU_FEATURE_GATES"] = ""
    for minor in range(8):
        bench.node.partition_gpu(f"GPU-5e5a3bb1-7d0c-4d58-9c1a-00000000000{minor}", (9, 0))


@pytest.mark.parametrize("configure", [_whole_gpus, _mig_devices])
async def test_node_without_shares_needs_no_library_and_no_peers(
    bench: DraBench, server: ApiServer, external, configure: Callable[[DraBench], None]
) -> None:
    external.unlink()
    bench.dra.environment["VGPU_REQUIRE_NRI"] = "true"
    configure(bench)

    await bench.start()

    await until_removed(server)


async def test_taint_stays_until_device_plugin_advertises_its_gpus(bench: DraBench, server: ApiServer) -> None:
    bench.dra.environment["VGPU_DEVICE_PLUGIN_GPUS"] = "all"
    await bench.start()
    await until_kept(server, "device-plugin has not advertised its GPUs")

    server.nodes.capacity["nvidia.com/gpu"] = "8"
    server.nodes.label("changed", "true")

    await until_removed(server)


async def test_taint_stays_while_the_slices_cannot_be_written(bench: DraBench, server: ApiServer) -> None:
    server.fail_next("create", 503, times=1000)
    bench.dra.start()
    await until_kept(server, "the ResourceSlices are not published")

    server.heal()

    await until_removed(server)
    assert len(server.slices) == 9


@pytest.mark.parametrize(
    ("status", "reason"),
    [
        (0, "API server unreachable"),
        (503, "API server failed to serve PATCH /api/v1/nodes/node-a: 503"),
        (403, "403 an error that the test wanted; see docs/operate/autoscaling.md#the-taint-stays"),
    ],
)
async def test_failed_removal_is_reported_and_retried(bench: DraBench, server: ApiServer, status: int, reason: str) -> None:
    server.fail_next("patch node", status, times=1000)
    await bench.start()
    await until_kept(server, reason)

    server.heal()

    await until_removed(server)


async def test_taint_that_another_client_adds_during_the_removal_stays(bench: DraBench, server: ApiServer) -> None:
    def add_once() -> None:
        if OTHER not in server.nodes.taints:
            server.nodes.set_taints(STARTUP, OTHER)

    server.nodes.before_patch = add_once
    await bench.start()

    await until_removed(server)

    assert server.nodes.taints == [OTHER]
    assert [request.status for request in server.requests if request.verb == "patch node"] == [409, 200]


async def test_taint_that_is_set_later_is_removed_with_any_value_and_effect(bench: DraBench, server: ApiServer) -> None:
    await bench.start()
    await until_removed(server)

    server.nodes.set_taints(STARTUP | {"value": "true"}, OTHER, STARTUP | {"effect": "NoExecute"})

    await server.until(lambda: server.nodes.taints == [OTHER])


async def test_preference_is_removed_in_a_second_step_also_after_a_restart(bench: DraBench, server: ApiServer) -> None:
    server.nodes.set_taints(PREFERENCE, OTHER, STARTUP)
    bench.dra.timers |= {f"{_MODULE}:_BINDING_S": 600}
    await bench.start()
    await until_removed(server)
    assert server.nodes.taints == [PREFERENCE, OTHER]

    await asyncio.to_thread(bench.dra.stop)
    bench.dra.timers |= {f"{_MODULE}:_BINDING_S": 0.02}
    await bench.start()

    await server.until(lambda: server.nodes.taints == [OTHER])
    assert server.count("patch node") == 2


async def test_successor_removes_it_only_once_it_serves(bench: DraBench, server: ApiServer) -> None:
    """In a rolling update it is ready while it waits. Its predecessor does not have the option."""
    bench.dra.environment["VGPU_REMOVE_STARTUP_TAINT"] = "false"
    await bench.start()
    await server.until(lambda: server.watches == 1)
    predecessor = bench.dra.succeed(VGPU_REMOVE_STARTUP_TAINT="true")
    try:
        await bench.dra.stands_by()
        assert (server.nodes.watches_started, server.nodes.taints) == (0, [STARTUP])
    finally:
        await asyncio.to_thread(predecessor.stop)

    await until_removed(server)
