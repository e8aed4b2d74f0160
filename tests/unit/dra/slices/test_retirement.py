"""When a retired MIG placement leaves the ResourceSlices. `mig/test_mig_node` tests this with the whole control plane."""

import pytest

from vgpu_daemon import run
from vgpu_dra.slices.policy.devices import PublishedDevices
from vgpu_dra.slices.retirement import PlacementRetirement

PLACEMENTS = {"first", "second"}


class Pool:
    """Two placements that no claim holds. Each change is stored in the ResourceSlices at once."""

    def __init__(self):
        self.retirement = PlacementRetirement()
        self.publish(retired=set())

    def publish(self, *, retired):
        active = frozenset(PLACEMENTS - retired)
        self.stored = PublishedDevices(
            gpus=(), counter_sets=(), withheld=(), placements=active, retired_placements=frozenset(retired)
        )
        self.retirement.note(self.stored)

    async def list_delay_s(self):
        return 0.0

    async def by_claim(self):
        return {}


@pytest.fixture
async def pool(virtual_time):
    pool = Pool()
    async with run.background_tasks(
        {"retirement": pool.retirement.serve(pool, stored=lambda: pool.stored, on_change=lambda: None)}
    ):
        yield pool


async def test_placement_stays_for_a_minute_after_the_poll_that_finds_its_taint(pool, virtual_time):
    pool.publish(retired={"first"})

    await virtual_time.advance(69)
    assert pool.retirement.published == {"first", "second"}
    await virtual_time.advance(2)
    assert pool.retirement.published == {"second"}


async def test_placement_that_is_retired_twice_waits_a_second_time(pool, virtual_time):
    pool.publish(retired={"first", "second"})
    await virtual_time.advance(60)
    pool.publish(retired={"second"})  # the scheduler can allocate the first again
    await virtual_time.advance(5)
    pool.publish(retired={"first", "second"})

    await virtual_time.advance(60)
    assert pool.retirement.published == {"first"}
    await virtual_time.advance(20)
    assert pool.retirement.published == set()
