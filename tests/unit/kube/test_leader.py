"""Which replica runs its work, and when: on a virtual clock, against the in-memory API server."""

import asyncio
from contextlib import suppress

import pytest
from structlog.testing import capture_logs

from vgpu_kube.cluster.leader import Election
from vgpu_kube.connection import KubeApi
from vgpu_testkit.webhook.api_server import ApiServer


class Replica:
    """Campaigns for ever over a connection of its own. `terms` has the seconds at which its work began and ended."""

    def __init__(self, server, identity, origin_s, virtual_time):
        self.terms = []
        self.delays_s = {}  # by HTTP method, before the response
        self.is_refused = False
        self.cleanup_s = 0
        self._server = server
        self._origin_s = origin_s
        self._time = virtual_time
        self.election = Election(KubeApi(self._connect), namespace="ours", name="jobs", identity=identity)
        self.task = asyncio.create_task(self._campaign())

    async def call_api(self, path, method, **options):
        if self.is_refused:
            raise ConnectionRefusedError
        response = await self._server.call_api(path, method, **options)
        await self._time.advance(self.delays_s.get(method, 0))
        return response

    async def exit(self):
        self.task.cancel()
        with suppress(asyncio.CancelledError):
            await self.task

    async def _connect(self):
        return self

    async def _campaign(self):
        while True:
            await self.election.lead(self._work)

    async def _work(self):
        self.terms.append([self.now_s()])
        try:
            await asyncio.Future()
        finally:
            await self._time.advance(self.cleanup_s)
            self.terms[-1].append(self.now_s())

    def now_s(self):
        return round(asyncio.get_running_loop().time() - self._origin_s, 1)


@pytest.fixture
def server(virtual_time):
    return ApiServer()


@pytest.fixture
async def start(server, virtual_time):
    """Starts a replica, and lets half a second pass."""
    replicas, origin_s = [], asyncio.get_running_loop().time()

    async def start(identity):
        replicas.append(Replica(server, identity, origin_s, virtual_time))
        await virtual_time.advance(0.5)
        return replicas[-1]

    yield start
    for replica in replicas:
        await replica.exit()


def holder(server):
    return server.get("leases", "jobs", "ours")["spec"].get("holderIdentity")


async def test_work_stops_before_another_replica_can_take_a_lease_that_cannot_be_renewed(start, virtual_time):
    first, second = await start("one"), await start("two")

    first.is_refused = True
    await virtual_time.advance(60)

    assert (first.terms, second.terms) == ([[0, 10]], [[16.5]])


@pytest.mark.parametrize("method", ["GET", "PUT"])
async def test_deadline_interrupts_a_request_that_hangs(start, virtual_time, method):
    first = await start("one")

    first.delays_s[method] = 3600
    await virtual_time.advance(60)

    assert first.terms == [[0, 10]]


async def test_deadline_counts_from_the_start_of_the_last_successful_renewal(start, virtual_time):
    first = await start("one")
    first.delays_s["PUT"] = 4  # The renewal starts at 5 s, and its response arrives at 9 s.
    await virtual_time.advance(9)

    first.is_refused = True
    await virtual_time.advance(60)

    assert first.terms == [[0, 15]]


async def test_work_does_not_start_if_acquiring_the_lease_outlasts_the_deadline(server, start, virtual_time):
    first = await start("one")
    first.delays_s = {"GET": 6, "PUT": 6}

    await virtual_time.advance(60)

    assert first.terms == [[0, 10]]
    assert server.requests.count("update leases") == 4


async def test_work_continues_through_an_outage_that_ends_before_the_deadline(start, virtual_time):
    first = await start("one")

    first.is_refused = True
    await virtual_time.advance(8)
    first.is_refused = False
    await virtual_time.advance(60)

    assert first.terms == [[0]]


@pytest.mark.parametrize("status", [403, 429, 503])
async def test_replica_leads_again_when_the_lease_can_be_written_again(server, start, virtual_time, status):
    first = await start("one")

    server.failures["update leases"] = status
    await virtual_time.advance(30)
    assert first.terms == [[0, 10]]

    server.failures.clear()
    await virtual_time.advance(3)
    assert [len(term) for term in first.terms] == [2, 1]


async def test_replica_that_loses_the_race_for_the_lease_does_not_start_its_work(server, start, virtual_time):
    await (await start("one")).exit()
    server.failures["update leases"] = 409

    second = await start("two")
    assert second.terms == []

    server.failures.clear()
    await virtual_time.advance(3)
    assert second.terms == [[2.5]]


async def test_each_outage_is_logged_once(start, virtual_time):
    first = await start("one")

    with capture_logs() as logs:
        for is_refused in (True, False, True, False):
            first.is_refused = is_refused
            await virtual_time.advance(20)

    assert [entry["event"] for entry in logs].count("leader election failed") == 2


async def test_exit_releases_the_lease_after_the_work_has_stopped(start, virtual_time):
    first, second = await start("one"), await start("two")
    first.cleanup_s = 3

    await first.exit()
    await virtual_time.advance(60)

    assert (first.terms, second.terms) == ([[0, 4]], [[4.5]])


async def test_each_replica_knows_the_holder(start, virtual_time):
    first, second = await start("one"), await start("two")
    assert (first.election.holder, second.election.holder) == ("one", "one")

    await first.exit()
    await virtual_time.advance(2)

    assert second.election.holder == "two"


async def test_exit_does_not_release_the_lease_of_another_replica(server, start):
    first = await start("one")
    server.put("leases", {**server.get("leases", "jobs", "ours"), "spec": {"holderIdentity": "two"}})

    await first.exit()

    assert (first.terms, holder(server)) == ([[0, 0.5]], "two")


async def test_exit_waits_two_seconds_for_an_api_server_that_hangs(start):
    first = await start("one")
    first.delays_s["GET"] = 3600

    await first.exit()

    assert first.now_s() == 2.5


async def test_failed_work_releases_the_lease(server):
    async def work():
        raise TimeoutError

    with pytest.raises(ExceptionGroup) as raised:
        await Election(server.client(), namespace="ours", name="jobs", identity="one").lead(work)

    assert (raised.group_contains(TimeoutError), holder(server)) == (True, "")


async def test_deposed_replica_stays_inactive_for_a_minute(server, start, virtual_time):
    first = await start("one")

    await Election(server.client(), namespace="ours", name="jobs", identity="release").depose()
    await virtual_time.advance(90)

    assert first.terms == [[0, 5], [65]]


async def test_depose_returns_only_when_a_holder_that_cannot_read_the_lease_has_stopped(server, start):
    first = await start("one")
    first.is_refused = True

    await Election(server.client(), namespace="ours", name="jobs", identity="release").depose()

    assert first.terms == [[0, 10]]
