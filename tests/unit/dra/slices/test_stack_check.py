"""Prepare's check for other GPU stacks, while one of its sources does not respond."""

import asyncio
from dataclasses import replace

import pytest
from structlog.testing import capture_logs

from vgpu_dra.metrics import Metrics
from vgpu_dra.pools.node_pool import NodePool
from vgpu_dra.settings import PublishSettings
from vgpu_dra.slices.node_offer import NodeDevices
from vgpu_dra.wiring.control_plane import ControlPlane
from vgpu_gpus.watch import GpusUnknown
from vgpu_kube.allocation import AllocatedResult, Allocation
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_state.claims import ClaimRef
from vgpu_state.errors import NotReady, PreconditionFailed
from vgpu_testkit.api.node_view import node_view
from vgpu_testkit.dra.tree import DraTree
from vgpu_testkit.dra.values import CLAIM_UID

pytestmark = pytest.mark.usefixtures("virtual_time")

RESULT = AllocatedResult(request="gpu", pool="node-a", device="gpu-5", share_id="", cores_percent=None, memory_bytes=None)
CLAIM = Allocation(claim=ClaimRef(namespace="research", name="one", uid=CLAIM_UID), results=(RESULT,))


class Surroundings:
    """The API server, kubelet and NVML, as a dra-plugin that has not published its slices yet sees them."""

    def __init__(self, tree: DraTree) -> None:
        self.gpus = tree.inventory
        self.capacity, self.slices, self.plugin_devices = {}, [], {}
        self.allocatable, self.node_delay_s, self.failures = {}, 0, {}
        view = node_view(inventory=self._inventory)
        self.offer = NodeDevices(view, PublishSettings(), Metrics())
        pool = NodePool(
            tree.node,
            tree.ledger,
            flags=PublishSettings(),
            config_dir=None,
            agent=tree.agent,
            check_limits=lambda: asyncio.sleep(0),
        )
        control_plane = ControlPlane(
            "node-a",
            self.offer,
            Metrics(),
            plugin_devices=self._plugin_devices,
            api=self,
            awaits_library=lambda: False,
            pool=pool,
        )
        self.check, self.stacks = control_plane.check_gpus, control_plane._stacks

    async def request(self, _method, path, **_):
        if failure := self.failures.get(path.rpartition("/")[2]):
            raise failure
        if path.endswith("/resourceslices"):
            return {"metadata": {"resourceVersion": "1"}, "items": self.slices}
        responded = asyncio.Event()
        asyncio.get_running_loop().call_later(self.node_delay_s, responded.set)  # on the virtual clock
        await responded.wait()
        return {"metadata": {"uid": "u"}, "status": {"capacity": self.capacity, "allocatable": self.allocatable}}

    def _inventory(self):
        if self.gpus is None:
            raise GpusUnknown("the GPUs of this node are not known")
        return self.gpus

    async def _plugin_devices(self):
        return self.plugin_devices


@pytest.fixture
def node(tmp_path):
    return Surroundings(DraTree(root=tmp_path))


async def test_slow_api_server_is_awaited(node):
    node.node_delay_s, node.capacity = 3, {"nvidia.com/gpu": "8"}

    with pytest.raises(PreconditionFailed, match="a device plugin advertises"):
        await node.check(CLAIM)


async def test_claims_that_share_a_check_share_its_timeout(node):
    node.node_delay_s = 3600

    errors = await asyncio.gather(*(node.check(CLAIM) for _ in range(3)), return_exceptions=True)

    assert {(type(error), str(error)) for error in errors} == {
        (
            NotReady,
            "cannot check for other GPU stacks on this node: the API server did not respond within 10 s; kubelet retries",
        )
    }


async def test_cancelled_check_does_not_count_for_a_claim_that_shared_it(node):
    node.node_delay_s, node.capacity = 1, {"nvidia.com/gpu": "8"}
    first, cancelled, last = (asyncio.create_task(node.check(CLAIM)) for _ in range(3))
    await asyncio.wait([cancelled], timeout=1.5)

    cancelled.cancel()

    assert [type(outcome) for outcome in await asyncio.gather(first, last, return_exceptions=True)] == [PreconditionFailed] * 2


@pytest.mark.parametrize("what", ["node-a", "resourceslices"])
@pytest.mark.parametrize("failure", [ApiUnavailable("503 etcd is down"), ApiRejected("GET", status=403, reason="etcd is down")])
async def test_failed_request_is_a_retryable_error(node, what, failure):
    node.failures[what] = failure
    with pytest.raises(NotReady, match=r"other GPU stacks.*etcd is down"):
        await node.check(CLAIM)

    node.failures.clear()

    await node.check(CLAIM)


async def test_unknown_gpus_are_a_retryable_error(node):
    node.gpus = None

    with pytest.raises(GpusUnknown):
        await node.check(CLAIM)


async def test_another_dra_driver_is_found_before_our_slices_are_published(node):
    device = {"name": "a", "attributes": {"uuid": {"string": node.gpus.devices()["gpu-5"].uuid}}}
    node.slices = [{"metadata": {"name": "a"}, "spec": {"driver": "gpu.nvidia.com", "devices": [device]}}]

    with pytest.raises(PreconditionFailed, match="publishes the same GPUs"):
        await node.check(CLAIM)


async def test_unavailable_pod_resources_api_blocks_claims_for_one_minute_and_is_then_logged(node, virtual_time):
    node.capacity, node.plugin_devices = {"nvidia.com/gpu": "0"}, None
    for _ in range(2):
        with pytest.raises(NotReady, match="kubelet's PodResources API"):
            await node.check(CLAIM)
        await virtual_time.advance(31)

    with capture_logs() as logs:
        await node.check(CLAIM)

    assert [entry["event"] for entry in logs] == ["claim not checked against the GPUs of device plugins"]


@pytest.mark.parametrize("result", [replace(RESULT, has_admin_access=True), replace(RESULT, device="hotplug")])
async def test_claim_that_takes_no_gpu_needs_no_check(node, result):
    node.failures["node-a"] = ApiUnavailable("503")

    await node.check(replace(CLAIM, results=(result,)))


@pytest.mark.parametrize(("allocatable", "is_noticed"), [("0", True), ("8", False)])
async def test_a_stopped_device_plugin_is_polled_every_five_seconds(node, virtual_time, allocatable, is_noticed):
    node.capacity, node.allocatable = {"nvidia.com/gpu": "8"}, {"nvidia.com/gpu": allocatable}
    await node.stacks.refresh()
    polling = asyncio.create_task(node.stacks.serve())
    node.capacity = {"nvidia.com/gpu": "0"}

    await virtual_time.advance(6)
    after_6_s = node.offer.fault
    await virtual_time.advance(60)
    polling.cancel()

    assert (after_6_s is None, node.offer.fault) == (is_noticed, None)
