"""Containers start while other claims are prepared on a slow disk. nri-plugin is the real one, with the shipped deadlines."""

import asyncio
import uuid
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace

import pytest

from vgpu_daemon.workers import Workers
from vgpu_dra.calls import Calls
from vgpu_dra.events.recorder import NoRecorder
from vgpu_dra.kubelet.dra_service import ClaimCallHandler
from vgpu_dra.metrics import Metrics
from vgpu_dra.open_sockets import InheritableSockets
from vgpu_dra.partitions.confirmation import GrantConfirmer
from vgpu_dra.partitions.policy import share_edits
from vgpu_dra.partitions.policy.assigner import THROUGH_NRI
from vgpu_dra.partitions.policy.kubelet_listing import KubeletConfirmation, ListingUnavailable
from vgpu_dra.peers import sockets
from vgpu_dra.peers.nri_lease import NriLease
from vgpu_dra.peers.partitions_service import PartitionsService
from vgpu_dra.peers.visible_devices import VisibleDevicesCheck
from vgpu_nri import app
from vgpu_nri.config import Config
from vgpu_proto import dra_v1, nri
from vgpu_simulator.node.manifests import Manifest, Share
from vgpu_state.claims import ClaimRecord
from vgpu_state.container_abi import Mount
from vgpu_testkit.dra.assigned import shown
from vgpu_testkit.dra.tree import DraTree
from vgpu_testkit.dra.values import POD, SETTINGS
from vgpu_testkit.faults.slow_disk import VirtualLock, slow_disk
from vgpu_testkit.nri import bench, runtime_end
from vgpu_testkit.nri.runtime_end import PluginConnection


@dataclass
class Peers:
    """The API server with its claims, and a kubelet without PodResources."""

    documents: dict[str, object] = field(default_factory=dict)

    async def fetch(self, claim):
        return self.documents[claim.uid]

    async def refresh_idle_gpus(self, allocation):
        """No GPU is skipped here."""

    def check_health(self, doc, allocation):
        """No GPU is unhealthy here."""

    async def check_gpus(self, allocation):
        """No other GPU stack is here."""

    async def assignment(self, doc, allocation):
        return THROUGH_NRI

    async def get(self, pod, container):
        return ListingUnavailable(word=KubeletConfirmation.UNIMPLEMENTED, detail="")


@dataclass
class Scene:
    node: DraTree
    peers: Peers
    kubelet: ClaimCallHandler
    runtime: PluginConnection
    rounds: int = 0

    async def prepare(self, number: int) -> ClaimRecord:
        share = Share(request="gpu", device=f"vgpu-{number % 8}", cores="10", memory="1Gi")
        manifest = Manifest(name=f"claim-{number}", shares=(share,), uid=str(uuid.uuid4()))
        self.peers.documents[manifest.uid] = manifest.document()
        (record,) = (await self.kubelet.prepare_all([manifest])).values()
        assert isinstance(record, ClaimRecord), record
        return record

    async def churn(self, number: int, stop: asyncio.Event) -> None:
        while not stop.is_set():
            claim = (await self.prepare(number)).claim
            message = dra_v1.Claim(namespace=claim.namespace, name=claim.name, uid=claim.uid)
            assert await self.kubelet.unprepare_all([message]) == {claim.uid: ""}
            self.rounds += 1

    async def create(self, record: ClaimRecord, *, pid: int) -> nri.StartContainerRequest:
        """Creates the claim's container as the runtime does, and returns the call that would start it."""
        pod = replace(POD, uid=str(uuid.uuid4()))
        facts = shown(record, name="main", runtime_id=f"{pid:064x}", pod=pod)
        sandbox = nri.PodSandbox(id=pod.uid, uid=pod.uid, namespace=pod.namespace, name=pod.name)
        devices = [nri.LinuxDevice(path=node.path, type="c", major=node.major, minor=node.minor) for node in facts.devices]
        container = nri.Container(
            id=facts.runtime_id,
            name=facts.name,
            env=[
                "NVIDIA_VISIBLE_DEVICES=void",
                *map("=".join, share_edits.device_edits(record, *record.vgpus, settings=SETTINGS).env),
            ],
            linux=nri.LinuxContainer(devices=devices),
        )
        answer = await self.runtime.call("CreateContainer", nri.CreateContainerRequest(pod=sandbox, container=container))
        assert answer.message == ""
        adjusted = [
            Mount(destination=mount.destination, source=mount.source, type=mount.type, options=tuple(mount.options))
            for mount in nri.CreateContainerResponse.FromString(answer.payload).adjust.mounts
        ]
        self.node.run_container(facts.runtime_id, pod, [pid], mounts=self.node.container_mounts(adjusted))
        container.pid = pid
        return nri.StartContainerRequest(pod=sandbox, container=container)


@asynccontextmanager
async def running(node: DraTree, config: Config) -> AsyncIterator[Scene]:
    peers, calls = Peers(), Calls(Workers(), Metrics(), NoRecorder())
    confirmer, lease = GrantConfirmer(peers, node.ledger, calls.metrics), NriLease(lambda: node.now_s)
    service = PartitionsService(
        node.synchronization,
        confirmer,
        calls,
        lease,
        visible_devices=VisibleDevicesCheck(None, None, calls.recorder, None),
        after_removal=lambda: None,
        on_runtime=lambda _: None,
        on_start=lambda _: None,
    )
    server = sockets.serve_nri_plugin(config.partitions_socket, service, InheritableSockets(None))
    try:
        async with runtime_end.listening(config.run_dir / "nri.sock") as runtime, bench.running(config, app.Timing()):
            connection = await runtime.accept()
            await connection.attach()
            yield Scene(
                node,
                peers,
                ClaimCallHandler(
                    node.claims,
                    peers,
                    calls,
                    after_removal=lambda: None,
                    on_new_claim=lambda *_: None,
                    admit=lambda _: asyncio.sleep(0),
                ),
                connection,
            )
    finally:
        await server.stop(sockets.DRAIN_S)


@pytest.mark.parametrize("other_claims", [0, 30], ids=["control", "beside 30 Prepare calls"])
async def test_five_of_five_containers_start_on_a_disk_that_takes_100_ms_for_each_change(
    node, tmp_path_factory, virtual_time, monkeypatch, other_claims
):
    run_dir, stop = tmp_path_factory.mktemp("n"), asyncio.Event()  # short: a socket address holds 107 bytes
    monkeypatch.setattr(node.tree._specs, "_lock", VirtualLock(virtual_time))
    async with running(
        node,
        Config(run_dir=run_dir, nri_socket=str(run_dir / "nri.sock"), runtime_pod_uid="", http_listen="", descriptor_store=None),
    ) as scene:
        starts = [await scene.create(await scene.prepare(number), pid=100 + number) for number in range(5)]

        with slow_disk(virtual_time, change_s=0.1):
            churning = asyncio.gather(*(scene.churn(5 + number, stop) for number in range(other_claims)))
            await virtual_time.advance(1)
            results = []
            for start in starts:
                sent_s = virtual_time.now_s
                results.append(((await scene.runtime.call("StartContainer", start)).message, virtual_time.since(sent_s)))
            finished_meanwhile = scene.rounds
            stop.set()
            await churning

    assert results == [("", 0.4)] * 5
    assert (finished_meanwhile, scene.rounds) == (0, other_claims)
