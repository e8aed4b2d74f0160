"""The fixtures that several modules of this folder use."""

from datetime import UTC, datetime

import pytest

from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.quotas import Replica, start_replica


@pytest.fixture
def tenth_of_march(bench: Bench) -> None:
    """Fixes the date of the API server, by which templates are named and expire."""
    bench.server.set_clock(datetime(2026, 3, 10, 12, tzinfo=UTC))


@pytest.fixture
async def replica(bench: Bench) -> Replica:
    return await start_replica(bench)
