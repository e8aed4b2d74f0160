"""When the startup taint is removed, and how often dra-plugin writes and reports. tests/system has what the node must offer."""

import asyncio

import pytest
from kubernetes_asyncio import client
from structlog.testing import capture_logs

from vgpu_dra.slices.policy.devices import PublishedDevices
from vgpu_dra.startup_taint.policy import ServicesStatus
from vgpu_dra.startup_taint.remover import StartupTaintRemover
from vgpu_kube.connection import KubeApi
from vgpu_state.ids import NodeName
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.logs.node_events import NodeEvents

STARTUP = {"key": "startup-taint.cluster-autoscaler.kubernetes.io/vgpu-manager", "effect": "NoSchedule"}
PREFERENCE, OTHER = STARTUP | {"effect": "PreferNoSchedule"}, {"key": "example.com/network", "effect": "NoExecute"}
_SHARES = PublishedDevices(gpus=(({"name": "vgpu-0", "attributes": {}},),), counter_sets=(), withheld=())
_KEPT = "the node keeps its startup taint: "


class Node(NodeEvents):
    """A node that can serve unless it is `unready`. A check of the limits finds `next_fault`."""

    def __init__(self, time):
        super().__init__()
        self.server, self._time = ApiServer(node="node-a"), time
        self.unready = self.limits_fault = self.next_fault = None

    def services(self):
        return ServicesStatus(unready=self.unready, limits_fault=self.limits_fault, has_nri_session=True, lacks_registry=False)

    async def check_limits(self):
        self.limits_fault = self.next_fault

    async def taint(self, *taints, for_s):
        """Sets the taints, and returns those that remain after a time."""
        self.server.nodes.set_taints(*taints)
        return await self.taints_after(for_s)

    async def taints_after(self, seconds):
        await self._time.advance(seconds)
        return self.server.nodes.taints


@pytest.fixture
async def node(virtual_time):
    node = Node(virtual_time)
    async with node.server.serve() as address:

        async def connect():
            return client.ApiClient(client.Configuration(host=address))

        api = KubeApi(connect)
        remover = StartupTaintRemover(
            api, NodeName("node-a"), node, published=lambda: _SHARES, services=node.services, check_limits=node.check_limits
        )
        serving = asyncio.create_task(remover.serve())
        yield node
        serving.cancel()
        await asyncio.gather(serving, return_exceptions=True)
        await api.close()


async def test_only_our_taint_is_removed_and_a_node_without_it_is_left_alone(node):
    assert await node.taint(OTHER, STARTUP, for_s=1) == [OTHER]
    assert await node.taint(OTHER, for_s=600) == [OTHER]

    assert (node.server.count("get"), node.server.count("patch node")) == (1, 1)
    assert node.recorded == [("VgpuStartupTaintRemoved", "Normal", f"removed the taint {STARTUP['key']}")]


async def test_preference_stays_half_a_minute_longer(node):
    assert await node.taint(PREFERENCE, STARTUP, OTHER, for_s=29) == [PREFERENCE, OTHER]
    assert await node.taints_after(4) == [OTHER]


async def test_taint_that_returns_during_that_time_stays_while_the_node_cannot_serve(node):
    await node.taint(PREFERENCE, for_s=10)
    node.unready = "it is starting"

    assert await node.taint(PREFERENCE, STARTUP, for_s=100) == [PREFERENCE, STARTUP]


async def test_fault_that_only_a_new_check_of_the_limits_finds_keeps_the_taint(node):
    node.next_fault = "the library is missing"

    assert await node.taint(STARTUP, for_s=40) == [STARTUP]
    assert node.recorded == [("VgpuStartupTaintKept", "Warning", _KEPT + "the library is missing")]


async def test_reason_is_reported_after_half_a_minute_when_it_changes_and_every_five_minutes(node):
    node.unready, counts = "first", []
    with capture_logs() as logs:
        await node.taint(STARTUP, for_s=0)
        for seconds, reason in ((28, "first"), (4, "first"), (290, "first"), (10, "second"), (2, None)):
            assert await node.taints_after(seconds) == [STARTUP]
            counts.append(len(node.recorded))
            node.unready = reason
        assert await node.taints_after(2) == []

    assert counts == [0, 1, 1, 2, 3]
    assert [entry["event"] for entry in logs] == ["startup taint kept"] * 2 + ["startup taint removed"]


@pytest.mark.parametrize(("status", "has_link"), [(403, True), (422, False), (503, False)])
async def test_failed_removal_is_retried_ever_more_slowly(node, status, has_link):
    node.server.fail_next("patch node", status, times=1000)

    assert await node.taint(STARTUP, for_s=100) == [STARTUP]
    assert 4 < node.server.count("get") < 20  # each attempt reads the node
    assert ("autoscaling.md#the-taint-stays" in node.recorded[0][2]) is has_link

    node.server.heal()
    assert await node.taints_after(100) == []


async def test_controller_that_restores_the_taint_gets_no_write_loop(node):
    for _ in range(100):
        await node.taint(STARTUP, for_s=1)
    assert 4 < node.server.count("patch node") < 20

    await node.taint(for_s=600)
    assert [await node.taint(STARTUP, for_s=1.1) for _ in range(2)] == [[], []]
