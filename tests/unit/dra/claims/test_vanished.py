"""Which claims go when the API server has them no more."""

from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from typing import Any

import pytest
from kubernetes_asyncio import client

from vgpu_daemon.workers import Workers
from vgpu_dra.claims.api import ApiClaims
from vgpu_dra.claims.vanished import LocalUsers, OrphanPollIntervals, VanishedClaims
from vgpu_dra.events.recorder import NoRecorder
from vgpu_kube.allocation import AllocatedResult, Allocation
from vgpu_kube.connection import KubeApi
from vgpu_kube.kubelet.device_lists import ContainerDevices, ListedDevice
from vgpu_state.claims import ClaimRef
from vgpu_state.errors import NotReady, Superseded
from vgpu_state.ids import ClaimUid, DeviceName, PoolName, RequestName, ShareId
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.tree import ALLOCATION, DraTree
from vgpu_testkit.dra.values import BINDING, CLAIM, CLAIM_UID, PARTITION, POD, RUNTIME_ID

PACE = OrphanPollIntervals(gap_s=0.0, settle_s=300.0, chance=lambda: 1.0)
OTHER = ClaimRef(namespace="research", name="whole", uid=ClaimUid("4a1d2f7e-8f0a-4f57-9d0e-6a6d1b2c7e10"))
WHOLE_GPU = Allocation(
    claim=OTHER,
    results=(
        AllocatedResult(
            request=RequestName("gpu"),
            pool=PoolName("node-a"),
            device=DeviceName("gpu-7"),
            share_id=ShareId(""),
            cores_percent=None,
            memory_bytes=None,
        ),
    ),
)


class InterruptedClaims(ApiClaims):
    """Claims from the API server. `meanwhile` runs during the request."""

    meanwhile: Callable[[], object] = staticmethod(lambda: None)

    async def has_vanished(self, claim: ClaimRef) -> bool:
        self.meanwhile()
        return await super().has_vanished(claim)


class Bench:
    """A node with the example claim prepared, and an API server that has no claim but those of `have`."""

    def __init__(self, node: DraTree, server: ApiServer, api: KubeApi) -> None:
        self.node = node
        self.server = server
        self.api = InterruptedClaims(api)
        self.removed: list[ClaimRef] = []
        self.listed: list[ContainerDevices] | None = []  # None: kubelet is unavailable
        users = LocalUsers(list_containers=self._list_containers, running_container=node.holders.running_container)
        self.vanished = VanishedClaims(
            self.api, node.claims, node.ledger, Workers(), on_removed=self.removed.append, users=users, recorder=NoRecorder()
        )
        node.claims.prepare(ALLOCATION, requested_at_s=node.now_s)
        node.now_s += 1

    async def _list_containers(self) -> list[ContainerDevices]:
        if self.listed is None:
            raise NotReady("kubelet is unavailable")
        return self.listed

    def kubelet_lists(self, claim: ClaimRef, *, driver: str = "manager.nvidia.com") -> None:
        device = ListedDevice(
            claim_namespace=claim.namespace, claim_name=claim.name, driver=driver, pool="node-a", device="gpu-7", share_id=None
        )
        self.listed = [
            ContainerDevices(namespace=claim.namespace, pod="p", container="c", claimed=frozenset([device]), plugin_devices={})
        ]

    def asked(self) -> list[str]:
        return [request.path.rpartition("/")[2] for request in self.server.requests]

    def have(self, *claims: ClaimRef) -> None:
        self.server.claims.stored.clear()
        for claim in claims:
            self.server.claims.put({"metadata": {"namespace": claim.namespace, "name": claim.name, "uid": claim.uid}})

    async def poll(self) -> None:
        await self.vanished.poll(PACE)

    def known(self) -> set[ClaimUid]:
        return set(self.node.ledger.records)


@pytest.fixture
async def bench(node: DraTree) -> AsyncIterator[Bench]:
    server = ApiServer(node="node-a")
    async with server.serve() as address:

        async def connect() -> Any:
            return client.ApiClient(client.Configuration(host=address))

        api = KubeApi(connect)
        yield Bench(node, server, api)
        await api.close()


async def test_vanished_claim_is_removed_whole_and_told(bench: Bench) -> None:
    await bench.poll()

    assert bench.removed == [CLAIM]
    assert bench.known() == set()
    assert bench.node.files() == []


async def test_claim_that_is_there_stays(bench: Bench) -> None:
    bench.have(CLAIM)
    before = bench.node.snapshot()

    await bench.poll()

    assert (bench.removed, bench.node.snapshot()) == ([], before)


async def test_late_prepare_after_the_removal_is_rejected(bench: Bench) -> None:
    await bench.poll()

    with pytest.raises(Superseded, match="unprepared while"):
        bench.node.claims.prepare(ALLOCATION, requested_at_s=bench.node.now_s - 0.5)


