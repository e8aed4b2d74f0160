"""A replica forwards a review to the leader, which is a real server on a port of its own."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
from structlog.testing import capture_logs

from vgpu_daemon import run
from vgpu_simulator.polling import PATIENCE_S
from vgpu_testkit.webhook.served import served
from vgpu_webhook.admission import AdmissionResponse, Review
from vgpu_webhook.packing.hints import forwarding
from vgpu_webhook.packing.hints.forwarding import LeaderProxy

REVIEW = Review(uid="7", resource="pods/status", operation="UPDATE", namespace="research", object={"metadata": {"name": "pod"}})
FROM_LEADER = AdmissionResponse(patch=({"op": "add", "path": "/status/nominatedNodeName", "value": "a"},))
FROM_ITSELF = AdmissionResponse(warnings=("local",))


class _Leader:
    """The handler in the leader."""

    def __init__(self):
        self.reviews, self.response = [], FROM_LEADER
        self.is_running = asyncio.Event()
        self.is_running.set()

    async def __call__(self, review):
        self.reviews.append(review)
        await self.is_running.wait()
        return self.response


@pytest.fixture(autouse=True)
def _no_timeout(monkeypatch):
    monkeypatch.setattr(forwarding, "_TIMEOUT_S", 600)


@pytest.fixture
def leader():
    return _Leader()


@pytest.fixture
async def server(tmp_path, leader):
    async with served(tmp_path, {"secret": leader}) as found:
        yield found


@asynccontextmanager
async def _standby(server, **changes):
    async def local(_review):
        return FROM_ITSELF

    peer = {"leader": lambda: server.address, "path": lambda: "/secret", "fingerprint": lambda: server.certificates.fingerprint}
    proxy = LeaderProxy(local, **peer | changes)
    async with run.background_tasks({"proxy": proxy.serve()}):
        await asyncio.sleep(0)
        yield proxy


def _causes(logs):
    return [entry["reason"].partition(": ")[2].partition(";")[0] for entry in logs]


@pytest.mark.parametrize(("is_dry_run", "response"), [(False, FROM_LEADER), (True, AdmissionResponse())])
async def test_standby_returns_the_response_of_the_leader(server, leader, is_dry_run, response):
    leader.response, review = response, replace(REVIEW, is_dry_run=is_dry_run)

    async with _standby(server) as proxy:
        assert await proxy(review) == response

    assert leader.reviews == [replace(review, uid="forwarded-7")]


async def test_replica_answers_itself_if_no_other_leads(server):
    async with _standby(server, leader=lambda: "") as proxy:
        assert await proxy(REVIEW) == FROM_ITSELF


async def test_review_is_forwarded_only_once_although_both_replicas_take_the_other_for_the_leader(server, leader):
    async with _standby(server) as proxy:
        await proxy(REVIEW)

        assert await proxy(leader.reviews[0]) == FROM_ITSELF


@pytest.mark.parametrize(
    ("changes", "cause"),
    [({"fingerprint": lambda: bytes(32)}, "it has another certificate"), ({"path": lambda: "/unknown"}, "HTTP status 404")],
    ids=["another server", "unknown path"],
)
async def test_pod_stays_unchanged_and_the_cause_is_logged_once(server, leader, changes, cause):
    async with _standby(server, **changes) as proxy:
        with capture_logs() as logs:
            assert [await proxy(REVIEW), await proxy(REVIEW)] == [AdmissionResponse()] * 2

    assert (_causes(logs), leader.reviews) == ([cause], [])


async def test_cause_is_logged_again_if_it_returns(server):
    paths = iter(["/unknown", "/secret", "/unknown"])
    async with _standby(server, path=lambda: next(paths)) as proxy:
        with capture_logs() as logs:
            assert [await proxy(REVIEW) for _ in range(3)] == [AdmissionResponse(), FROM_LEADER, AdmissionResponse()]

    assert _causes(logs) == ["HTTP status 404"] * 2


async def test_pod_stays_unchanged_after_the_leader_has_exited_and_the_next_leader_is_called_at_once(tmp_path, leader):
    async with served(tmp_path, {"secret": leader}) as former:
        current = former
        await former.ask("/secret")
    async with _standby(former, leader=lambda: current.address, fingerprint=lambda: current.certificates.fingerprint) as proxy:
        with capture_logs() as logs:
            assert await proxy(REVIEW) == AdmissionResponse()
        assert _causes(logs) == ["ClientConnectorError"]

        async with served(tmp_path, {"secret": leader}) as current:
            assert await proxy(REVIEW) == FROM_LEADER


async def _time_out(proxy, leader, monkeypatch):
    leader.is_running.clear()
    with monkeypatch.context() as patch, capture_logs() as logs:
        patch.setattr(forwarding, "_TIMEOUT_S", 0)
        assert await proxy(REVIEW) == AdmissionResponse()
    assert _causes(logs) == ["no response within 0 s"]


async def _wait_until_forwarded(proxy):
    async with asyncio.timeout(PATIENCE_S):
        while await proxy(REVIEW) != FROM_LEADER:
            await asyncio.sleep(0.01)


async def test_stalled_leader_is_not_called_until_its_late_response_arrives(server, leader, monkeypatch):
    monkeypatch.setattr(forwarding, "_PAUSE_S", 600)
    async with _standby(server) as proxy:
        await _time_out(proxy, leader, monkeypatch)
        assert await proxy(REVIEW) == AdmissionResponse()

        leader.is_running.set()

        await _wait_until_forwarded(proxy)
    assert len(leader.reviews) == 2


async def test_leader_that_never_responds_is_called_again_after_a_pause(server, leader, monkeypatch):
    monkeypatch.setattr(forwarding, "_PAUSE_S", 0)
    async with _standby(server) as proxy:
        await _time_out(proxy, leader, monkeypatch)
        monkeypatch.setattr(forwarding, "_PAUSE_S", 600)
        stalled, leader.is_running = leader.is_running, asyncio.Event()
        leader.is_running.set()

        await _wait_until_forwarded(proxy)

        stalled.set()
