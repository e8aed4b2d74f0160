"""The API requests of an idle node, on a virtual clock.

dra-plugin's control plane and background tasks run in this process with the shipped timers, as `vgpu_dra.app` wires them. The API
server, kubelet's PodResources service and the monitor are simulated. The node's other containers have no API client.
"""

import asyncio
import random
import uuid
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from kubernetes_asyncio import client

from vgpu_daemon import options, run, sockets
from vgpu_daemon.grpc.client import PeerSocket
from vgpu_daemon.http.connection import HttpResponse
from vgpu_daemon.http.server import HttpServer
from vgpu_daemon.workers import Workers
from vgpu_dra.calls import Calls
from vgpu_dra.claims.hardware.devices import DeviceSetup
from vgpu_dra.metrics import Metrics
from vgpu_dra.partitions.pod_resources_client import PodResourcesClient
from vgpu_dra.pools.node_pool import NodePool
from vgpu_dra.settings import PublishSettings
from vgpu_dra.slices.node_offer import NodeDevices
from vgpu_dra.wiring.control_plane import ControlPlane
from vgpu_dra.wiring.node_state import NodeState
from vgpu_kube.allocation import AllocatedResult, Allocation
from vgpu_kube.connection import KubeApi
from vgpu_simulator.kubelet.pod_resources import KubeletPod, PodResources
from vgpu_simulator.kubelet.values import Device
from vgpu_state import driver
from vgpu_state.claims import ClaimRecord, ClaimRef
from vgpu_state.ids import ClaimUid, DeviceName, NodeName, PoolName, RequestName, ShareId
from vgpu_state.usage import ContainerUsage, DeviceUsage, NodeUsage, encode_usage
from vgpu_testkit.api.node_view import node_view
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.tree import DraTree
from vgpu_testkit.virtual_time import VirtualTime

_NODE = NodeName("node-a")
_STARTUP_S = 1200.0  # includes the usage updates that the node has postponed


@dataclass(frozen=True, slots=True, kw_only=True)
class Requests:
    """Counts by verb: of the first 20 minutes, and of the idle time after them."""

    startup: Counter[str]
    idle: Counter[str]


async def count_requests(root: Path, time: VirtualTime, *, claims: int, idle_s: float) -> Requests:
    """Starts on a node with so many prepared shares, each used by a pod that computes steadily.

    `root` must be short enough for sockets.
    """
    server, tree, cache = ApiServer(node=_NODE), DraTree(root=root / "node"), _PreparedDevices()
    kubelet = PodResources(root, cache, release="1.36", clock=lambda: time.now_s)  # type: ignore[arg-type]
    for number in range(claims):
        allocation = _allocation(number)
        claim, (result,) = allocation.claim, allocation.results
        tree.claims.prepare(allocation, requested_at_s=tree.now_s)
        server.claims.put(claim_document(tree.ledger.records[claim.uid]))
        cache[claim.name] = Device(
            request_names=("gpu",), pool_name=_NODE, device_name=result.device, cdi_device_ids=(), share_id=result.share_id
        )
        kubelet.note(KubeletPod(namespace=claim.namespace, name=f"pod-{number}", containers={"main": (claim.name,)}))
    await kubelet.start()
    try:
        noise = random.Random(0)
        monitor = serving_monitor(root / "monitor.sock", lambda: _steady_usage(tree.ledger.records.values(), time.now_s, noise))
        async with server.serve() as address, monitor, _running(root, tree, address, kubelet.socket):
            await time.advance(_STARTUP_S)
            startup = _counts(server)
            await time.advance(idle_s)
            return Requests(startup=startup, idle=_counts(server) - startup)
    finally:
        await kubelet.stop()


def claim_document(record: ClaimRecord) -> dict[str, object]:
    """The allocated ResourceClaim of a prepared claim."""
    results = [
        {
            "driver": driver.NAME,
            "pool": result.pool,
            "device": result.device,
            **({"shareID": result.share_id} if result.share_id else {}),
        }
        for result in record.results
    ]
    metadata = {"namespace": record.claim.namespace, "name": record.claim.name, "uid": record.claim.uid}
    return {"metadata": metadata, "status": {"allocation": {"devices": {"results": results}}}}


