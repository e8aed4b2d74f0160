"""An idle node's API requests do not depend on its claims. benchmarks/idle_requests.py measures their average rate."""

from __future__ import annotations

from pathlib import Path

from vgpu_testkit.api.idle_node import count_requests
from vgpu_testkit.virtual_time import VirtualTime


async def test_node_reads_none_of_its_24_claims_at_startup_or_while_idle(short_dir: Path, virtual_time: VirtualTime) -> None:
    requests = await count_requests(short_dir, virtual_time, claims=24, idle_s=600)

    assert "get claim" not in requests.startup
    assert set(requests.idle) == {"version", "get", "list", "watch", "watch node"}
    assert requests.idle.total() <= 14  # with the shortest pauses: two comparisons of three requests, and eight watches
