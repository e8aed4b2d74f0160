"""A node follows its pool, MIG Manager's label and the claims: dra-plugin's control plane with its timers, on a virtual clock."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from kubernetes_asyncio import client

from vgpu_daemon import run
from vgpu_dra.metrics import Metrics
from vgpu_dra.pools.node_pool import NodePool
from vgpu_dra.settings import MigSettings, PublishSettings
from vgpu_dra.slices.node_offer import NodeDevices
from vgpu_dra.wiring.control_plane import ControlPlane
from vgpu_gpus.inventory import Gpu
from vgpu_kube.allocation import AllocatedResult, Allocation
from vgpu_kube.connection import KubeApi
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import DeviceName, NodeName, PoolName, RequestName, ShareId
from vgpu_testkit.api.node_view import node_view
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.tree import DraTree
from vgpu_testkit.dra.values import CLAIM, INVENTORY, h100
from vgpu_testkit.dynamic_mig import dynamic_gpu, with_instance
from vgpu_testkit.messages import Mentions
from vgpu_testkit.virtual_time import VirtualTime

GPU = dynamic_gpu(0)
LARGE = "mig: instances\nmigProfiles: [3g.40gb, 7g.80gb]"
LARGEST = "mig: instances\nmigProfiles: [7g.80gb]"
LABEL = "nvidia.com/mig.config"
RELEASED_S = 90.0  # the taint, the scheduler's pending allocations, and the list of claims


class _Node:
    def __init__(self, root: Path, time: VirtualTime, server: ApiServer, address: str) -> None:
        self.time, self.server, self._address = time, server, address
        self.tree = DraTree(root=root / "node")
        self.running = AsyncExitStack()
        self._pools = root / "pools"
        self._pools.mkdir()

    async def start(self, configuration: str, gpu: Gpu = GPU, *, has_gate: bool = False) -> None:
        """Replaces the running process, if any."""
        await self.running.aclose()
        tree, self.metrics = self.tree, Metrics()
        tree.inventory = replace(INVENTORY, gpus=(gpu,))
        flags = PublishSettings(mig=MigSettings(is_dynamic=has_gate))
        pool = NodePool(
            tree.node, tree.ledger, flags=flags, config_dir=self._pools, agent=tree.agent, check_limits=lambda: asyncio.sleep(0)
        )
        view = node_view(inventory=lambda: tree.inventory, pool_settings=pool.settings)

        async def connect() -> client.ApiClient:
            return client.ApiClient(client.Configuration(host=self._address))

        self.plane = ControlPlane(
            NodeName("node-a"),
            NodeDevices(view, flags, self.metrics),
            self.metrics,
            plugin_devices=lambda: asyncio.sleep(0, {}),
            pool=pool,
            api=KubeApi(connect),
            awaits_library=lambda: False,
        )
        (self._pools / "default").write_text(configuration)
        await self.running.enter_async_context(run.background_tasks({"control plane": self.plane.serve()}))
        await self.time.advance(6)

    async def configure(self, configuration: str) -> None:
        (self._pools / "default").write_text(configuration)
        await self.time.advance(5)

    def allocate(self, claim: str, device: str) -> None:
        results = [{"driver": "manager.nvidia.com", "pool": "node-a", "device": f"gpu-0-mig-{device}"}]
        metadata = {"namespace": "default", "name": claim, "uid": CLAIM.uid}
        self.server.claims.put({"metadata": metadata, "status": {"allocation": {"devices": {"results": results}}}})

    def shown(self) -> str:
        """The stored MIG devices. `!` marks a taint."""
        devices = (device for resource_slice in self.server.slices for device in resource_slice["spec"].get("devices") or ())
        return " ".join(device["name"][10:] + "!" * ("taints" in device) for device in devices if "-mig-" in device["name"])

    def problems(self) -> tuple[list[str], list[str]]:
        """The reasons in the metric, and the messages of the Events."""
        samples = (sample for family in self.metrics.registry.collect() for sample in family.samples)
        events = self.server.events.of("Node")
        return (
            [sample.labels["reason"] for sample in samples if sample.name == "vgpu_dra_dynamic_mig_unavailable"],
            [event["message"] for event in events if event["reason"] == "VgpuDynamicMigUnavailable"],
        )


@pytest.fixture
async def node(short_dir: Path, virtual_time: VirtualTime) -> AsyncIterator[_Node]:
    server = ApiServer(node="node-a")
    async with server.serve() as address:
        found = _Node(short_dir, virtual_time, server, address)
        async with found.running:
            yield found


@pytest.mark.parametrize(("configuration", "rest"), [("mig: static", ""), (LARGEST, " 0-0-8")])
async def test_a_dropped_placement_is_tainted_until_no_claim_holds_it(node: _Node, configuration: str, rest: str) -> None:
    await node.start(LARGE)
    assert node.shown() == "9-4-4 9-0-4 0-0-8"

    await node.configure(configuration)
    assert node.shown() == "9-4-4! 9-0-4! 0-0-8" + "!" * (not rest)
    await node.time.advance(50)
    node.allocate("late", "9-4-4")  # decided before the taint, and never prepared
    await node.time.advance(RELEASED_S)
    assert node.shown() == f"9-4-4!{rest}"

    node.server.claims.stored.clear()
    await node.time.advance(15)
    assert node.shown() == rest.strip()


async def test_a_restart_with_another_configuration_keeps_the_allocated_placement(node: _Node) -> None:
    await node.start(LARGE)
    node.allocate("waiting", "9-0-4")

    await node.start(LARGEST)
    assert node.shown() == "9-4-4! 9-0-4! 0-0-8"
    await node.time.advance(RELEASED_S)
    assert node.shown() == "9-0-4! 0-0-8"


async def test_republished_placement_restarts_its_wait(node: _Node) -> None:
    await node.start(LARGE)
    await node.configure(LARGEST)
    await node.time.advance(40)
    await node.configure(LARGE)
    await node.configure(LARGEST)

    await node.time.advance(50)
    assert node.shown() == "9-4-4! 9-0-4! 0-0-8"
    await node.time.advance(RELEASED_S)
    assert node.shown() == "0-0-8"


async def test_placements_stay_while_the_claims_cannot_be_listed(node: _Node) -> None:
    await node.start(LARGE)
    node.server.fail_next("list claims", 403, times=100)
    await node.configure("mig: static")

    await node.time.advance(RELEASED_S)
    assert node.shown() == "9-4-4! 9-0-4! 0-0-8!"
    node.server.heal()
    await node.time.advance(2 * RELEASED_S)  # with the backoff
    assert node.shown() == ""


async def test_mig_managers_layout_makes_the_node_static_until_the_label_names_none(node: _Node) -> None:
    await node.start(LARGE, with_instance(GPU, "3g.40gb", 0))

    node.server.nodes.label(LABEL, "all-balanced")
    await node.time.advance(RELEASED_S)
    assert node.shown() == "9-0-4"
    assert node.problems() == (["mig-manager"], [Mentions("nvidia.com/mig.config is 'all-balanced'", "all-enabled")])

    node.server.nodes.label(LABEL, "all-enabled")
    await node.time.advance(5)
    assert (node.shown(), node.problems()[0]) == ("9-0-4 9-4-4 0-0-8!", [])


async def test_a_claim_gets_no_new_instance_after_mig_manager_took_over(node: _Node) -> None:
    def allocation(device: str) -> Allocation:
        fields: Any = {"share_id": ShareId(""), "cores_percent": None, "memory_bytes": None}
        result = AllocatedResult(request=RequestName("gpu"), pool=PoolName("node-a"), device=DeviceName(device), **fields)
        return Allocation(claim=CLAIM, results=(result,))

    await node.start(LARGE, with_instance(GPU, "3g.40gb", 0))
    await node.plane.check_gpus(allocation("gpu-0-mig-9-4-4"))
    node.server.nodes.labels[LABEL] = "custom"  # no watch has reported it yet

    await node.plane.check_gpus(allocation("gpu-0-mig-9-0-4"))
    with pytest.raises(PreconditionFailed, match=r"cannot create MIG device gpu-0-mig-9-4-4: the node label .* is 'custom'"):
        await node.plane.check_gpus(allocation("gpu-0-mig-9-4-4"))


@pytest.mark.parametrize(
    ("configuration", "gpu", "shown", "reason", "words"),
    [
        (LARGE, replace(with_instance(GPU, "3g.40gb", 0), mig_placements=()), "9-0-4", "gpu-setup", "add components/gpu-setup"),
        (LARGE, h100(0), "", "mig-mode", "nvidia-smi -mig 1"),
        ("mig: instances\nmigProfiles: [1g.5gb, 7g.80gb]", GPU, "0-0-8", "profiles", "lists 1g.5gb, but the GPUs"),
    ],
)
async def test_a_pool_that_lacks_placements_gets_one_event(
    node: _Node, configuration: str, gpu: Gpu, shown: str, reason: str, words: str
) -> None:
    await node.start(configuration, gpu)
    await node.time.advance(20)

    assert (node.shown(), node.problems(), node.plane.fault) == (shown, ([reason], [Mentions(words)]), None)


async def test_a_cluster_without_taints_stays_static_with_an_event(node: _Node) -> None:
    node.server.gates.device_taints = False

    await node.start(LARGE)

    assert (node.shown(), node.problems()) == ("", (["cluster"], [Mentions("DRADeviceTaints")]))


async def test_the_feature_gate_causes_no_event_and_no_watch_on_a_node_without_mig(node: _Node) -> None:
    await node.start("", h100(0), has_gate=True)

    assert (node.problems(), node.server.nodes.watches_started) == (([], []), 1)  # the pool's label


async def test_prepare_creates_instances_only_while_the_pool_is_dynamic(node: _Node) -> None:
    node.tree.node.settings = replace(node.tree.node.settings, has_dynamic_mig=True)
    await node.start("mig: invalid", has_gate=True)
    seen = [node.tree.node.settings.has_dynamic_mig]

    for configuration in ("", "mig: static", "mig: instances"):
        await node.configure(configuration)
        seen.append(node.tree.node.settings.has_dynamic_mig)

    assert seen == [False, True, False, True]