@asynccontextmanager
async def serving_monitor(socket: Path, document: Callable[[], bytes]) -> AsyncIterator[None]:
    """The monitor's HTTP server, with this usage document."""
    server = HttpServer({"/usage": lambda: HttpResponse(body=document())})
    await server.listen(sockets.publish(socket, mode=0o600))
    try:
        yield
    finally:
        server.close()


def _steady_usage(records: Iterable[ClaimRecord], now_s: float, noise: random.Random) -> bytes:
    """Each sample of a container has 60 to 100 % compute, and 700 to 900 MiB."""
    containers = []
    for record in records:
        part = DeviceUsage(
            gpu_uuid=record.results[0].gpu_uuid,
            device=record.results[0].device,
            claim=record.claim.name,
            memory_used_bytes=noise.randint(700, 900) << 20,
            memory_peak_bytes=900 << 20,
            compute_used_percent=noise.randint(60, 100),
            compute_peak_percent=85 if now_s >= 60 else None,
            observed_s=int(now_s),
            idle_s=0,
        )
        pod = record.claim.name.replace("claim", "pod")
        containers.append(ContainerUsage(namespace=record.claim.namespace, pod=pod, pod_uid="", container="main", parts=(part,)))
    return encode_usage(NodeUsage(node=_NODE, gpus=(), containers=tuple(containers)))


class _PreparedDevices(dict[str, Device]):
    """What PodResources reads of kubelet's claim cache."""

    def devices_by_driver(self, _namespace: str, name: str) -> dict[str, tuple[Device, ...]]:
        return {driver.NAME: (self[name],)}


def _allocation(number: int) -> Allocation:
    result = AllocatedResult(
        request=RequestName("gpu"),
        pool=PoolName(_NODE),
        device=DeviceName(f"vgpu-{number % 8}"),
        share_id=ShareId(str(uuid.uuid4())),
        cores_percent=1,
        memory_bytes=1 << 30,
    )
    claim = ClaimRef(namespace="research", name=f"claim-{number}", uid=ClaimUid(str(uuid.uuid4())))
    return Allocation(claim=claim, results=(result,))


@asynccontextmanager
async def _running(root: Path, tree: DraTree, address: str, socket: Path) -> AsyncIterator[None]:
    clock, metrics = asyncio.get_running_loop().time, Metrics()
    state = NodeState(tree.node, tree.tree, tree.procfs, tree.ledger, clock=clock, hardware=DeviceSetup(tree.ledger, None, None))
    (root / "pools").mkdir()
    pool = NodePool(
        tree.node,
        tree.ledger,
        flags=PublishSettings(),
        config_dir=root / "pools",
        agent=tree.agent,
        check_limits=lambda: asyncio.sleep(0),
    )
    view = node_view(inventory=lambda: tree.inventory, used=state.devices_in_use, pool_settings=pool.settings)

    async def connect() -> client.ApiClient:
        return client.ApiClient(client.Configuration(host=address))

    async with PeerSocket(str(socket), peer="kubelet", clock=clock) as kubelet:
        devices = PodResourcesClient(kubelet, clock=clock).plugin_devices
        offer = NodeDevices(view, PublishSettings(), metrics)
        plane = ControlPlane(
            _NODE, offer, metrics, plugin_devices=devices, pool=pool, api=KubeApi(connect), awaits_library=lambda: False
        )
        calls = Calls(Workers(), metrics, plane.recorder)
        work = state.collectors(plane.claims, calls, state.pod_tracker(plane.claims, calls, kubelet))
        work["usage"] = plane.publish_usage(
            tree.ledger.records, root / "monitor.sock", per_minute=int(options.USAGE_WRITES_PER_MINUTE.default)
        )
        async with run.background_tasks({**work, "control plane": plane.serve()}):
            yield


def _counts(server: ApiServer) -> Counter[str]:
    return Counter(request.verb for request in server.requests) + Counter({"watch node": server.nodes.watches_started})
