"""From the monitor's socket to the status of claims, with the stand-in API server."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest
from kubernetes_asyncio import client
from structlog.testing import capture_logs

from vgpu_daemon import run
from vgpu_dra.events.api import ApiEvents
from vgpu_dra.events.recorder import EventRecorder
from vgpu_dra.metrics import Metrics
from vgpu_dra.usage.publisher import UsagePublisher
from vgpu_kube.connection import KubeApi
from vgpu_state.claims import ClaimRecord, ClaimRef, ClaimState, PreparedGpu, PreparedHotplug
from vgpu_state.ids import ClaimUid, DeviceName, GpuUuid, NodeName, ShareId
from vgpu_state.usage import ContainerUsage, DeviceUsage, NodeUsage, PhysicalGpuUsage, encode_usage
from vgpu_testkit.api.idle_node import claim_document, serving_monitor
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.values import CLAIM, TRAINER
from vgpu_testkit.virtual_time import VirtualTime

RECORD = ClaimRecord(claim=CLAIM, boot_id="boot", state=ClaimState.PREPARED, results=(TRAINER,))
PART = DeviceUsage(gpu_uuid=TRAINER.gpu_uuid, device=TRAINER.device, claim=CLAIM.name, memory_peak_bytes=1 << 30, observed_s=3600)
CONTAINER = ContainerUsage(namespace=CLAIM.namespace, pod="train", pod_uid="uid-1", container="main", parts=(PART,))


@dataclass
class Node:
    socket: Path
    server: ApiServer = field(default_factory=lambda: ApiServer(node="node-a"))
    records: dict[ClaimUid, ClaimRecord] = field(default_factory=dict)
    document: bytes = b""

    def prepare(self, record: ClaimRecord) -> None:
        self.records[record.claim.uid] = record
        self.server.claims.put(claim_document(record))

    def report(self, *containers: ContainerUsage, exited: tuple[ContainerUsage, ...] = ()) -> None:
        self.document = encode_usage(NodeUsage(node="node-a", gpus=(), containers=containers, exited=exited))

    def report_peak(self, gib: int) -> None:
        self.report(replace(CONTAINER, parts=(replace(PART, memory_peak_bytes=gib << 30),)))

    def claim(self, claim: ClaimRef = CLAIM) -> dict[str, Any]:
        return self.server.claims.stored[claim.namespace, claim.name]

    def published(self, key: str, claim: ClaimRef = CLAIM) -> list[object]:
        entries = self.claim(claim)["status"].get("devices", ())
        return [container.get(key) for entry in entries for container in entry["data"].get("containers", ())]

    @property
    def requests(self) -> list[tuple[str, int]]:
        return [(request.verb, request.status) for request in self.server.requests]


@pytest.fixture
async def node(short_dir: Path, virtual_time: VirtualTime) -> AsyncIterator[Node]:
    found = Node(short_dir / "monitor.sock")
    found.prepare(RECORD)
    found.report(CONTAINER)

    async def connect() -> client.ApiClient:
        return client.ApiClient(client.Configuration(host=address))

    async with found.server.serve() as address, serving_monitor(found.socket, lambda: found.document):
        api = KubeApi(connect)
        recorder = EventRecorder(ApiEvents(api), Metrics(), node=NodeName("node-a"))
        publisher = UsagePublisher(api, recorder, records=found.records, socket=found.socket, writes_per_minute=7, devices=tuple)
        async with run.background_tasks({"usage": publisher.serve(), "events": recorder.serve()}):
            yield found
        await api.close()


async def test_usage_goes_to_the_share_and_later_writes_take_one_request(node: Node, virtual_time: VirtualTime) -> None:
    await virtual_time.advance(4)
    node.report_peak(2)
    await virtual_time.advance(4)

    (entry,) = node.claim()["status"]["devices"]
    assert (entry["driver"], entry["device"], entry["shareID"]) == ("manager.nvidia.com", TRAINER.device, TRAINER.share_id)
    assert node.published("memory_peak_bytes") == [2 << 30]
    assert node.requests == [("get claim", 200), ("update claim status", 200), ("update claim status", 200)]


async def test_usage_is_dated_by_the_api_servers_clock(node: Node, virtual_time: VirtualTime, monkeypatch) -> None:
    monkeypatch.setattr("aiohttp.web_response.rfc822_formatted_time", lambda: "Tue, 10 Mar 2026 12:00:00 GMT")
    await virtual_time.advance(4)
    node.report_peak(2)
    await virtual_time.advance(4)

    assert node.claim()["status"]["devices"][0]["data"]["time"] == "2026-03-10T12:00:03Z"


async def test_tenant_gets_the_size_of_the_gpu(node: Node, virtual_time: VirtualTime) -> None:
    gpu = PhysicalGpuUsage(index=0, number=0, uuid=TRAINER.gpu_uuid, model="T4", memory_bytes=15 << 30)
    node.document = encode_usage(NodeUsage(node="node-a", gpus=(gpu,), containers=(CONTAINER,)))

    await virtual_time.advance(4)

    assert node.published("gpu_memory_bytes") == [15 << 30]


async def test_entry_that_another_driver_wrote_meanwhile_survives(node: Node, virtual_time: VirtualTime) -> None:
    await virtual_time.advance(4)
    claim, nic = node.claim(), {"driver": "nic.example.com", "pool": "a", "device": "eth1"}
    claim["status"]["allocation"]["devices"]["results"].append(nic)
    claim["status"]["devices"].append({**nic, "data": {"speed": 100}})
    node.server.claims.put(claim)

    node.report_peak(2)
    await virtual_time.advance(4)

    assert node.claim()["status"]["devices"][0] == {**nic, "data": {"speed": 100}}
    assert node.published("memory_peak_bytes") == [2 << 30]


async def test_claim_gets_only_the_containers_of_its_namespace_and_device(node: Node, virtual_time: VirtualTime) -> None:
    others = (replace(PART, claim="unprepared"), replace(PART, device="vgpu-77"), replace(PART, gpu_uuid="GPU-other"))
    node.report(
        CONTAINER,
        replace(CONTAINER, pod="second"),
        replace(CONTAINER, namespace="other", pod="secret"),
        replace(CONTAINER, pod="elsewhere", parts=others),
        replace(CONTAINER, pod="not a <name>"),
        exited=(replace(CONTAINER, container="init"),),
    )

    await virtual_time.advance(4)

    assert (node.published("pod"), node.published("has_exited")) == (["train", "train", "second"], [None, True, None])


@pytest.mark.parametrize("change", [{"is_stale": True}, {"state": ClaimState.STARTED}], ids=["stale", "started"])
async def test_claim_gets_usage_only_once_it_is_prepared(node: Node, virtual_time: VirtualTime, change: dict[str, Any]) -> None:
    node.prepare(replace(RECORD, **change))
    await virtual_time.advance(10)
    assert node.requests == []

    node.prepare(RECORD)
    await virtual_time.advance(10)

    assert node.published("pod") == ["train"]


async def test_whole_gpu_and_attached_gpu_go_to_their_claims(node: Node, virtual_time: VirtualTime) -> None:
    shared: dict[str, Any] = {"request": TRAINER.request, "pool": TRAINER.pool, "share_id": ShareId(""), "cdi_device": ""}
    gpu = PreparedGpu(**shared, device=DeviceName("gpu-5"), gpu_uuid=GpuUuid("GPU-5"), has_admin_access=False)
    hotplug = PreparedHotplug(**shared, device=DeviceName("hotplug"), grant=TRAINER.grant, gpus=(GpuUuid("GPU-6"),))
    whole, attach = (replace(CLAIM, name=name, uid=ClaimUid(name)) for name in ("whole", "attach"))
    node.prepare(replace(RECORD, claim=whole, results=(gpu,)))
    node.prepare(replace(RECORD, claim=attach, results=(hotplug,)))
    attached = replace(PART, claim="attach", device="vgpu-6", gpu_uuid="GPU-6", extensions=("more",))
    node.report(replace(CONTAINER, parts=(replace(PART, claim="whole", device="gpu-5", gpu_uuid="GPU-5"), attached)))

    await virtual_time.advance(4)

    assert (node.published("device", whole), node.published("extensions", attach)) == (["gpu-5"], [["more"]])
    assert node.claim(attach)["status"]["devices"][0]["device"] == "hotplug"


@pytest.mark.parametrize("fate", ["deleted", "replaced", "deallocated"])
async def test_claim_that_is_no_longer_ours_is_left_alone(node: Node, virtual_time: VirtualTime, fate: str) -> None:
    if fate == "deleted":
        node.server.claims.stored.clear()
    else:
        node.claim().update({"status": {}} if fate == "deallocated" else {"metadata": {**node.claim()["metadata"], "uid": "new"}})

    with capture_logs() as logs:
        await virtual_time.advance(60)

    assert ([verb for verb, _ in node.requests], logs) == (["get claim"], [])


@pytest.mark.parametrize("socket", ["missing", "link", "silent"])
async def test_without_a_monitor_there_are_no_requests_and_no_logs(node: Node, virtual_time: VirtualTime, socket: str) -> None:
    moved = node.socket.rename(node.socket.with_name("moved.sock"))
    callers: list[asyncio.StreamWriter] = []
    silent = await asyncio.start_unix_server(lambda _, writer: callers.append(writer), moved.with_name("silent.sock"))
    if socket == "link":
        node.socket.symlink_to(moved)
    elif socket == "silent":
        moved.with_name("silent.sock").rename(node.socket)

    with capture_logs() as logs:
        await virtual_time.advance(29)

    for caller in (*callers, silent):
        caller.close()
    assert (node.requests, logs, len(callers)) == ([], [], 6 if socket == "silent" else 0)


@pytest.mark.parametrize("document", [b"[" * 100_000, b'{"version": 2}', b" " * (3 << 20)], ids=["nested", "newer", "long"])
async def test_invalid_document_is_logged_once(node: Node, virtual_time: VirtualTime, document: bytes) -> None:
    node.document = document

    with capture_logs() as logs:
        await virtual_time.advance(10)

    assert (node.requests, [entry["event"] for entry in logs]) == ([], ["invalid usage document from the monitor"])


@pytest.mark.parametrize(("is_gate_on", "reason"), [(True, "is forbidden"), (False, "DRAResourceClaimDeviceStatus")])
async def test_denial_is_reported_once_and_retried(node: Node, virtual_time: VirtualTime, is_gate_on: bool, reason: str) -> None:
    claims = node.server.claims
    claims.denied, claims.has_device_status = {CLAIM.namespace} if is_gate_on else set(), is_gate_on

    with capture_logs() as logs:
        await virtual_time.advance(100)
        claims.denied, claims.has_device_status = set(), True
        await virtual_time.advance(100)

    (event,) = node.server.events.of("Node")
    assert (event["reason"], event["count"], reason in event["message"]) == ("VgpuUsageNotPublished", 1, True)
    assert [entry["event"] for entry in logs] == ["usage not published"]
    assert node.published("pod") == ["train"]


async def test_write_is_repeated_after_an_outage(node: Node, virtual_time: VirtualTime) -> None:
    node.server.fail_next("update claim status", 500, times=2)

    await virtual_time.advance(60)

    assert [status for verb, status in node.requests if verb != "get claim"] == [500, 500, 200]
