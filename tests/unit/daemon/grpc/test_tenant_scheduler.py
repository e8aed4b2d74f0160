"""A tenant that has much work leaves the event loop to the others."""

import asyncio

import pytest

from vgpu_daemon.grpc.limits.tenant_scheduler import TenantActivity, TenantScheduler

pytestmark = pytest.mark.usefixtures("virtual_time")


class Loop:
    """Counts what it does for each tenant. A piece of work takes `piece_s` by its own clock."""

    def __init__(self) -> None:
        self.now_s = 0.0
        self.done: list[str] = []

    def clock(self) -> float:
        return self.now_s

    def work(self, name: str, *, piece_s: float) -> None:
        self.now_s += piece_s
        self.done.append(name)


async def rounds(count: int) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


async def test_work_of_one_round_is_done_at_once_until_the_turn_is_used_up() -> None:
    loop, activity = Loop(), TenantActivity()
    turns = TenantScheduler(activity, clock=loop.clock, cpu_clock=loop.clock)

    for _ in range(8):
        turns.do(lambda: loop.work("flood", piece_s=0.002))
    now = len(loop.done)
    await rounds(1)

    assert now == 3  # 5 ms are over with the third
    assert turns.is_busy
    assert len(loop.done) == 6


async def test_a_tenant_that_is_alone_never_rests() -> None:
    loop, activity = Loop(), TenantActivity()
    turns = TenantScheduler(activity, clock=loop.clock, cpu_clock=loop.clock)

    for _ in range(300):
        turns.do(lambda: loop.work("flood", piece_s=0.002))
    await rounds(200)

    assert len(loop.done) == 300


async def test_a_tenant_without_credit_rests_while_others_are_active() -> None:
    loop, activity = Loop(), TenantActivity()
    flood, neighbour = (
        TenantScheduler(activity, clock=loop.clock, cpu_clock=loop.clock),
        TenantScheduler(activity, clock=loop.clock, cpu_clock=loop.clock),
    )

    for _ in range(300):
        flood.do(lambda: loop.work("flood", piece_s=0.002))
    for _ in range(100):
        neighbour.do(lambda: loop.work("neighbour", piece_s=0.0001))
        await rounds(1)

    assert loop.done.count("neighbour") == 100
    assert loop.done.count("flood") == 75  # 100 ms of credit, and what it earned meanwhile
    assert flood.is_busy
