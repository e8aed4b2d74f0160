"""A fixed date of the API server, for the modules that name and expire templates by the day."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest

from vgpu_testkit.webhook.bench import Bench


@pytest.fixture
def tenth_of_march(bench: Bench) -> None:
    bench.server.set_clock(datetime(2026, 3, 10, 12, tzinfo=UTC))
