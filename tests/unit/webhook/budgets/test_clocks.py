"""Reservations last equally long for all replicas, whatever their clocks say."""

import time

import pytest

from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.budgets import listing_validator
from vgpu_testkit.webhook.clocks import Clocks
from vgpu_testkit.webhook.objects import claim, creation, devices
from vgpu_webhook.budgets.reservations import Reservations


@pytest.fixture
async def clocks(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> Clocks:
    bench.server.put("namespaces", {"metadata": {"name": "lab", "labels": {"manager.nvidia.com/gpu-memory-budget": "10Gi"}}})
    await bench.start_view()
    return Clocks(bench.server, monkeypatch)


async def is_admitted(bench: Bench, name: str, reservations: Reservations | None = None) -> bool:
    """Asks a new replica about a claim of 8 GiB, which is never stored."""
    validator = listing_validator(bench, reservations or Reservations(bench.api, "vgpu-manager"))
    return not (await validator(creation("resourceclaims", claim(name, gpu=devices(memory="8Gi", cores="10"))))).errors


@pytest.mark.parametrize("minutes_ahead", [5, -5, 3000])
async def test_reservation_lasts_90_s_for_a_replica_with_another_clock(bench: Bench, clocks: Clocks, minutes_ahead: int) -> None:
    with clocks.ahead(minutes=minutes_ahead):
        assert await is_admitted(bench, "first")

    await bench.time.advance(88)
    assert not await is_admitted(bench, "second")
    await bench.time.advance(4)
    assert await is_admitted(bench, "second")


async def test_reservation_that_was_stored_by_a_clock_that_was_ahead_expires(bench: Bench, clocks: Clocks) -> None:
    with clocks.ahead(days=30):
        assert await is_admitted(bench, "first", Reservations(bench.api, "vgpu-manager", time.time))

    assert [await is_admitted(bench, "second") for _ in range(3)] == [False] * 3
    assert bench.server.requests.count("update leases") == 1
    await bench.time.advance(92)
    assert await is_admitted(bench, "second")