async def test_claim_whose_container_runs_stays_until_it_has_ended(bench: Bench) -> None:
    bench.node.run_container(RUNTIME_ID, POD, [41])
    path = f"/kubepods/burstable/pod{POD.uid}/{RUNTIME_ID}"
    bench.node.ledger.bind(CLAIM_UID, PARTITION, replace(BINDING, cgroup=path), now_s=1.0)

    await bench.poll()
    assert bench.known() == {CLAIM_UID}

    bench.node.end_container(RUNTIME_ID, POD)
    await bench.poll()
    assert bench.removed == [CLAIM]


async def test_claim_that_was_prepared_while_the_api_server_was_asked_stays(bench: Bench) -> None:
    def prepare_again() -> None:
        bench.node.now_s += 1
        bench.node.claims.prepare(ALLOCATION, requested_at_s=bench.node.now_s)

    bench.api.meanwhile = prepare_again

    await bench.poll()

    assert (bench.removed, bench.known()) == ([], {CLAIM_UID})


async def test_claim_that_kubelet_unprepared_meanwhile_is_not_reported(bench: Bench) -> None:
    bench.api.meanwhile = lambda: bench.node.claims.unprepare(CLAIM_UID)

    await bench.poll()

    assert bench.removed == []


async def test_claim_of_a_whole_gpu_is_removed_by_a_later_poll(bench: Bench) -> None:
    bench.have(CLAIM)
    bench.node.claims.prepare(WHOLE_GPU, requested_at_s=bench.node.now_s)
    bench.node.now_s += 1

    await bench.poll()
    bench.node.now_s += 299
    await bench.poll()
    assert bench.removed == []

    bench.node.now_s += 1
    await bench.poll()
    assert bench.removed == [OTHER]


async def test_claim_of_a_whole_gpu_that_reappeared_restarts_its_wait(bench: Bench) -> None:
    bench.have(CLAIM)
    bench.node.claims.prepare(WHOLE_GPU, requested_at_s=bench.node.now_s)
    bench.node.now_s += 1
    await bench.poll()
    bench.have(CLAIM, OTHER)
    await bench.poll()
    bench.have(CLAIM)
    bench.node.now_s += 1000

    await bench.poll()

    assert bench.removed == []


async def test_poll_stops_when_the_api_server_becomes_unavailable(bench: Bench) -> None:
    bench.node.claims.prepare(WHOLE_GPU, requested_at_s=bench.node.now_s)
    bench.server.fail_next("get claim", 503)

    await bench.poll()

    assert ([r.status for r in bench.server.requests], bench.removed) == ([503], [])


async def test_claim_is_checked_as_soon_as_kubelet_no_longer_lists_it(bench: Bench) -> None:
    bench.kubelet_lists(CLAIM)
    await bench.poll()
    assert (bench.asked(), bench.removed) == ([], [])

    bench.listed = []
    await bench.poll()
    assert bench.removed == [CLAIM]


async def test_vanished_claim_is_removed_while_kubelet_is_unavailable(bench: Bench) -> None:
    bench.listed = None

    await bench.poll()

    assert bench.removed == [CLAIM]


@pytest.mark.parametrize(("namespace", "driver"), [("elsewhere", "manager.nvidia.com"), (CLAIM.namespace, "nic.example.com")])
async def test_listed_claim_of_another_namespace_or_driver_protects_no_claim(bench: Bench, namespace: str, driver: str) -> None:
    bench.kubelet_lists(replace(CLAIM, namespace=namespace), driver=driver)

    await bench.poll()

    assert bench.removed == [CLAIM]


async def test_vanished_claim_is_removed_although_kubelet_lists_its_successor_of_the_same_name(bench: Bench) -> None:
    successor = replace(CLAIM, uid=OTHER.uid)
    bench.node.claims.prepare(replace(WHOLE_GPU, claim=successor), requested_at_s=bench.node.now_s)
    bench.have(successor)
    bench.kubelet_lists(successor)

    await bench.poll()

    assert (bench.removed, bench.known()) == ([CLAIM], {OTHER.uid})


async def test_unlisted_claims_with_running_containers_take_turns(bench: Bench) -> None:
    bench.node.claims.prepare(WHOLE_GPU, requested_at_s=bench.node.now_s)
    bench.have(CLAIM, OTHER)
    bench.node.run_container(RUNTIME_ID, POD, [41])
    binding = replace(BINDING, cgroup=f"/kubepods/burstable/pod{POD.uid}/{RUNTIME_ID}")
    for uid in (CLAIM_UID, OTHER.uid):
        bench.node.ledger.bind(uid, PARTITION, binding, now_s=1.0)
    bench.listed = None

    for _ in range(3):
        await bench.poll()

    assert bench.asked() == ["whole", CLAIM.name, "whole"]
